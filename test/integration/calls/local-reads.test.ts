/** Gets that the calling thread answers itself: when they are used, and that their histories are linearizable. */
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Cluster, type Consistency, kv, type Node, openCluster, openPort } from '../../../src/index.ts';
import { loadNative } from '../../../src/platform/addon/binding.ts';
import { openTestCluster } from '../../../src/testing/index.ts';
import { commandWriter } from '../../../src/wire/kv/command-writer.ts';
import { encodeAtomic, item } from '../../../src/wire/kv/encode.ts';
import { RANGE_COUNT } from '../../../src/wire/kv/layout.ts';
import { judgeUniqueWrites, type RegisterOperation } from '../../sim/linearizability.ts';
import { effort } from '../../support/effort.ts';
import { openLocalNodes } from '../../support/local-nodes.ts';
import { whenLed } from '../../support/transfer.ts';
import { until } from '../../support/until.ts';

type Reader = Pick<Cluster, 'sendQuery'>;

const hasAddon = loadNative('auto').binding !== undefined;

/** Starts a get of a number. `isLocal` says that it was answered before the call returned. */
function get(handle: Reader, key: string, consistency: Consistency): { isLocal: boolean; value: Promise<number> } {
  let isLocal = false;
  const value = new Promise<number>((resolve, reject) => {
    const reply = (_: number, bytes: Uint8Array, offset: number, length: number): void => {
      isLocal = true;
      resolve(Number(new TextDecoder().decode(kv.decodeReply(bytes.slice(offset, offset + length)).value)));
    };
    handle.sendQuery(key, kv.get(key), { reply, fail: (_, error) => reject(error) }, 0, { consistency });
  });
  return { isLocal, value };
}

const test = suite('local reads');
const withAddon = hasAddon ? test : test.skip;

withAddon('the first get of each lane goes to a worker, and later ones are answered at once', async () => {
  await using cluster = await openTestCluster();
  await kv(cluster).put('a', '1');
  for (const consistency of ['linearizable', 'lease', 'session'] as const) {
    const first = get(cluster, 'a', consistency);
    assert.equal([first.isLocal, await first.value], [false, 1], consistency);
    let later = get(cluster, 'a', consistency);
    while (!later.isLocal) later = await later.value.then(() => get(cluster, 'a', consistency));
    assert.is(await later.value, 1);
  }
});

withAddon(
  'short pages and the reads of transactions are answered at once, but no query of unbounded cost',
  async () => {
    await using cluster = await openTestCluster({ shards: 1 });
    const store = kv(cluster);
    const sizes = [10, 20_000, 20_000, 60_000, 10];
    await store.putMany(sizes.map((size, at) => [`k${at}`, 'x'.repeat(size)]));
    const listed = await store.list('k', { limit: 9 }).toArray();
    assert.equal(
      listed.map(({ value }) => value.length),
      sizes,
    );
    const isLocal = (query: Uint8Array): boolean => {
      let isAnswered = false;
      cluster.sendQuery('k0', query, { reply: () => (isAnswered = true), fail() {} }, 0);
      return isAnswered;
    };
    const [from, to] = [Buffer.from('k0'), Buffer.from('k1')];
    await until(() => isLocal(commandWriter.range(from, to, 10)));
    await until(() => isLocal(encodeAtomic([item.revision(to, 1)], [item.get(from)])));
    assert.not(isLocal(commandWriter.range(from, to, 0)));
    assert.not(isLocal(commandWriter.range(from, to, 10, RANGE_COUNT)));
    assert.not(isLocal(encodeAtomic([item.uniform(from, to)], [item.get(from)])));
  },
);

test('a get honours expiry, an aborted signal, a large value and a closed handle', async () => {
  const cluster = await openTestCluster();
  const store = kv(cluster);
  const large = 'x'.repeat(60_000);
  await store.put('large', large);
  await store.put('a', '1', { ttlMs: 3_600_000 });
  for (let i = 0; i < 3; i++) assert.is((await store.get('large'))?.value, large);
  assert.is((await store.get('a'))?.value, '1');
  await cluster.advance(3_600_001);
  assert.is(await store.get('a'), undefined);
  assert.is(await store.get('a', { signal: AbortSignal.abort() }).catch(({ code }) => code), 'ERR_SYNOD_ABORTED');
  await cluster.close();
  assert.is(await store.get('a').catch(({ code }) => code), 'ERR_SYNOD_CLOSED');
});

