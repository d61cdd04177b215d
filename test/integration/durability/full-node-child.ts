/**
 * Runs three nodes, of which only the first has a small disk that fills up. It prints, as one line of JSON, how that
 * node responds while the disk is full and after space is freed.
 */
import { closeSync, openSync, rmSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { kv, type NodeOptions } from '../../../src/index.ts';
import { NodeCluster } from '../../support/node-cluster.ts';

const VALUE = 'x'.repeat(60_000);
const TIMEOUT_MS = 20_000;
const CALLS_AT_ONCE = 8;
const FULL = 0;
const OTHER = 1;

export interface FullNodeReport {
  /** The outcomes of commands at the node after it reported a full disk. */
  writes: string[];
  /** The outcome of a command at another node during that time. */
  elsewhere: string;
  /** The outcomes of later reads at the full node. */
  stale: string;
  linearizable: string;
  /** The outcome of a command at the first node after space was freed. */
  afterwards: string;
}

const [root, durability] = process.argv.slice(2) as [string, 'buffered' | 'fs'];
const options: NodeOptions = { shards: 1, snapshotLogBytes: 0, durability };
const cluster = await NodeCluster.make(3, options, undefined, root);

const outcomeOf = (promise: Promise<unknown>): Promise<string> =>
  promise.then(
    () => 'ok',
    (error: { code?: string }) => error.code ?? String(error),
  );
const put = (node: number, key: string): Promise<string> =>
  outcomeOf(cluster.node(node).propose(key, kv.put(key, VALUE), { timeout: TIMEOUT_MS }));
const read = (consistency: 'stale' | 'linearizable'): Promise<string> =>
  outcomeOf(cluster.node(FULL).read('first', kv.get('first'), { consistency, timeout: TIMEOUT_MS }));
const isFull = async (): Promise<boolean> => (await cluster.node(FULL).status()).shards[0]?.refusal !== undefined;

await cluster.startAll(true);
await put(FULL, 'first');
const ballast = fill(join(root, `node-${FULL + 1}`));
while (!(await isFull())) await Promise.all(Array.from({ length: CALLS_AT_ONCE }, (_, i) => put(OTHER, `${i}`)));
// The node follows the leader a little longer, so that commands in flight get their replies.
while ((await read('linearizable')) === 'ok')
  await Promise.all(Array.from({ length: CALLS_AT_ONCE }, (_, i) => put(OTHER, `${i}`)));
const report: FullNodeReport = {
  writes: [await put(FULL, 'a'), await put(FULL, 'b')],
  elsewhere: await put(OTHER, 'c'),
  stale: await read('stale'),
  linearizable: await read('linearizable'),
  afterwards: '',
};
rmSync(ballast);
while (await isFull());
report.afterwards = await put(FULL, 'd');
await cluster.close().catch(() => {});
console.log(JSON.stringify(report));
process.exit(0);

/** Fills the remaining disk space. */
function fill(directory: string): string {
  const path = join(directory, 'ballast');
  const file = openSync(path, 'w');
  const block = Buffer.alloc(1 << 16, 1);
  try {
    for (;;) writeSync(file, block);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error;
  }
  closeSync(file);
  return path;
}
