/** Tests the mapping of application keys and ranges to stored keys and routes. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import {
  byteKeys,
  type KeyRange,
  RECIPES,
  recipeKeys,
  routeOfStoredKey,
  textKeys,
} from '../../../src/store/keyspace.ts';

const ROUTING = { shards: 4, byTag: true };
const hex = (key: Uint8Array): string => Buffer.from(key).toString('latin1');
const ranges = (found: { from: Uint8Array; to: Uint8Array }[]) => found.map(({ from, to }) => [hex(from), hex(to)]);

const contains = (ranges: KeyRange[], key: Uint8Array): boolean =>
  ranges.some(({ from, to }) => Buffer.compare(from, key) <= 0 && (to.length === 0 || Buffer.compare(key, to) < 0));

const test = suite('store/keyspace');

test("the store's prefix is added to every key and removed from results", () => {
  const keys = textKeys('{acme}:');
  assert.is(keys.route('ann'), '{acme}:ann');
  assert.is(keys.decode(keys.encode('Zoë')), 'Zoë');
  assert.is(textKeys('').decode(textKeys('').encode('\ufeffa')), '\ufeffa');
  assert.throws(() => keys.encode(Uint8Array.of(1)), /expected a string/);
  assert.throws(() => keys.encode('a\ud800'), /lone surrogate/);
});

test("a prefix, a single key and a range select the right keys within the store's prefix", () => {
  const keys = textKeys('p/');
  assert.equal(ranges(keys.ranges('')), [['p/', 'p0']]);
  assert.equal(ranges(keys.ranges('a')), [['p/a', 'p/b']]);
  assert.equal(ranges(keys.ranges({ key: 'a' })), [['p/a', 'p/a\0']]);
  assert.equal(ranges(keys.ranges({ from: 'a', to: 'c' })), [['p/a', 'p/c']]);
  assert.equal(ranges(keys.ranges({ from: 'a' })), [['p/a', 'p0']]);
});

test('the ranges of string and byte keys exclude the keys of recipes', () => {
  const own = recipeKeys('lock', 'job').encode('x');
  assert.not(contains(textKeys('').ranges(''), own));
  const all = byteKeys('').ranges(new Uint8Array());
  assert.is(all.length, 2);
  assert.not(contains(all, own));
  assert.ok(contains(all, Uint8Array.of(255)) && contains(all, Uint8Array.of(255, 255, 1)));
  assert.equal(byteKeys('').ranges(RECIPES), []);
  assert.ok(contains(recipeKeys('lock', 'job').ranges(''), own));
});

test('a byte key that is valid UTF-8 is routed like the string, and other byte keys also have a route', () => {
  const keys = byteKeys('');
  assert.is(keys.route(new TextEncoder().encode('ann')), 'ann');
  assert.is(keys.route(Uint8Array.of(0xc3, 0x28)), 'Ã(');
  assert.throws(() => keys.encode('ann'), /expected a Uint8Array/);
});

test('a range uses one shard if all its keys must be there', () => {
  assert.is(textKeys('{acme}:').onlyRoute('x', ROUTING), '{acme}:x');
  assert.is(textKeys('').onlyRoute('{acme', ROUTING), undefined);
  assert.is(textKeys('').onlyRoute({ key: 'a' }, ROUTING), 'a');
  assert.is(textKeys('{acme}:').onlyRoute('x', { shards: 4, byTag: false }), undefined);
  assert.is(byteKeys('{acme}:').onlyRoute(new Uint8Array(), ROUTING), '{acme}:');
  assert.is(byteKeys('').onlyRoute({ key: Uint8Array.of(65) }, ROUTING), 'A');
  assert.is(recipeKeys('lock', 'job').onlyRoute('', ROUTING), 'job');
  assert.is(recipeKeys('rate', 'api').onlyRoute('', ROUTING), undefined);
  assert.is(recipeKeys('rate', 'api').route('ann'), 'api/ann');
});

test('byte keys cannot reach the keys of recipes', () => {
  assert.throws(() => byteKeys('').encode(recipeKeys('config', 'app').encode('value')), /reserved for recipes/);
});

test('ranges of byte keys under a non-ASCII tag cover all shards, because their keys have two routes', () => {
  assert.is(byteKeys('{müller}:').onlyRoute(new Uint8Array(), ROUTING), undefined);
});

test('the route of a stored key is the route under which it was written', () => {
  for (const keys of [textKeys('{acme}:'), recipeKeys('lock', 'Zoë'), recipeKeys('rate', 'api')])
    for (const key of ['a', 'Zoë\0/x', 'k'.repeat(300)]) assert.is(routeOfStoredKey(keys.encode(key)), keys.route(key));
  const bytes = byteKeys('{müller}:');
  for (const key of [Uint8Array.of(65), Uint8Array.of(200)])
    assert.is(routeOfStoredKey(bytes.encode(key)), bytes.route(key));
});

test('a long key of a rate limiter has a valid route, in the shard in which it has always been', () => {
  const start = 'k'.repeat(251);
  assert.is(recipeKeys('rate', 'api').route(`${start}😀`), `api/${start}\ufffd`);
});

test.run();
