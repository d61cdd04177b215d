/** One node of the case `rolling`. It takes each step that its parent sends, and answers with a number. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Node, NodeOptions } from '../../../src/index.ts';
import { fill, NEW_SHARDS } from './reshard-data.ts';

export type NodeStep = { open: NodeOptions } | { fill: number } | 'call' | 'count' | 'close';

const LONG_MS = 3_600_000;
const CALL_EVERY_MS = 5;
/** Enough keys to reach every shard. */
const CALLED_KEYS = 32;
const { kv, openNode } = (await import(process.argv[2])) as typeof import('../../../src/index.ts');
let node: Node;

/** Writes until all new shards have answered, and returns the seconds that the slowest write took. */
async function call(): Promise<number> {
  const write = (n: number): Promise<unknown> => kv(node).put(`call-${n % CALLED_KEYS}`, '', { timeout: LONG_MS });
  let longestMs = 0;
  for (let [n, isDone] = [0, false]; !isDone; await delay(CALL_EVERY_MS)) {
    const start = performance.now();
    await write(n++);
    isDone = (await node.routing).shards === NEW_SHARDS;
    if (isDone) await Promise.all(Array.from({ length: CALLED_KEYS }, (_, key) => write(key)));
    longestMs = Math.max(longestMs, performance.now() - start);
  }
  return longestMs / 1000;
}

async function take(step: NodeStep): Promise<number> {
  if (step === 'call') return call();
  if (step === 'count') return kv(node).count('key-', { timeout: LONG_MS });
  const start = performance.now();
  if (step === 'close') await node.close();
  else if ('fill' in step) await fill(node, step.fill, kv);
  else {
    node = await openNode(step.open);
    await node.ready(LONG_MS);
  }
  return (performance.now() - start) / 1000;
}

process.on('message', async (step: NodeStep) => process.send?.(await take(step)));
process.send?.(0);
