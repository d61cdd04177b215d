/** Gets that the calling thread answers itself: when they are used, and that their histories are linearizable. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Cluster, type Consistency, kv, openCluster, openPort } from '../../src/index.ts';
import { loadNative } from '../../src/platform/addon/binding.ts';
import { openTestCluster } from '../../src/testing/index.ts';
import { judgeUniqueWrites, type RegisterOperation } from '../sim/linearizability.ts';
import { effort } from '../support/effort.ts';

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

/** Two writers and two handles with readers share one register, while `disturb` runs. */
async function record(cluster: Cluster, history: History, disturb: () => Promise<void>): Promise<void> {
  await using other = await openPort(cluster.port());
  let isOver = false;
  const write = async (): Promise<void> => {
    while (!isOver) {
      const operation = { isRead: false, value: ++history.writes, invokedAt: ++history.tick, respondedAt: Infinity };
      history.operations.push(operation);
      await kv(cluster).put('register', `${operation.value}`, { timeout: 60_000 });
      operation.respondedAt = ++history.tick;
    }
  };
  const read = async (handle: Reader): Promise<void> => {
    for (let n = 1; !isOver; n++) {
      const invokedAt = ++history.tick;
      const { isLocal, value } = get(handle, 'register', 'linearizable');
      history.operations.push({ isRead: true, value: await value, invokedAt, respondedAt: ++history.tick });
      if (isLocal) history.localReads += 1;
      if (n % 4 === 0) await nextTurn();
    }
  };
  const disturbed = disturb().finally(() => {
    isOver = true;
  });
  await Promise.all([read(cluster), read(other), write(), write(), disturbed]);
}

interface History {
  operations: RegisterOperation[];
  tick: number;
  writes: number;
  localReads: number;
}

withAddon('histories are linearizable under snapshots, transfers, killed workers and a restart', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'synod-local-reads-'));
  const history: History = { operations: [], tick: 0, writes: 0, localReads: 0 };
  const progress = async (): Promise<void> => {
    const [writes, reads] = [history.writes + 40, history.localReads + 40];
    while (history.writes < writes || history.localReads < reads) await nextTurn();
  };
  try {
    for (let run = 0; run < 2; run++) {
      await using cluster = await openCluster({ directory, shards: 1, timeoutMs: 60_000 });
      const leader = (): number => cluster.status().shards[0].leader ?? 0;
      await record(cluster, history, async () => {
        for (let round = 0; round < effort(1, 5); round++) {
          await progress();
          cluster.snapshot(0);
          await progress();
          const restarted = new Promise((resolve) => cluster.once('restart', resolve));
          cluster.terminateWorker(Math.max(0, leader()), 0);
          await Promise.all([restarted, progress()]);
          cluster.transferLeadership(0, (leader() + 1) % 3);
          await progress();
        }
      });
    }
    assert.is(judgeUniqueWrites(history.operations), 'linearizable');
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
});

test.run();
