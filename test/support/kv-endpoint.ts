/** A client endpoint over kv machines in this thread. */

import { shardOf } from '../../src/api/routing.ts';
import type { ServedHandle } from '../../src/server/served-handle.ts';
import { type EndpointOptions, openEndpoint } from './http-endpoint.ts';
import { KvCluster, KvProcess } from './kv-cluster.ts';

class Target extends KvProcess implements ServedHandle {
  async changeMembers(): Promise<void> {}

  status() {
    return { shards: [] };
  }
  shardOf(key: string): number {
    return shardOf(key, this.routing);
  }
  metrics(): string {
    return '';
  }
  transferLeadership(): void {}
  snapshot(): void {}
  async *backupParts(): AsyncGenerator<Uint8Array> {
    yield new Uint8Array(1);
  }
}

export async function serve(cluster = new KvCluster(2), options: Partial<EndpointOptions> = {}) {
  const target = new Target(cluster);
  const listen = { host: '127.0.0.1', port: 0 };
  const endpoint = await openEndpoint({ target, listen, payloadBytesMax: 1 << 16, timeoutMs: 1000, ...options });
  return { cluster, target, endpoint, url: endpoint.url };
}
