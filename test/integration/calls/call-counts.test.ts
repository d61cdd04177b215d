/** `status().calls` counts calls as their callers made them, however they are packed and wherever they come from. */
import { PassThrough } from 'node:stream';
import { Redis } from 'ioredis';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { CallStatus } from '../../../src/api/status/status.ts';
import { openClient } from '../../../src/client/index.ts';
import { kv, type Node, openCluster, openPort } from '../../../src/index.ts';
import { openTestCluster } from '../../../src/testing/index.ts';
import { effort } from '../../support/effort.ts';
import { openLocalNodes } from '../../support/local-nodes.ts';
import { until } from '../../support/until.ts';
import wallets from '../../support/wallets-machine.ts';

const CALLS = 512;
const SMALL = { shards: 2, workers: 1, spinUs: 0 } as const;

type Counted = { status(): { calls?: CallStatus } };

function countsOf(handles: readonly Counted[]): [writes: number, reads: number, inFlight: number] {
  const sum = (field: 'writes' | 'reads' | 'inFlight'): number =>
    handles.reduce((all, handle) => all + (handle.status().calls as CallStatus)[field], 0);
  return [sum('writes'), sum('reads'), sum('inFlight')];
}

/** Returns how the counts have grown once `work` is done. */
async function growthOf(handles: readonly Counted[], work: () => Promise<unknown>): Promise<number[]> {
  const before = countsOf(handles);
  await work();
  return countsOf(handles).map((count, at) => count - before[at]);
}

function load(callers: number, call: (key: string) => Promise<unknown>, calls = CALLS): Promise<unknown> {
  let next = 0;
  const caller = async (): Promise<void> => {
    while (next < calls) await call(`key-${next++}`);
  };
  return Promise.all(Array.from({ length: callers }, caller));
}

interface PutAndGet {
  put(key: string, value: string): Promise<unknown>;
  get(key: string): Promise<unknown>;
}

async function checkCounts(handles: readonly Counted[], store: PutAndGet): Promise<void> {
  for (const callers of [1, 32, 256]) {
    // Each call of a single caller takes a round of its own.
    const calls = callers === 1 ? effort(32, CALLS) : CALLS;
    const writes = await growthOf(handles, () => load(callers, (key) => store.put(key, 'value'), calls));
    const reads = await growthOf(handles, () => load(callers, (key) => store.get(key), calls));
    assert.equal({ callers, writes, reads }, { callers, writes: [calls, 0, 0], reads: [0, calls, 0] });
  }
}

const test = suite('integration/calls/call-counts');

let local: Awaited<ReturnType<typeof openLocalNodes>>;
let nodes: Node[];
test.before(async () => {
  local = await openLocalNodes({ ...SMALL, client: { listen: 0 }, resp: { listen: 0 } });
  ({ nodes } = local);
});
test.after(async () => local[Symbol.asyncDispose]());

test('an in-process cluster counts packed puts, local reads, batches and calls with a signal', async () => {
  await using cluster = await openCluster({ ...SMALL, durability: 'memory', memoryLogBytes: 2 ** 25 });
  const store = kv(cluster);
  await checkCounts([cluster], store);
  const options = { signal: new AbortController().signal };
  await checkCounts([cluster], {
    put: (key, value) => store.put(key, value, options),
    get: (key) => store.get(key, options),
  });
  const keys = Array.from({ length: CALLS }, (_, n) => `key-${n}`);
  assert.equal(await growthOf([cluster], () => store.putMany(keys.map((key) => [key, 'value']))), [CALLS, 0, 0]);
  assert.equal(await growthOf([cluster], () => store.getMany(keys)), [0, CALLS, 0]);
});

test('only the node through which a call enters counts it', async () => {
  await checkCounts([nodes[1]], kv(nodes[1]));
  assert.equal(await growthOf([nodes[0], nodes[2]], () => kv(nodes[1]).put('key', 'value')), [0, 0, 0]);
});

test('the calls of a remote client count one by one', async () => {
  await using client = openClient({ url: nodes.map(({ clientUrl }) => clientUrl as string) });
  await checkCounts(nodes, kv(client));
});

test('the pipelined commands of a Redis client count one by one', async () => {
  const { respUrl } = nodes[0];
  assert.ok(respUrl);
  const redis = new Redis(respUrl, { retryStrategy: null });
  try {
    await checkCounts(nodes, { put: (key, value) => redis.set(key, value), get: (key) => redis.get(key) });
  } finally {
    redis.disconnect();
  }
});

test('the calls of a port count, and stay counted when it has closed', async () => {
  const thread = await openPort(nodes[0].port());
  await checkCounts([nodes[0]], kv(thread));
  assert.equal(await growthOf([nodes[0]], () => thread.close()), [0, 0, 0]);
});

test('a backup is no call', async () => {
  assert.equal(await growthOf(nodes, () => nodes[0].backup(new PassThrough().resume())), [0, 0, 0]);
});

test('the delivery of messages is no call', async () => {
  await using cluster = await openTestCluster({ machine: wallets, shards: 4 });
  await cluster.propose('ann', { type: 'deposit', amount: CALLS });
  const pay = async (): Promise<void> => {
    await load(32, (to) => cluster.propose('ann', { type: 'pay', to, amount: 1 }));
    await until(() => cluster.status().shards.every(({ replicas }) => replicas[0].messages?.pending === 0));
  };
  assert.equal(await growthOf([cluster], pay), [CALLS, 0, 0]);
});

test('calls that wait for a majority are in flight, and do not count once they have failed', async () => {
  await Promise.all([nodes[1].close(), nodes[2].close()]);
  const [writes, reads] = countsOf([nodes[0]]);
  for (const callers of [1, 32, 256]) {
    const end = new AbortController();
    const puts = Array.from({ length: callers }, (_, n) =>
      kv(nodes[0]).put(`key-${n}`, 'late', { signal: end.signal }),
    );
    await until(() => countsOf([nodes[0]])[2] === callers);
    end.abort();
    await Promise.allSettled(puts);
    assert.is(countsOf([nodes[0]])[2], 0);
  }
  // A timeout takes the aborted commands back from the lane.
  await Promise.allSettled(Array.from({ length: 32 }, (_, n) => kv(nodes[0]).put(`key-${n}`, 'late', { timeout: 50 })));
  assert.equal(countsOf([nodes[0]]), [writes, reads, 0]);
});

test('keys leaves out the records of ids, also after a delete', async () => {
  await using cluster = await openTestCluster({ shards: 1 });
  const keys = (): number => cluster.status().shards[0].replicas[0].keys;
  await load(32, (key) => kv(cluster).put(key, 'value', { id: key }));
  await kv(cluster).delete('key-0', { id: 'delete' });
  await until(() => keys() === CALLS - 1);
});

test.run();
