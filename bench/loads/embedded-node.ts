/** Opens the node that a caller process embeds, as one member of a new cluster on this host. */
import type { Node, NodeOptions } from '../../src/index.ts';
import { HOST } from '../peers/servers.ts';
import type { Build } from '../suites/calls/setup.ts';

const READY_MS_MAX = 120_000;

export interface NodePlace {
  index: number;
  /** The port at which the others reach each member. */
  ports: readonly number[];
  directory: string;
}

/** Resolves once the node is ready. `dist` is the URL of a build's folder. */
export async function openEmbeddedNode(
  dist: string,
  { index, ports, directory }: NodePlace,
  options: NodeOptions,
): Promise<{ build: Build; node: Node }> {
  const build: Build = await import(new URL('src/index.js', dist).href);
  const node = await build.openNode({
    id: index + 1,
    members: ports.map((port, at) => `${at + 1}@${HOST}:${port}`),
    bootstrap: true,
    // Separate hosts use TCP, whereas 'auto' would find shared memory here.
    transport: 'tcp',
    ...(options.durability !== 'memory' && { directory }),
    ...options,
  });
  await node.ready(READY_MS_MAX);
  return { build, node };
}