test('a loop that polls a key lets the event loop run', async () => {
  await using cluster = await openTestCluster();
  const store = kv(cluster);
  await store.put('other', '');
  await store.get('flag');
  const written = nextTurn().then(() => store.put('flag', 'set'));
  let found = await store.get('flag');
  while (found === undefined) found = await store.get('flag');
  assert.is(found.revision, await written);
});

test('a loop that works between its reads lets the event loop run after a few of them', async () => {
  await using cluster = await openTestCluster();
  const store = kv(cluster);
  await store.put('key', '');
  await store.get('key');
  const work = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 5);
  let [reads, hasTurned] = [0, false];
  setImmediate(() => {
    hasTurned = true;
  });
  for (; !hasTurned && reads < 200; reads++) await store.get('key').then(work);
  assert.ok(hasTurned);
});

/** Writers and readers share one register while `disturb` runs. */
async function record(
  history: History,
  writers: readonly (Cluster | Node)[],
  readers: readonly Reader[],
  consistency: Consistency,
  disturb: () => Promise<void>,
): Promise<void> {
  let isOver = false;
  const write = async (handle: Cluster | Node): Promise<void> => {
    while (!isOver) {
      const operation = { isRead: false, value: ++history.writes, invokedAt: ++history.tick, respondedAt: Infinity };
      history.operations.push(operation);
      await kv(handle).put('register', `${operation.value}`, { timeout: 60_000 });
      operation.respondedAt = ++history.tick;
    }
  };
  const read = async (handle: Reader): Promise<void> => {
    for (let n = 1; !isOver; n++) {
      const invokedAt = ++history.tick;
      const { isLocal, value } = get(handle, 'register', consistency);
      history.operations.push({ isRead: true, value: await value, invokedAt, respondedAt: ++history.tick });
      if (isLocal) history.localReads += 1;
      if (n % 4 === 0) await nextTurn();
    }
  };
  const disturbed = disturb().finally(() => {
    isOver = true;
  });
  await Promise.all([...readers.map(read), ...writers.map(write), disturbed]);
}

interface History {
  operations: RegisterOperation[];
  tick: number;
  writes: number;
  localReads: number;
}

async function progress(history: History): Promise<void> {
  const [writes, reads] = [history.writes + 40, history.localReads + 40];
  while (history.writes < writes || history.localReads < reads) await nextTurn();
}

withAddon('histories are linearizable under snapshots, transfers, killed workers and a restart', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'synod-local-reads-'));
  const history: History = { operations: [], tick: 0, writes: 0, localReads: 0 };
  try {
    for (let run = 0; run < 2; run++) {
      await using cluster = await openCluster({ directory, shards: 1, timeoutMs: 60_000 });
      const leader = (): number => cluster.status().shards[0].leader ?? 0;
      await using other = await openPort(cluster.port());
      await record(history, [cluster, cluster], [cluster, other], 'linearizable', async () => {
        for (let round = 0; round < effort(1, 5); round++) {
          await progress(history);
          cluster.snapshot(0);
          await progress(history);
          const restarted = new Promise((resolve) => cluster.once('restart', resolve));
          cluster.terminateWorker(Math.max(0, leader()), 0);
          await Promise.all([restarted, progress(history)]);
          await whenLed(() => cluster.transferLeadership(0, (leader() + 1) % 3));
          await progress(history);
        }
      });
    }
    assert.is(judgeUniqueWrites(history.operations), 'linearizable');
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
});

