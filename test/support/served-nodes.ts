/** Three durable node processes over TCP, each with a client endpoint. */
import { NodeCluster } from './node-cluster.ts';
import { freePorts } from './node-process.ts';

export async function startServedNodes(directory?: string): Promise<{ nodes: NodeCluster; urls: string[] }> {
  const nodes = await NodeCluster.make(3, { shards: 1, workers: 1, transport: 'tcp' }, undefined, directory);
  const ports = await freePorts(3);
  try {
    await Promise.all(ports.map((listen, index) => nodes.start(index, { bootstrap: true, client: { listen } })));
    await nodes.ready();
  } catch (error) {
    await nodes.close();
    throw error;
  }
  return { nodes, urls: ports.map((port) => `http://127.0.0.1:${port}`) };
}
