import { openCluster, openNode } from 'synod';
import { openClient } from 'synod/client';

export const KINDS = ['embedded', 'remote'];

/** Opens an in-process cluster, or a client of a single node. */
export async function openHost(kind) {
  if (kind === 'embedded') {
    const host = await openCluster({ durability: 'memory', shards: 4 });
    return { host, close: () => host.close() };
  }
  const node = await openNode({
    id: 1,
    members: '1@127.0.0.1:1',
    listen: '127.0.0.1:0',
    client: { listen: '127.0.0.1:0' },
    durability: 'memory',
    shards: 4,
    bootstrap: true,
  });
  await node.ready();
  const host = openClient({ url: node.clientUrl });
  const close = async () => {
    await host.close();
    await node.close();
  };
  return { host, close };
}
