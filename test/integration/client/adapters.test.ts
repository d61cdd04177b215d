/** The adapters without their libraries. `npm run verify -- ecosystem` runs them with the libraries. */
import { once } from 'node:events';
import { promisify } from 'node:util';
import expressSession from 'express-session';
import Keyv, { KeyvBridgeAdapter } from 'keyv';
import { kv } from 'synod';
import { openTestCluster } from 'synod/testing';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { KeyvSynod } from '../../../src/adapters/keyv.ts';
import { expressSessionStore, fastifySessionStore, type StoredSession } from '../../../src/adapters/session.ts';
import { synodDriver } from '../../../src/adapters/unstorage.ts';
import type { ReadOptions } from '../../../src/api/options.ts';
import type { SynodError } from '../../../src/base/errors.ts';
import { codeOf } from '../../support/code-of.ts';
import { KvCluster } from '../../support/kv-cluster.ts';
import { until } from '../../support/until.ts';

const test = suite('adapters');

test('invalid arguments are rejected at once', async () => {
  await using cluster = await openTestCluster();
  assert.throws(() => new KeyvSynod(cluster, { prefix: '' }), /would delete every key/);
  assert.throws(() => new KeyvSynod(undefined as never), /cluster/);
  assert.throws(() => synodDriver(cluster, { base: 'a' } as never), /base: unknown option/);
  assert.throws(() => fastifySessionStore(cluster, { ttlMs: 0 }), /Invalid ttlMs/);
  assert.throws(() => expressSessionStore(cluster as never, cluster), /express-session module/);
});

test('each instance of Keyv 6 needs its own adapter, and keeps its entries where 0.13 has stored them', async () => {
  const host = new KvCluster().process();
  const store = new KeyvSynod(host);
  const users = new Keyv({ store, namespace: 'users' });
  assert.throws(() => new Keyv({ store, namespace: 'prices' }), /separate KeyvSynod/);
  const [prices, plain] = [{ namespace: 'prices' }, {}].map(
    (more) => new Keyv({ store: new KeyvSynod(host), ...more }),
  );
  await Promise.all([
    users.set('ann', 1),
    prices.setMany([{ key: 'ann', value: 2, ttl: 60_000 }]),
    plain.set('ann', 3),
  ]);
  const stored = await Array.fromAsync(kv(host).list(''), ({ key }) => key);
  assert.equal(stored, ['keyv//ann', 'keyv//prices::ann', 'keyv//users::ann']);
  assert.ok(((await kv(host).ttl('keyv//prices::ann')) as number) <= 60_000);
  assert.equal([await prices.get('ann'), await prices.hasMany(['ann', 'bob'])], [2, [true, false]]);
  await prices.clear();
  assert.equal([await users.get('ann'), await prices.has('ann'), await plain.get('ann')], [1, false, 3]);
  assert.equal(await new Keyv({ store, namespace: 'users' }).deleteMany(['ann', 'bob']), [true, false]);
});

test('Keyv 6 may change its namespace until another instance takes its adapter', async () => {
  const store = new KeyvSynod(new KvCluster().process());
  const cache = new Keyv({ store, namespace: 'v1' });
  await cache.set('ann', 1);
  cache.namespace = 'v2';
  assert.is(await cache.get('ann'), undefined);
  cache.namespace = 'v1';
  assert.is(await new Keyv({ store, namespace: 'v1' }).get('ann'), 1);
  assert.throws(() => Object.assign(cache, { namespace: 'v2' }), /separate KeyvSynod/);
});

test('Keyv 6 without a namespace lists and clears all of its own entries, and says if it has left others', async () => {
  const host = new KvCluster().process();
  const [plain, users] = [{}, { namespace: 'users' }].map((more) => new Keyv({ store: new KeyvSynod(host), ...more }));
  const errors: SynodError[] = [];
  plain.on('error', (error) => errors.push(error));
  const own = Object.entries({ '2001:db8::1': 3, zoe: 1 });
  for (const [key, value] of own) await plain.set(key, value, 60_000);
  await plain.set('gone::1', 1);
  await plain.delete('gone::1');
  assert.equal(await Array.fromAsync(plain.iterator()), own);
  await plain.clear();
  assert.equal([await kv(host).count(''), errors], [0, []]);
  await Promise.all([plain.clear(), users.set('ann', 2), plain.set('a::b', 1)]);
  errors.length = 0;
  await plain.clear();
  assert.equal([await plain.get('a::b'), await Array.fromAsync(users.iterator())], [undefined, [['ann', 2]]]);
  assert.equal(
    errors.map(({ code }) => code),
    ['ERR_SYNOD_CONFIG'],
  );
});

