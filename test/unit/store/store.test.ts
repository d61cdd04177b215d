/** Tests each call of the store. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { json } from '../../../src/api/codecs/codecs.ts';
import { structured } from '../../../src/api/codecs/structured-codec.ts';
import { kv } from '../../../src/store/open.ts';
import { codeOf } from '../../support/code-of.ts';
import { KvCluster } from '../../support/kv-cluster.ts';
import { until } from '../../support/until.ts';

const test = suite('store/store');

test('get returns the value and its revision, and distinguishes an empty value from a missing key', async () => {
  const store = kv(new KvCluster(4).process());
  assert.is(await store.get('a'), undefined);
  const revision = await store.put('a', '');
  assert.equal(await store.get('a'), { value: '', revision });
  assert.is(await store.delete('a'), true);
  assert.is(await store.delete('a'), false);
});

test('a conditional write reports whether it was applied', async () => {
  const store = kv(new KvCluster().process());
  const first = await store.put('a', 'x', { if: 'absent' });
  assert.is(await store.put('a', 'y', { if: 'absent' }), undefined);
  assert.is(await store.put('a', 'y', { if: (first as number) + 1 }), undefined);
  assert.ok(await store.put('a', 'y', { if: first as number }));
  assert.ok(await store.put('a', 'z', { if: { value: 'y' }, ttlMs: 1000 }));
  assert.is(await store.delete('a', { if: { value: 'y' } }), false);
  assert.is(await store.delete('a', { if: 'present' }), true);
});

test('a key expires without further writes, and a new put removes its time to live', async () => {
  const cluster = new KvCluster();
  const store = kv(cluster.process());
  await store.put('a', 'x', { ttlMs: 60_000 });
  await store.put('b', 'x', { ttlMs: 60_000 });
  await store.put('b', 'y');
  await store.put('c', 'x', { ttlMs: 60_000 });
  assert.is(await store.touch('c', { ttlMs: 200_000 }), true);
  assert.is(await store.touch('d', { ttlMs: 1 }), false);
  cluster.advance(100_000);
  assert.equal(
    [await store.get('a'), (await store.get('b'))?.value, (await store.get('c'))?.value],
    [undefined, 'y', 'x'],
  );
});

test('a counter is readable through the codec, and a number that was put can be incremented', async () => {
  const host = new KvCluster().process();
  const store = kv<number>(host, { codec: json });
  assert.is(await store.increment('n', 5), 5);
  assert.is((await store.get('n'))?.value, 5);
  await store.put('n', -2);
  assert.is(await store.increment('n'), -1);
  assert.is((await kv(host).get('n'))?.value, '-1');
  await kv(host).put('n', 'text');
  assert.is(await codeOf(store.increment('n')), 'ERR_SYNOD_VALUE');
  assert.is(await codeOf(store.increment('n', 0.5)), 'ERR_SYNOD_CONFIG');
});

test('a write that is repeated with its id takes effect once and returns the first result', async () => {
  for (const byTag of [true, false]) {
    const store = kv(new KvCluster(4, byTag).process());
    assert.is(await store.increment('n', 5, { id: 'order-17' }), 5);
    assert.is(await store.increment('n', 5, { id: 'order-17' }), 5);
    assert.is(await store.increment('m', 5, { id: 'order-17' }), 5);
    assert.is(await store.increment('n', 5, { id: 'order-18' }), 10);
    const revision = await store.put('a', 'x', { id: 'a' });
    await store.put('a', 'y');
    assert.is(await store.put('a', 'x', { id: 'a' }), revision);
    assert.is((await store.get('a'))?.value, 'y');
    const paid = () => store.atomic().check('a', 'present').delete('a').increment('n', 1).commit({ id: 'paid' });
    assert.equal(await paid(), await paid());
    assert.is(await codeOf(store.put('a', 'x', { id: '' })), 'ERR_SYNOD_CONFIG');
    assert.is(await codeOf(store.update('a', () => 'x', { id: 'a' } as object)), 'ERR_SYNOD_CONFIG');
    assert.is(await codeOf((async () => store.transaction(() => 1, { id: 'a' } as object))()), 'ERR_SYNOD_CONFIG');
  }
});

test('concurrent updates are not lost, and update keeps the time to live', async () => {
  const cluster = new KvCluster();
  const stores = Array.from({ length: 10 }, () => kv<number>(cluster.process(), { codec: json }));
  await stores[0]?.put('n', 0, { ttlMs: 60_000 });
  await Promise.all(stores.map((store) => store.update('n', (n = 0) => n + 1)));
  assert.is((await stores[0]?.get('n'))?.value, 10);
  cluster.advance(60_000);
  assert.is(await stores[0]?.get('n'), undefined);
});

test('update writes a change that deep equality does not see', async () => {
  const host = new KvCluster().process();
  const recent = kv<Set<string>>(host, { codec: structured });
  await recent.put('seen', new Set(['a', 'b']));
  await recent.update('seen', () => new Set(['b', 'a']));
  assert.equal([...((await recent.get('seen'))?.value ?? [])], ['b', 'a']);

  class Money {
    readonly #cents: number;
    constructor(cents: number) {
      this.#cents = cents;
    }
    get cents(): number {
      return this.#cents;
    }
  }
  const balances = kv<Money>(host, {
    codec: { encode: ({ cents }) => json.encode(cents), decode: (bytes) => new Money(json.decode(bytes)) },
  });
  await balances.put('ann', new Money(10));
  await balances.update('ann', (money) => new Money((money?.cents ?? 0) + 5));
  assert.is((await balances.get('ann'))?.value.cents, 15);
});

test('update keeps the stored bytes of an unchanged value, so a transform is not applied twice', async () => {
  const doubled = (value: unknown) => ({ value: 2 * (value as number) });
  const parsed = (value: unknown) =>
    typeof value === 'string' ? { value: Number(value) } : { issues: [{ message: 'expected a string' }] };
  for (const [validate, input, output] of [
    [doubled, 5, 10],
    [parsed, '5', 5],
  ] as const) {
    const store = kv(new KvCluster().process(), { codec: json.of<unknown>({ '~standard': { validate } }) });
    await store.put('k', input);
    await store.update('k', (value) => value);
    assert.is((await store.get('k'))?.value, output);
  }
});

test('update counts a value as unchanged if only the order of fields differs and the schema restores it', async () => {
  const validate = (value: unknown) => {
    const { price, name } = value as { price: number; name: string };
    return { value: { price: 100 * price, name } };
  };
  const codec = json.of<{ price: number; name: string }>({ '~standard': { validate } });
  const store = kv(new KvCluster().process(), { codec });
  await store.put('k', { price: 3, name: 'tea' });
  await store.update('k', () => ({ name: 'tea', price: 300 }));
  assert.equal((await store.get('k'))?.value, { price: 300, name: 'tea' });
});

test('a write that was applied resolves even if its lease was lost meanwhile', async () => {
  const host = new KvCluster().process();
  const store = kv(host);
  const lease = await store.lease({ ttlMs: 300 });
  const propose = host.propose.bind(host);
  host.propose = async (...call) => {
    const reply = await propose(...call);
    host.propose = propose;
    host.isCut = true;
    await until(() => lease.signal.aborted);
    host.isCut = false;
    return reply;
  };
  const answer = await store.atomic().increment('n').put('a', 'x', { lease }).commit();
  assert.ok(answer.ok);
  assert.is(await codeOf(store.put('a', 'x', { lease })), 'ERR_SYNOD_LOST');
});

test('a put with a released lease is rejected', async () => {
  const store = kv(new KvCluster().process());
  const lease = await store.lease({ ttlMs: 60_000 });
  await lease.release();
  assert.is(await codeOf(store.put('a', 'x', { lease })), 'ERR_SYNOD_LOST');
  assert.is(await store.get('a'), undefined);
});

test('keys are deleted with their lease, unless another writer replaced them', async () => {
  const cluster = new KvCluster(4);
  const [own, other] = [kv(cluster.process()), kv(cluster.process())];
  const lease = await own.lease({ ttlMs: 2000 });
  for (const key of ['a', 'b', 'c']) await own.put(key, 'x', { lease });
  await other.put('b', 'y');
  const renewed = cluster.commands;
  await until(() => cluster.commands > renewed + 8);
  assert.is(lease.signal.aborted, false);
  await lease.release();
  assert.equal(
    (await own.list('').toArray()).map(({ key }) => key),
    ['b'],
  );
  assert.is(await codeOf(own.put('d', 'x', { lease: { ...lease } as never })), 'ERR_SYNOD_CONFIG');
});

test('ambiguous arguments are rejected, and nothing is written', async () => {
  const host = new KvCluster().process();
  const store = kv(host);
  await store.put('a', 'x');
  const refused = [
    () => store.clear({ prefix: 'b' } as never),
    () => store.count(null as never),
    () => store.get('k'.repeat(1025)),
    () => store.put('k'.repeat(1025), 'x', { ttlMs: 5 }),
    () => store.put('a', 'y', { ttlMs: Number.MAX_SAFE_INTEGER }),
    () => store.put('a', 'y', { if: Number.NaN }),
    () => store.touch('a', {} as never),
    () => store.lease({} as never),
    () => kv(host, { codec: json }).update('a', async () => 'y'),
    () => kv(host, { codec: json }).put('a', 5n),
  ];
  const codes = [];
  for (const call of refused) codes.push(await codeOf(call()));
  const [keys, config, value] = ['ERR_SYNOD_KEY', 'ERR_SYNOD_CONFIG', 'ERR_SYNOD_VALUE'];
  assert.equal(codes, [keys, keys, keys, keys, config, config, config, config, value, value]);
  assert.throws(() => store.list(undefined as never), /Invalid keys/);
  assert.throws(() => kv({} as never), /needs a cluster, a node or a client/);
  assert.throws(() => kv(host, { codec: 'json' as never }), /Invalid codec/);
  assert.equal(await store.list('').toArray(), [{ key: 'a', value: 'x', revision: 1 }]);
});

test("the store's consistency is the default for its reads", async () => {
  const host = new KvCluster().process();
  const asked: unknown[] = [];
  const read = host.read.bind(host);
  host.read = (key, query, options) => {
    asked.push((options as { consistency?: string } | undefined)?.consistency);
    return read(key, query, options);
  };
  const store = kv(host, { consistency: 'stale' });
  await store.get('a');
  await store.get('a', { consistency: 'lease' });
  await store.count('');
  assert.equal(asked.slice(0, 3), ['stale', 'lease', 'stale']);
  assert.is(store.shardOf('a'), 0);
});

test('ttl reports the remaining lifetime of a key, whatever its kind of expiry', async () => {
  const cluster = new KvCluster();
  const store = kv(cluster.process());
  const hourMs = 3_600_000;
  await using lease = await store.lease({ ttlMs: 5 * hourMs });
  await Promise.all([
    store.put('permanent', ''),
    store.put('ttl', '', { ttlMs: 3 * hourMs }),
    store.put('leased', '', { lease }),
  ]);
  cluster.advance(hourMs);
  const lifetimes = await Promise.all(['permanent', 'ttl', 'leased', 'absent'].map((key) => store.ttl(key)));
  assert.equal(
    lifetimes.map((ms) => ms && Math.round(ms / hourMs)),
    [Infinity, 2, 4, undefined],
  );
});

test('errors of a codec, a detached buffer and bad arguments reject with a SynodError', async () => {
  const host = new KvCluster().process();
  await kv(host).put('k', 'v');
  const fail = (): never => {
    throw new TypeError('broken');
  };
  const broken = kv<string>(host, { codec: { encode: fail, decode: fail } });
  const detached = new Uint8Array(8);
  structuredClone(detached, { transfer: [detached.buffer] });
  const calls = [
    broken.put('k', 'v'),
    broken.put('k', 'v', { expiresAt: new Date() }),
    broken.get('k'),
    broken.update('k', () => 'v'),
    kv(host, { keys: 'bytes' }).put(Uint8Array.of(1), detached),
  ];
  assert.equal(await Promise.all(calls.map(codeOf)), Array(5).fill('ERR_SYNOD_VALUE'));
  assert.is(await codeOf(kv(host).transaction(5 as never)), 'ERR_SYNOD_CONFIG');
});

test('list starts at the beginning if `after` is null or empty', async () => {
  const store = kv(new KvCluster().process());
  await store.put('k', 'v');
  for (const after of [null, ''])
    for (const reverse of [false, true]) assert.is((await store.list('', { after, reverse }).toArray()).length, 1);
});

test.run();
