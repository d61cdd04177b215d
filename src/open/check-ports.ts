/**
 * Checks that the configured ports are free before the workers start, by listening on each for a moment. The servers open
 * last, and a start that fails only then may already have recorded the machine's name, switched a shard to its new
 * version, or been added to the cluster.
 */
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { createServer, type Server } from 'node:net';
import { bindServer } from '../api/net/bind-server.ts';
import type { Address, Config, NodeConfig } from '../config/index.ts';
import { listenError } from '../server/listen-error.ts';
import { lockDirectory } from '../storage/datadir/lock.ts';

/** Rejects with the error that listening would give. A start without stored data or a join can do no harm, and skips it. */
export async function checkPorts(config: Config | NodeConfig): Promise<void> {
  const { directory, durability, monitorListen } = config;
  const { listen, client, resp, join } = config as Partial<NodeConfig>;
  const hasStoredData = directory !== undefined && durability !== 'memory' && existsSync(directory);
  if (!hasStoredData && join !== true) return;
  const addresses = { listen, 'client.listen': client?.listen, 'resp.listen': resp?.listen, monitorListen };
  await tryListening(addresses).catch((error: unknown) => {
    if (!hasStoredData) throw error;
    // The ports may belong to a process that holds the directory. Taking the lock then throws the more useful error.
    // If it succeeds, that process may just have ended.
    lockDirectory(directory).release();
    return tryListening(addresses);
  });
}

/** Listens on all addresses together, which also finds two settings with one port. The keys name the settings. */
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
