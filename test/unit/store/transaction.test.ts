/** Tests that transactions are serializable. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { json } from '../../../src/api/codecs/codecs.ts';
import { SynodError } from '../../../src/base/errors.ts';
import { kv } from '../../../src/store/open.ts';
import { codeOf } from '../../support/code-of.ts';
import { KvCluster } from '../../support/kv-cluster.ts';

const accounts = (cluster: KvCluster) => kv<number>(cluster.process(), { prefix: '{bank}:', codec: json });

const test = suite('store/transaction');

test('concurrent transfers between a few accounts preserve the total', async () => {
  const cluster = new KvCluster(4);
  const first = accounts(cluster);
  const names = ['ann', 'bob', 'eve'];
  for (const name of names) await first.put(name, 100);
  await Promise.all(
    Array.from({ length: 30 }, (_, i) =>
      accounts(cluster).transaction(async (tx) => {
        const [from, to] = [names[i % 3] as string, names[(i + 1 + (i % 2)) % 3] as string];
        const amount = 1 + (i % 7);
        tx.put(from, ((await tx.get(from))?.value ?? 0) - amount);
        tx.put(to, ((await tx.get(to))?.value ?? 0) + amount);
      }),
    ),
  );
  const entries = await first.list('').toArray();
  assert.is(
    entries.reduce((sum, { value }) => sum + value, 0),
    300,
  );
});

test('a transaction reads its own writes, and writes nothing if it throws', async () => {
  const store = accounts(new KvCluster());
  await store.transaction(async (tx) => {
    tx.put('a', 1);
    assert.equal(await tx.get('a'), { value: 1, revision: 0 });
    tx.delete('a');
    assert.is(await tx.get('a'), undefined);
    tx.put('b', 2);
  });
  assert.equal(
    (await store.list('').toArray()).map(({ key }) => key),
    ['b'],
  );
  const refused = store.transaction((tx) => {
    tx.put('b', 3);
    throw new Error('refused');
  });
  assert.is(await codeOf(refused), 'Error: refused');
  assert.is((await store.get('b'))?.value, 2);
});

test('a transaction runs again if a key that it read has changed, even if it only reads', async () => {
  const store = accounts(new KvCluster());
  await store.put('a', 1);
  await store.put('b', 1);
  let runs = 0;
  const sum = await store.transaction(async (tx) => {
    const a = await tx.get('a');
    if (runs++ === 0) await store.atomic().put('a', 5).put('b', 5).commit();
    return (a?.value ?? 0) + ((await tx.get('b'))?.value ?? 0);
  });
  assert.equal([sum, runs], [10, 2]);
});

test('the first key of another shard causes a cross-shard error', async () => {
  const store = kv(new KvCluster(64).process());
  const mixed = store.transaction(async (tx) => {
    await tx.get('a');
    await tx.get('b');
  });
  assert.is(await codeOf(mixed), 'ERR_SYNOD_CROSS_SHARD');
});

test('a transaction writes nothing if resharding has moved an absent key that it read to another shard', async () => {
  const cluster = new KvCluster(64);
  const host = Object.assign(cluster.process(), { routing: { shards: 1, byTag: true } });
  const booked = kv(host).transaction(async (tx) => {
    await tx.get('a');
    if ((await tx.get('b')) !== undefined) return;
    Object.assign(host, { routing: cluster.routing });
    await kv(cluster.process()).put('b', 'taken');
    tx.put('a', 'booked');
  });
  assert.equal([await codeOf(booked), await kv(host).get('a')], ['ERR_SYNOD_CROSS_SHARD', undefined]);
});

test('the function never sees a state that did not exist', async () => {
  const store = accounts(new KvCluster());
  await store.atomic().put('checking', 100).put('savings', 0).commit();
  const totals: number[] = [];
  let runs = 0;
  await store.transaction(async (tx) => {
    const savings = (await tx.get('savings'))?.value ?? 0;
    if (runs++ === 0) await store.atomic().delete('checking').put('savings', 100).commit();
    totals.push(savings + ((await tx.get('checking'))?.value ?? 0));
  });
  assert.equal([totals, runs], [[100], 2]);
});

test('a transaction that only reads a quiet shard sends no command', async () => {
  const cluster = new KvCluster();
  const store = accounts(cluster);
  await store.put('a', 1);
  const before = cluster.commands;
  await store.transaction(async (tx) => [await tx.get('a'), await tx.get('b')]);
  assert.is(cluster.commands, before);
});

test('a write after the end of the transaction throws', async () => {
  const leaked = await accounts(new KvCluster()).transaction((tx) => tx);
  assert.throws(() => leaked.put('a', 1), /has ended/);
});

test('retries end at the timeout or the signal, and the timeout names a write through the store', async () => {
  const store = accounts(new KvCluster());
  const selfConflicting = (options: object, onRun = () => {}) =>
    store.transaction(async (tx) => {
      onRun();
      await store.put('n', ((await tx.get('n'))?.value ?? 0) + 1);
      tx.put('other', 1);
    }, options);
  const [stop, realNow] = [new AbortController(), performance.now];
  let [runs, aheadMs] = [0, 0];
  performance.now = () => realNow.call(performance) + aheadMs;
  const error = await selfConflicting({ timeout: 60_000 }, () => {
    if (++runs === 5) aheadMs = 60_000;
  }).catch((thrown) => thrown);
  performance.now = realNow;
  assert.is(error.code, 'ERR_SYNOD_TIMEOUT');
  assert.match(error.message, /5 conflicts.*store\.put conflicts with itself.*Use tx\.put/);
  assert.is(
    await codeOf(selfConflicting({ signal: stop.signal }, () => ++runs === 9 && stop.abort())),
    'ERR_SYNOD_ABORTED',
  );
  assert.is(await store.get('other'), undefined);
});

test('a write that comes after the function has returned prevents the commit', async () => {
  const store = accounts(new KvCluster());
  for (const [reads, hops] of [
    [0, 20],
    [1, 0],
    [1, 20],
    [3, 2],
  ]) {
    let late: Promise<string> | undefined;
    const committed = store.transaction(async (tx) => {
      const credit = async (): Promise<void> => {
        for (let i = 0; i < reads; i++) await tx.get(`bob/${i}`);
        for (let i = 0; i < hops; i++) await undefined;
        tx.put('bob', 10);
      };
      tx.put('ann', -10);
      late = codeOf(credit());
    });
    assert.equal([await codeOf(committed), await late], ['ERR_SYNOD_CLOSED', 'ERR_SYNOD_CLOSED']);
    assert.is(await store.count(''), 0);
  }
});

test('a transaction that only leaves reads unawaited commits', async () => {
  const store = accounts(new KvCluster());
  await store.transaction((tx) => {
    void tx.get('a').then(() => tx.get('b'));
    tx.put('c', 1);
  });
  assert.is((await store.get('c'))?.value, 1);
});

test('conflicting transactions of one handle take turns, so each runs at most twice', async () => {
  const cluster = new KvCluster();
  const store = accounts(cluster);
  let runs = 0;
  const add = () =>
    store.transaction(async (tx) => {
      runs += 1;
      const sum = ((await tx.get('n'))?.value ?? 0) + 1;
      tx.put('n', sum);
      return sum;
    });
  const sums = await Promise.all(Array.from({ length: 100 }, async () => [await add(), await add()]));
  assert.is(new Set(sums.flat()).size, 200);
  assert.ok(runs <= 400 + 5, `${runs} runs`);
});

test('queued transactions that no longer write the key run side by side, and writers behind them take turns', async () => {
  const store = accounts(new KvCluster());
  let [running, runningMax, writerRuns] = [0, 0, 0];
  const createOnce = (i: number) =>
    store.transaction(async (tx) => {
      tx.put(`order/${i}`, 1);
      if ((await tx.get('n')) === undefined) return tx.put('n', 0);
      runningMax = Math.max(runningMax, ++running);
      await store.count('');
      running -= 1;
    });
  const add = () =>
    store.transaction(async (tx) => {
      writerRuns += 1;
      tx.put('n', ((await tx.get('n'))?.value ?? 0) + 1);
    });
  await Promise.all(Array.from({ length: 400 }, (_, i) => (i < 200 ? createOnce(i) : add())));
  assert.equal([await store.count('order/'), (await store.get('n'))?.value], [200, 200]);
  assert.ok(runningMax >= 32, `${runningMax} ran at once`);
  assert.ok(writerRuns <= 3 * 200 + 20, `${writerRuns} runs`);
});

test('a transaction that only reads is not restarted by writes to a key that it has read', async () => {
  const store = accounts(new KvCluster());
  await store.atomic().put('busy', 1).put('a', 2).put('b', 3).commit();
  let runs = 0;
  const seen = await store.transaction(async (tx) => {
    const busy = await tx.get('busy');
    if (runs++ === 0) await store.increment('busy');
    return [busy?.value, (await tx.get('a'))?.value, (await tx.get('b'))?.value];
  });
  assert.equal([seen, runs], [[1, 2, 3], 1]);
});

test('a transaction can read more keys than fit into one query', async () => {
  const host = new KvCluster().process();
  const read = host.read.bind(host);
  const tooLarge = new SynodError('ERR_SYNOD_PAYLOAD_TOO_LARGE', 'The query is too large.');
  host.read = (key, query, options) => (query.length > 256 ? Promise.reject(tooLarge) : read(key, query, options));
  await kv(host).put('item/19', 'last');
  const last = await kv(host).transaction(async (tx) => {
    for (let i = 0; i < 19; i++) await tx.get(`item/${i}`);
    return tx.get('item/19');
  });
  assert.is(last?.value, 'last');
});

test('a transaction that waits for its turn keeps its own signal, and a nested one is not stuck', async () => {
  const store = accounts(new KvCluster());
  const add = (options?: object, inside?: () => unknown) =>
    store.transaction(async (tx) => {
      tx.put('n', ((await tx.get('n'))?.value ?? 0) + 1);
      await inside?.();
    }, options);
  const stop = new AbortController();
  let runs = 0;
  const nesting = async (): Promise<void> => {
    if (++runs !== 2) return;
    const nested = add();
    await store.count('');
    stop.abort();
    await nested;
  };
  const { signal } = new AbortController();
  const calls = [add({ signal }), add({ signal }, nesting), add({ signal: stop.signal })];
  assert.equal(await Promise.all(calls.map(codeOf)), ['none', 'none', 'ERR_SYNOD_ABORTED']);
  assert.is((await store.get('n'))?.value, 3);
});

test('the validation of a read does not grow with the absent keys that were read before', async () => {
  const host = new KvCluster().process();
  const store = kv(host);
  const read = host.read.bind(host);
  let longest = 0;
  host.read = (key, query, options) => {
    longest = Math.max(longest, query.length);
    return read(key, query, options);
  };
  let attempts = 0;
  await store.transaction(async (tx) => {
    attempts += 1;
    await Promise.all(Array.from({ length: 2500 }, (_, i) => tx.get(`seat/${i}`)));
    await store.put('seat/1 and a half', 'unrelated');
    assert.is(await tx.get('seat/last'), undefined);
  });
  assert.equal([attempts, longest < 100], [1, true]);
});

test('a large transaction restarts if a key that it read was written, even if that key is absent again', async () => {
  for (const isDeleted of [false, true]) {
    const store = kv(new KvCluster().process());
    let attempts = 0;
    const seen = await store.transaction(async (tx) => {
      attempts += 1;
      const seats = await Promise.all(Array.from({ length: 100 }, (_, i) => tx.get(`seat/${i}`)));
      if (attempts === 1) await store.atomic().put('seat/7', 'ann').put('sold', '1').commit();
      if (attempts === 1 && isDeleted) await store.delete('seat/7');
      return [seats[7]?.value, (await tx.get('sold'))?.value];
    });
    assert.equal([attempts, seen], [2, [isDeleted ? undefined : 'ann', '1']]);
  }
});

test('a transaction writes nothing if a lease ends before its commit', async () => {
  const store = kv(new KvCluster().process());
  const lease = await store.lease({ ttlMs: 60_000 });
  const committed = store.transaction(async (tx) => {
    tx.put('k', 'v', { lease });
    await lease.release();
  });
  assert.equal([await codeOf(committed), await store.get('k')], ['ERR_SYNOD_LOST', undefined]);
});

test('a transaction can replace a value that it could not decode', async () => {
  const host = new KvCluster().process();
  await kv(host).put('k', '{');
  await kv(host, { codec: json }).transaction((tx) => tx.get('k').catch(() => tx.put('k', 1)));
  assert.is((await kv(host).get('k'))?.value, '1');
});

test.run();
