/**
 * Finds out before the workers start whether the servers can open. They open last, and a start that is refused then may
 * already have recorded the machine's name, switched a shard to its new version, or been added to the cluster.
 */
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { createServer, type Server } from 'node:net';
import { bindServer } from '../api/bind-server.ts';
import type { Address, Config, NodeConfig } from '../config/index.ts';
import { AccessFile } from '../server/access-file.ts';
import { listenError } from '../server/listen-error.ts';
import { lockDirectory } from '../storage/datadir/lock.ts';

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

/** Rejects if the access file is invalid. Returns it if it is a pipe, which the servers cannot read a second time. */
export async function checkAccess({ client, resp, cluster }: NodeConfig): Promise<AccessFile | undefined> {
  if (client.access === undefined || (client.listen ?? resp.listen) === undefined) return undefined;
  const file = await AccessFile.read(client.access, cluster);
  return file.wasPipe ? file : undefined;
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