test('Keyv 6 finds every entry that 0.13 has stored, also with a separator of its own', async () => {
  const host = new KvCluster().process();
  const keys = ['/2001:db8::1', '/users::ann', '/prices|ann', '/carts#ann'];
  await kv(host).putMany(keys.map((key, value) => [`keyv/${key}`, JSON.stringify({ value })]));
  const [plain, users, prices] = [{}, { namespace: 'users' }, { namespace: 'prices' }].map(
    (more) => new Keyv({ store: new KeyvSynod(host), ...more }),
  );
  Object.assign(prices.store, { namespaceSeparator: '|' });
  const carts = new Keyv({
    store: new KeyvBridgeAdapter(new KeyvSynod(host) as never, { namespaceSeparator: '#' }),
    namespace: 'carts',
  });
  // A look at the capabilities is no second instance.
  assert.ok(Reflect.get(users.store, 'capabilities'));
  const found = [plain.get('2001:db8::1'), ...[users, prices, carts].map((one) => one.get('ann'))];
  assert.equal(await Promise.all(found), [0, 1, 2, 3]);
  await carts.clear();
  assert.is(await kv(host).count(''), 3);
});

test('Keyv 6 without a namespace shares an adapter only with its like, and deletes the valid keys of a batch', async () => {
  const host = new KvCluster().process();
  const store = new KeyvSynod(host);
  const [one, other] = [new Keyv({ store }), new Keyv({ store })];
  const errors: SynodError[] = [];
  one.on('error', () => {});
  other.on('error', (error) => errors.push(error));
  await one.setMany(['a', 'b'].map((key) => ({ key, value: 1 })));
  assert.equal(await other.deleteMany(['a', 'x'.repeat(2000), 'b']), [true, false, true]);
  assert.throws(() => new Keyv({ store, namespace: 'users' }), /separate KeyvSynod/);

  const taken = new KeyvSynod(host);
  await new Keyv({ store: taken, namespace: 'users' }).set('ann', 1);
  const plain = new Keyv({ store: taken });
  plain.on('error', (error) => errors.push(error));
  await plain.clear();
  assert.equal([await kv(host).count(''), errors.map(({ code }) => code)], [1, ['ERR_SYNOD_KEY', 'ERR_SYNOD_CONFIG']]);
});

test('clear() deletes the keys that a stale read would miss', async () => {
  const [host, lagging] = [new KvCluster().process(), new KvCluster().process()];
  const read = host.read.bind(host);
  host.read = (key, query, options?: ReadOptions) =>
    options?.consistency === 'stale' ? lagging.read(key, query) : read(key, query);
  const store = new KeyvSynod(host, { consistency: 'stale' });
  await store.set('k', 'v');
  assert.equal([await store.get('k'), await kv(host).count('keyv/')], [undefined, 1]);
  await store.clear();
  assert.is(await kv(host).count('keyv/'), 0);
});

test('Keyv 5 without a namespace lists and clears its keys with "::"', async () => {
  const store = Object.assign(new KeyvSynod(new KvCluster().process()), { namespace: undefined });
  await store.set('2001:db8::1', 'seen');
  assert.equal(await Array.fromAsync(store.iterator()), [['2001:db8::1', 'seen']]);
  await store.clear();
  assert.is(await store.get('2001:db8::1'), undefined);
});

test('the namespace that Keyv 5 has assigned to an adapter cannot be taken over', async () => {
  await using cluster = await openTestCluster();
  const store = new KeyvSynod(cluster);
  const assign = (namespace: string) => Object.assign(store, { namespace });
  assign('keyv');
  await assign('users').set('ann', '1');
  for (const namespace of ['prices', 'keyv']) assert.throws(() => assign(namespace), /separate KeyvSynod/);
  assert.is(await assign('users').get('ann'), '1');
});

