/**
 * One node of the reshard suite: `reshard-node <id> <members> <directory> <keys> fill|reshard`. It tells its parent when
 * it has loaded its modules and when it is done, and takes the next step at each message from the parent.
 */
import { once } from 'node:events';
import { kv, openNode } from '../../../src/index.ts';
import { fill, NEW_SHARDS, OLD_SHARDS } from './reshard-data.ts';

export interface NodeResult {
  seconds: number;
  cpuSeconds: number;
}

const READY_MS = 3_600_000;
const [id, members, directory, count, step] = process.argv.slice(2);

async function report(message: object): Promise<void> {
  const answer = once(process, 'message');
  process.send?.(message);
  await answer;
}

await report({});
const [start, before] = [performance.now(), process.cpuUsage()];
const settings = step === 'fill' ? { shards: OLD_SHARDS, bootstrap: true } : { shards: NEW_SHARDS, reshard: true };
const node = await openNode({ id: Number(id), members, directory, ...settings });
await node.ready(READY_MS);
const { user, system } = process.cpuUsage(before);
await report({ seconds: (performance.now() - start) / 1000, cpuSeconds: (user + system) / 1e6 } satisfies NodeResult);
if (step === 'fill' && id === '1') await fill(node, Number(count));
await report({});
const found = await kv(node).count('', { timeout: READY_MS });
if (found !== Number(count)) throw new Error(`Node ${id} has ${found} keys instead of ${count}.`);
await report({});
await node.close();
process.disconnect?.();