withAddon('a node answers stale and session gets at once, and lease gets while it leads', async () => {
  await using cluster = await openLocalNodes({ shards: 1, preferredNodes: [1], closeTimeoutMs: 500 });
  const { nodes } = cluster;
  await kv(nodes[1]).put('a', '1');
  const isLocalAt = async (node: Reader, consistency: Consistency): Promise<boolean> => {
    const { isLocal, value } = get(node, 'a', consistency);
    assert.is(await value, 1);
    return isLocal;
  };
  for (const node of nodes) {
    for (let i = 0; i < 3; i++) assert.not(await isLocalAt(node, 'linearizable'));
    for (const consistency of ['session', 'stale'] as const) await until(() => isLocalAt(node, consistency));
  }
  await until(async () => (await Promise.all(nodes.map((node) => isLocalAt(node, 'lease')))).includes(true));
  // A lease cannot outlast the members that granted it.
  const leader = nodes.find((node) => node.status().shards[0].leader === node.id) ?? nodes[0];
  await Promise.all(nodes.map((node) => node === leader || node.close()));
  const isGone = ({ code }: { code: string }): boolean => code === 'ERR_SYNOD_TIMEOUT';
  await until(() =>
    kv(leader)
      .get('a', { consistency: 'lease', timeout: 50 })
      .then(() => false, isGone),
  );
  assert.ok(await isLocalAt(leader, 'stale'));
  const unanswered = kv(leader)
    .get('a', { timeout: 60_000 })
    .catch(({ code }) => code);
  await leader.close();
  assert.is(await unanswered, 'ERR_SYNOD_CLOSED', 'a read has no outcome that could be unknown');
});

withAddon(
  'with read grants, a follower answers lease gets at once, beside writes and expiry of other keys',
  async () => {
    // On a busy host, default grants lapse, and a heartbeat announces each commit before the gets begin.
    const timing = { heartbeatTicks: 50, electionTimeoutTicks: 600, timeoutMs: 60_000 };
    await using cluster = await openLocalNodes({ shards: 1, readGrants: true, ...timing });
    const leaderId = Math.max(1, cluster.nodes[0].status().shards[0].leader);
    const [leader, follower] = [true, false].map(
      (leads) => cluster.nodes.find((node) => (node.id === leaderId) === leads) as Node,
    );
    const shard = () => follower.status().shards[0];
    await kv(leader).put('session', '1', { ttlMs: 3_600_000 });
    let [writes, localBesideWrites] = [0, 0];
    await until(async () => {
      await kv(leader).put('brief', '', { ttlMs: 1 });
      await kv(leader).put('a', `${++writes}`, { ttlMs: 3_600_000, id: `write ${writes}` });
      const gets = ['session', 'absent', 'a'].map((key) => get(follower, key, 'lease'));
      const isBehind = shard().appliedWatermark < leader.status().shards[0].appliedWatermark;
      if (isBehind && gets[0].isLocal && gets[1].isLocal) localBesideWrites += 1;
      assert.equal(await Promise.all(gets.map(({ value }) => value)), [1, 0, writes]);
      return localBesideWrites >= 10;
    });
    await until(async () => {
      const before = Number(shard().readGrants?.localReads);
      const entries = kv(follower).getMany(['session', 'absent'], { consistency: 'lease' });
      const isLocal = shard().readGrants?.localReads === before + 2;
      assert.equal(
        (await entries).map((entry) => entry?.value),
        ['1', undefined],
      );
      return isLocal;
    });
  },
);

test('without the addon, lease gets are current and obtain no grant', async () => {
  await using cluster = await openLocalNodes({ shards: 1, readGrants: true, native: 'off' });
  for (const writer of cluster.nodes) {
    await kv(writer).put('a', `${writer.id}`);
    for (const node of cluster.nodes) assert.is(await get(node, 'a', 'lease').value, writer.id);
    assert.equal(writer.status().shards[0].readGrants, { isHeld: false, localReads: 0, holders: 0, stalls: 0 });
  }
});

effort(test.skip, withAddon)('lease gets at nodes are linearizable under transfers and killed workers', async () => {
  await using cluster = await openLocalNodes({ shards: 1, timeoutMs: 60_000, readGrants: true });
  const { nodes } = cluster;
  const history: History = { operations: [], tick: 0, writes: 0, localReads: 0 };
  const leader = (): Node => nodes[Math.max(1, nodes[0].status().shards[0].leader) - 1];
  await record(history, nodes, nodes, 'lease', async () => {
    for (let round = 0; round < effort(1, 4); round++) {
      await progress(history);
      await whenLed(() => leader().transferLeadership(0, (leader().id % 3) + 1));
      await progress(history);
      const next = leader();
      for (const node of [nodes[next.id % 3], next]) {
        const restarted = once(node, 'restart');
        node.terminateWorker(0);
        await restarted;
        await progress(history);
      }
    }
  });
  assert.is(judgeUniqueWrites(history.operations), 'linearizable');
});

test.run();