test('a session expires with its cookie, and touch extends it without overwriting it', async () => {
  await using cluster = await openTestCluster();
  const store = fastifySessionStore(cluster, { ttlMs: 600_000 });
  const [get, set, touch] = [promisify(store.get), promisify(store.set), promisify(store.touch)];
  const cookie = (ms: number) => ({ expires: new Date(Date.now() + ms) });
  await set('default', {});
  await set('expired', { cookie: cookie(-1) });
  await set('touched', Object.assign({ cookie: cookie(600_000) }, { user: 'ann' }));
  await touch('touched', { cookie: cookie(7_200_000) });
  assert.is(await kv(cluster).count('session/'), 2);
  await cluster.advance(3_600_000);
  assert.equal([await get('default'), (await get('touched')).user], [null, 'ann']);
  assert.is(await get('x'.repeat(2000)), null);
});

test('session.save() keeps a session that touch has extended beyond its stored date, and revives none', async () => {
  const host = new KvCluster().process();
  const store = expressSessionStore(expressSession, host);
  const load = () => promisify(store.load.bind(store))('id') as Promise<unknown> as Promise<expressSession.Session>;
  const save = (session: expressSession.Session) => promisify(session.save.bind(session))();
  const touched = JSON.stringify({ cookie: { originalMaxAge: 600_000, expires: new Date(Date.now() - 1000) } });
  await kv(host).put('session/id', touched, { ttlMs: 300_000 });
  const session = Object.assign(await load(), { user: 'ann' });
  await save(session);
  assert.is(Reflect.get(await load(), 'user'), 'ann');
  assert.ok(((await kv(host).ttl('session/id')) as number) <= 600_000);

  const ended = await load();
  ended.cookie.expires = new Date(0);
  await save(ended);
  assert.is(await kv(host).count(''), 0);
  await save(session);
  assert.is(await kv(host).count(''), 0);
});

test('an outdated date from express-session neither shortens nor ends a session', async () => {
  const host = new KvCluster().process();
  const store = expressSessionStore(expressSession, host);
  for (const method of [store.set, store.touch])
    for (const leftMs of [60_000, -1000]) {
      await kv(host).put('session/id', '{}', { ttlMs: 3_000_000 });
      await promisify(method)('id', { cookie: { originalMaxAge: 3_600_000, expires: new Date(Date.now() + leftMs) } });
      assert.ok(((await kv(host).ttl('session/id')) as number) > 3_000_000, `${method.name} ${leftMs}`);
    }
});

const ofGeneration = (generation: string, n = 0) => ({ cookie: {}, __fastifySessionMetadata: { generation }, n });

test('compareAndSet replaces only a session of the expected generation', async () => {
  const store = fastifySessionStore(new KvCluster().process());
  const replace = (expected: string, session: StoredSession) =>
    codeOf(promisify(store.compareAndSet)('id', expected, session));
  assert.is(await replace('id', ofGeneration('id')), 'ENOENT');
  await promisify(store.set)('id', {});
  assert.is(await replace('id', ofGeneration('second')), 'none');
  assert.is(await replace('id', ofGeneration('id')), 'ENOENT');
  const racing = ['third', 'fourth'].map((next) => replace('second', ofGeneration(next)));
  assert.equal(await Promise.all(racing), ['none', 'ENOENT']);
  assert.is(await replace('third', { ...ofGeneration('third'), cookie: { expires: new Date(0) } }), 'none');
  assert.is(await promisify(store.get)('id'), null);
});

test('parallel saves of one session take few commands, keep the last, and do not undo a logout', async () => {
  const cluster = new KvCluster();
  const store = fastifySessionStore(cluster.process());
  const save = (n: number) => codeOf(promisify(store.compareAndSet)('id', 'id', ofGeneration('id', n)));
  await promisify(store.set)('id', ofGeneration('id'));
  const before = cluster.commands;
  assert.equal(new Set(await Promise.all(Array.from({ length: 100 }, (_, n) => save(n)))), new Set(['none']));
  assert.equal([cluster.commands - before, (await promisify(store.get)('id')).n], [101, 99]);
  const [first, second] = await Promise.all([save(1), save(2), promisify(store.destroy)('id')]);
  assert.equal([first, second, await promisify(store.get)('id')], ['ENOENT', 'ENOENT', null]);
});

