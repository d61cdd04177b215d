/** Whole nodes that are far apart: the round trips of updates, transactions and recipes, in virtual time. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { lock, queue, rateLimiter } from '../../../../src/client/recipes/index.ts';
import { json, kv, type Node } from '../../../../src/index.ts';
import { codeOf } from '../../../support/code-of.ts';
import { expectToPass } from '../harness/expect.ts';
import type { Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { shardAt, startVoters } from '../harness/scene.ts';

const ROUND_TRIP_MS = 60;
const SETTINGS = { shards: 1, workers: 1, tickMs: 10, heartbeatTicks: 5, electionTimeoutTicks: 40 };
const test = suite('sim nodes: round trips of the store');

const numbers = (node: Node) => kv<number>(node, { codec: json });
const add = (n = 0): number => n + 1;

/** Each call with the most round trips that it may take. It may leave work in `after`, which is not measured. */
function callsOf(node: Node, id: number, after: (() => unknown)[]): Record<string, [number, () => Promise<unknown>]> {
  const [store, jobs, stop] = [numbers(node), queue<number>(node, `jobs-${id}`), new AbortController()];
  const limiter = rateLimiter(node, 'api', { limit: 100, perMs: 60_000 });
  let onJob = (): void => {};
  const working = jobs.process(async () => onJob(), { signal: stop.signal });
  after.push(() => stop.abort() ?? working);
  return {
    update: [1.2, () => store.update('n', add)],
    'update that throws': [1.2, () => codeOf(store.update('n', () => assert.unreachable() as never))],
    transaction: [
      2.3,
      () =>
        store.transaction(async (tx) => {
          for (const key of 'abc') tx.put(key, add((await tx.get(key))?.value));
        }),
    ],
    'transaction that only reads': [1.2, () => store.transaction(async (tx) => [await tx.get('a'), await tx.get('b')])],
    lock: [1.2, () => lock(node, `lock-${id}`).then((held) => after.push(() => held.release()))],
    rateLimit: [1.2, () => limiter.take('ann')],
    job: [
      2.3,
      () =>
        new Promise<void>((resolve) => {
          onJob = resolve;
          void jobs.add(1);
        }),
    ],
  };
}

async function measure({ around: { world } }: Operator, host: Host): Promise<void> {
  const after: (() => unknown)[] = [];
  const calls = await host.execute(async () => callsOf(host.node as Node, host.id, after));
  for (const [name, [most, call]] of Object.entries(calls)) {
    await world.sleep(5 * ROUND_TRIP_MS);
    const start = world.now;
    await host.execute(call);
    const took = (world.now - start) / ROUND_TRIP_MS;
    assert.ok(took < most, `${name} takes ${took} round trips at node ${host.id}`);
  }
  for (const step of after) await host.execute(async () => step());
}

test('no call takes an extra round trip at the leader or a follower', async () => {
  const script = async (operator: Operator): Promise<void> => {
    operator.network.latency = () => ROUND_TRIP_MS / 2;
    const hosts = await startVoters(operator, 3);
    await operator.until('the first node leads', () => shardAt(hosts[0]).role === 'leader');
    for (const host of hosts) await host.execute(() => numbers(host.node as Node).put('n', 0));
    for (const host of hosts.slice(0, 2)) await measure(operator, host);
  };
  await expectToPass([1], script, SETTINGS);
});

test.run();
