/**
 * Tests that a watch delivers every change once and in order, across restarts, initial listings, lost history and
 * failover to a lagging replica.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv } from '../../../src/store/open.ts';
import type { Watch } from '../../../src/store/types.ts';
import { codeOf } from '../../support/code-of.ts';
import { KvCluster } from '../../support/kv-cluster.ts';

type Seen = { type: string; key?: string; value?: string; revision?: number };

async function take(changes: Watch<unknown>, count: number): Promise<Seen[]> {
  const seen: Seen[] = [];
  for await (const change of changes) if (seen.push(change as Seen) === count) break;
  return seen;
}

const keysOf = (seen: Seen[]): string[] => seen.map(({ type, key = '' }) => `${type} ${key}`.trim());

const test = suite('store/watcher');

test('a watch delivers the writes after its call, for its keys only', async () => {
  const store = kv(new KvCluster().process());
  await store.put('p/0', 'before');
  const changes = store.watch('p/');
  await store.put('q', 'x');
  await store.put('p/1', 'x');
  await store.delete('p/1');
  await store.put('p/2', 'y');
  assert.equal(await take(changes, 3), [
    { type: 'put', key: 'p/1', value: 'x', revision: 3 },
    { type: 'delete', key: 'p/1', revision: 4, isExpired: false },
    { type: 'put', key: 'p/2', value: 'y', revision: 5 },
  ]);
});

test('a cursor that is taken before the first next() resumes at the start of the watch', async () => {
  const store = kv(new KvCluster().process());
  await store.put('p/old', 'x');
  const changes = store.watch('p/');
  await store.put('p/new', 'x');
  await changes[Symbol.asyncDispose]();
  assert.equal(keysOf(await take(store.watch('p/', { after: changes.cursor }), 1)), ['put p/new']);
});

test('a cursor that is taken in the tick of the call misses nothing, and keeps a given revision', async () => {
  const store = kv(new KvCluster().process());
  const after = await store.put('old', 'x');
  const cursors = [{}, { initial: true as const }, { after }, { from: after + 1 }].map(
    (options) => store.watch('', { ...options, signal: AbortSignal.abort() }).cursor,
  );
  await store.put('new', 'x');
  const firsts = await Promise.all(cursors.map((cursor) => take(store.watch('', { after: cursor }), 1)));
  assert.equal(keysOf(firsts.flat()), ['put old', 'put old', 'put new', 'put new']);
});

test('a watch of an empty range of byte keys has a position after its listing', async () => {
  const store = kv(new KvCluster().process(), { keys: 'bytes' });
  const revision = await store.put(Uint8Array.of(5), Uint8Array.of(1));
  const changes = store.watch({ from: Uint8Array.of(9), to: Uint8Array.of(1) }, { initial: true });
  assert.equal(keysOf(await take(changes, 2)), ['reset', 'ready']);
  assert.is(changes.cursor, `0:${revision}.0`);
});

test('concurrent calls of next() each get one change, in order', async () => {
  const store = kv(new KvCluster().process());
  const changes = store.watch('p/')[Symbol.asyncIterator]();
  const asked = Array.from({ length: 4 }, () => changes.next());
  for (const n of [0, 1, 2]) await store.put(`p/${n}`, 'x');
  const seen = (await Promise.all(asked.slice(0, 3))).map(({ value }) => value as Seen);
  assert.equal(keysOf(seen), ['put p/0', 'put p/1', 'put p/2']);
  await changes.return?.();
  assert.is((await asked[3])?.done, true);
});

test('a cursor resumes after the last change, also within a command and across shards', async () => {
  const cluster = new KvCluster(4);
  const store = kv(cluster.process());
  const first = store.watch('');
  const command = store.atomic();
  for (let n = 0; n < 6; n++) command.put(`{t}${n}`, 'x');
  await command.commit();
  for (let n = 0; n < 6; n++) await store.put(`k${n}`, 'x');
  const seen: string[] = [];
  let { cursor } = first;
  for (let changes = first; seen.length < 12; changes = kv(cluster.process()).watch('', { after: cursor })) {
    seen.push(...keysOf(await take(changes, 1)));
    cursor = changes.cursor;
  }
  assert.is(new Set(seen).size, 12);
  assert.equal(
    seen.filter((one) => one.includes('{t}')),
    [0, 1, 2, 3, 4, 5].map((n) => `put {t}${n}`),
  );
});

test('with initial, a copy converges while other processes write', async () => {
  const store = kv(new KvCluster().process());
  await Promise.all(Array.from({ length: 300 }, (_, n) => store.put(`k${n}`, 'v'.repeat(1000))));
  const copy = new Map<string, string>();
  let isReady = false;
  for await (const change of store.watch('k', { initial: true })) {
    if (change.type === 'reset') copy.clear();
    if (change.type === 'ready') isReady = true;
    if (change.type === 'put') copy.set(change.key, change.value);
    if (change.type === 'delete') copy.delete(change.key);
    if (!isReady && copy.size % 50 === 1) {
      await store.delete(`k${copy.size}`);
      await store.put(`k${299 - copy.size}`, 'new');
    }
    if (isReady && !copy.has('kend')) await store.put('kend', 'x');
    if (change.type === 'put' && change.key === 'kend') break;
  }
  const short = (entries: [string, string][]): string[] => entries.map(([key, value]) => `${key} ${value.slice(0, 3)}`);
  const expected = (await store.list('k').toArray()).map(({ key, value }): [string, string] => [key, value]);
  assert.equal(short([...copy]).sort(), short(expected).sort());
});

test('if history is lost, a watch rejects, or reloads with initial', async () => {
  const store = kv(new KvCluster().process());
  await store.count('');
  for (let n = 0; n < 90; n++) await store.put('large', 'x'.repeat(60_000));
  assert.is(await codeOf(take(store.watch('', { after: 1 }), 1)), 'ERR_SYNOD_REVISION_GONE');
  assert.equal(keysOf(await take(store.watch('', { after: 1, initial: true }), 3)), ['reset', 'put large', 'ready']);
  assert.is((await take(store.watch('', { from: 90 }), 1))[0]?.revision, 90);
});

test('watch accepts a null cursor and rejects an invalid revision', async () => {
  const store = kv(new KvCluster(4).process());
  await store.put('a', 'x');
  assert.equal(keysOf(await take(store.watch('', { after: null, initial: true }), 3)), ['reset', 'put a', 'ready']);
  assert.is(await codeOf(take(store.watch({ key: 'a' }, { after: Number.NaN }), 1)), 'ERR_SYNOD_CONFIG');
});

test('a position that is ahead of the shard counts as lost history', async () => {
  const store = kv(new KvCluster().process());
  await store.put('a', 'x');
  const options = { after: '0:7.0' };
  assert.is(await codeOf(take(store.watch('', options), 1)), 'ERR_SYNOD_REVISION_GONE');
  assert.equal(keysOf(await take(store.watch('', { ...options, initial: true }), 2)), ['reset', 'put a']);
});

test('thousands of watches that start together share one query and miss nothing', async () => {
  const cluster = new KvCluster();
  const store = kv(cluster.process());
  await store.put('a', 'before');
  const { queries } = cluster;
  const watches = Array.from({ length: 3000 }, () => store.watch('a'));
  await store.put('a', 'after');
  assert.is(cluster.queries - queries, 1);
  for (const watch of watches) assert.is((await take(watch, 1))[0]?.value, 'after');
});

test('a watch of several shards rejects a starting revision', async () => {
  const store = kv(new KvCluster(4).process());
  assert.is(await codeOf(take(store.watch('', { after: 5 }), 1)), 'ERR_SYNOD_CROSS_SHARD');
  await store.put('a', 'x');
  assert.equal(keysOf(await take(store.watch({ key: 'a' }, { from: 1 }), 1)), ['put a']);
});

test('a signal and disposal both end the loop without an error', async () => {
  const store = kv(new KvCluster().process());
  assert.equal(await take(store.watch('', { signal: AbortSignal.timeout(5) }), 1), []);
  assert.equal(await take(store.watch('', { signal: AbortSignal.abort() }), 1), []);
  const changes = store.watch('');
  await changes[Symbol.asyncDispose]();
  assert.equal(await take(changes, 1), []);
  const silent = new KvCluster().process();
  silent.read = () => new Promise(() => {});
  for (const initial of [true, false]) {
    const end = new AbortController();
    setTimeout(() => end.abort(), 5);
    const begun = await take(kv(silent).watch('', { signal: end.signal, initial: initial as true }), 2);
    assert.equal(keysOf(begun), initial ? ['reset'] : []);
  }
});

test('a cursor advances while only other keys change', async () => {
  const store = kv(new KvCluster().process());
  const changes = store.watch('a');
  const loop = take(changes, 1);
  for (let n = 0; n < 5; n++) await store.put('b', 'x');
  await store.put('a', 'x');
  await loop;
  assert.is(changes.cursor, '0:6.0');
});

test.run();