test('a session that is destroyed right after its first write stays destroyed', async () => {
  const sessions = fastifySessionStore(new KvCluster().process());
  await Promise.all([promisify(sessions.set)('id', {}), promisify(sessions.destroy)('id')]);
  assert.is(await promisify(sessions.get)('id'), null);
});

test('a session whose cookie ends with the browser is kept', async () => {
  const sessions = fastifySessionStore(new KvCluster().process());
  const session = { cookie: { expires: false as const } };
  await promisify(sessions.set)('id', session);
  await promisify(sessions.touch)('id', session);
  assert.equal(await promisify(sessions.get)('id'), session);
});

test('unstorage reads a raw item as a Buffer', async () => {
  const driver = synodDriver(new KvCluster().process());
  await driver.setItemRaw('k', Buffer.from('hi'));
  assert.equal([String(await driver.getItemRaw('k')), await driver.getItemRaw('absent')], ['hi', null]);
});

test('in Keyv, a key that is too long is a miss of its own, and a value that is too large evicts the old one', async () => {
  await using cluster = await openTestCluster();
  const cache = new KeyvSynod(cluster);
  await cache.set('k', 'old');
  assert.equal(await cache.getMany(['k', 'x'.repeat(2000)]), ['old', undefined]);
  assert.is(await cache.set('k', 'x'.repeat(2 ** 21)).catch(({ code }) => code), 'ERR_SYNOD_PAYLOAD_TOO_LARGE');
  assert.is(await cache.get('k'), undefined);
  await Promise.allSettled([cache.set('k', 'x'.repeat(2 ** 21)), cache.set('k', 'later')]);
  assert.is(await cache.get('k'), 'later');
});

test('a ttl beyond the longest that the store takes means that the entry does not expire', async () => {
  const host = new KvCluster().process();
  await new KeyvSynod(host).set('k', 'v', Number.MAX_SAFE_INTEGER);
  await synodDriver(host).setItem('k', 'v', { ttl: Number.MAX_SAFE_INTEGER });
  for (const key of ['keyv//k', 'unstorage/k']) assert.is(await kv(host).ttl(key), Number.POSITIVE_INFINITY);
});

test('a ttl of decades replaces the entry, with a warning, although the store takes it for a Unix time', async () => {
  const host = new KvCluster().process();
  const seconds = Math.round(Date.now() / 1000);
  const cache = new Keyv({ store: new KeyvSynod(host) });
  await cache.set('k', 'old');
  const warning = once(process, 'warning');
  assert.equal([await cache.set('k', 'new', 1000 * seconds), await cache.get('k')], [true, 'new']);
  assert.match((await warning)[0].message, /looks like a Unix time/);
  await synodDriver(host).setItem('k', 'v', { ttl: seconds });
  assert.is(Math.round(((await kv(host).ttl('unstorage/k')) as number) / (1000 * seconds)), 1);
});

test('unstorage stores half an emoji as its other drivers do', async () => {
  const driver = synodDriver(new KvCluster().process());
  await driver.setItem('text', 'a\ud83d');
  await driver.setItemRaw('raw', 'a\ud83d');
  assert.equal([await driver.getItem('text'), await driver.getItem('raw')], ['a\ufffd', 'a\ufffd']);
});

test('a watch of unstorage reports what it has missed after the history is gone', async () => {
  const cluster = new KvCluster();
  const [host, other] = [cluster.process(), cluster.process()];
  const writer = synodDriver(other);
  for (const key of ['changed', 'removed']) await writer.setItem(key, 'old');
  const events = new Map<string, string>();
  const stop = synodDriver(host).watch((event, key) => events.set(key, event));
  await until(async () => {
    await writer.setItem('probe', '');
    return events.has('probe');
  });
  assert.equal([...events.keys()], ['probe']);
  host.isCut = true;
  await writer.setItem('changed', 'new');
  await writer.removeItem('removed');
  await writer.setItem('added', 'new');
  for (let n = 0; n < 90; n++) await kv(other).put('unrelated', 'x'.repeat(60_000));
  host.isCut = false;
  await until(() => events.has('removed'));
  await writer.removeItem('probe');
  await until(() => events.get('probe') === 'remove');
  await stop();
  assert.equal(Object.fromEntries(events), { probe: 'remove', changed: 'update', added: 'update', removed: 'remove' });
});

test.run();
