/**
 * Finds out before the workers start whether the servers can open. They open last, and a start that is refused then may
 * already have recorded the machine's name, switched a shard to its new version, or been added to the cluster.
 */
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { createServer, type Server } from 'node:net';
import { bindServer } from '../api/net/bind-server.ts';
import type { Address, Config, NodeConfig } from '../config/index.ts';
import { hostThread } from '../coordinator/workers/thread-sharing.ts';
import { AccessFile } from '../server/access-file.ts';
import { listenError } from '../server/listen-error.ts';
import { loadNodeTls, tlsFilesOf } from '../server/tls.ts';
import { lockDirectory } from '../storage/datadir/lock.ts';
import type { TlsCertificates } from '../transport/tls/certificates.ts';

/** Rejects with the error that listening would give. Only stored data and a join need this protection. */
export async function checkServers(config: Config | NodeConfig): Promise<void> {
  const { directory, durability, monitorListen } = config;
  const { listen, client, resp, join } = config as Partial<NodeConfig>;
  const isStored = directory !== undefined && durability !== 'memory' && existsSync(directory);
  if (!isStored && join !== true) return;
  const addresses = { listen, 'client.listen': client?.listen, 'resp.listen': resp?.listen, monitorListen };
  await tryListening(addresses).catch((error: unknown) => {
    if (!isStored) throw error;
    // The addresses may belong to a process that holds the directory, which is then the error to report.
    lockDirectory(directory).release();
    return tryListening(addresses);
  });
}

/**
 * Rejects if the certificates or the access file are invalid, unless this thread replaces one that had working contents.
 * The contents of pipes, which cannot be read a second time, are taken from `hostThread.piped`, or else added to it.
 */
export async function loadCredentials(
  config: NodeConfig,
): Promise<{ material: TlsCertificates | undefined; accessFile?: AccessFile }> {
  const { piped = {}, certificates: working, access, onAccess } = hostThread;
  const { client, resp, cluster } = config;
  const files = tlsFilesOf(config);
  // One writer may fill the pipes in turn, so the certificates stay first.
  const material = await loadNodeTls(config, files && { ...files, working, ...(piped.tls && { piped: piped.tls }) });
  piped.tls = material?.files.piped;
  if (client.access === undefined || (client.listen ?? resp.listen) === undefined) return { material };
  const accessFile =
    access === undefined || piped.access !== undefined
      ? await AccessFile.read(client.access, cluster, piped.access)
      : AccessFile.resume(client.access, cluster, access);
  piped.access = accessFile.piped;
  accessFile.onEntries = onAccess;
  onAccess?.(accessFile.entries);
  return { material, accessFile };
}

async function tryListening(addresses: Record<string, Address | 'off' | undefined>): Promise<void> {
  const servers: Server[] = [];
  try {
    for (const [setting, address] of Object.entries(addresses)) {
      if (address === undefined || address === 'off' || address.port === 0) continue;
      const server = createServer((socket) => socket.destroy());
      await bindServer(server, address).catch((cause: unknown) => {
        throw listenError(setting, address, cause);
      });
      servers.push(server);
    }
  } finally {
    await Promise.all(servers.map((server) => once(server.close(), 'close')));
  }
}
