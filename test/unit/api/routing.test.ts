/** A key's group never changes: the hash is part of the format, and spreads what is alike. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { groupOfKey, shardOf, tagOf } from '../../../src/api/routing.ts';
import type { SynodError } from '../../../src/base/errors.ts';
import { KEY_BYTES_MAX } from '../../../src/base/limits.ts';

const test = suite('api/routing');
const WHOLE = 2 ** 32;

/** The format as its comment says it, over the bytes that the platform makes of the key. */
function reference(key: string): number {
  let hash = 0x811c9dc5;
  for (const byte of new TextEncoder().encode(key)) hash = Math.imul(hash ^ byte, 0x01000193);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}

function refusal(key: unknown): string {
  assert.is(refusalWith(1, key), refusalWith(4, key));
  return refusalWith(4, key);
}

function refusalWith(shards: number, key: unknown): string {
  try {
    groupOfKey(key as string, shards);
  } catch (error) {
    return (error as SynodError).code;
  }
  return 'taken';
}

test('known keys map to fixed shards', () => {
  const known: [string, number][] = [
    ['a', 444641715],
    ['account-7', 939175998],
    ['grün', 724847461],
    ['鍵', 1820736666],
    ['🔑', 1825618928],
  ];
  assert.equal(
    known.map(([key]) => [key, groupOfKey(key, WHOLE)]),
    known,
  );
});

test('the hash is that of the UTF-8 bytes, for every kind of character', () => {
  const keys = ['\u0000', '\u007f', '\u0080', '\u07ff', '\u0800', '\uffff', '\u{10000}', '\u{10ffff}', 'a🔑b', 'ÿ鍵z'];
  const lone = ['\ud800', '\udc00', 'a\ud800', '\ud800b', '\udc00\ud800', '\ud800\ud800\udc00'];
  for (const key of [...keys, ...lone]) assert.is(groupOfKey(key, WHOLE), reference(key), JSON.stringify(key));
  for (let i = 0; i < 1000; i += 1) assert.is(groupOfKey(`key-${i}`, WHOLE), reference(`key-${i}`));
});

test('similar keys are spread evenly', () => {
  for (const shards of [2, 3, 4, 7, 64]) {
    const counts = new Array<number>(shards).fill(0);
    const total = 1000 * shards;
    for (let i = 0; i < total; i += 1) counts[groupOfKey(`account-${i}`, shards)] += 1;
    for (const count of counts) assert.ok(count > 850 && count < 1150, `${shards} shards: ${count}`);
  }
});

test('an empty key, a non-string and an overlong key are rejected', () => {
  assert.is(refusal(''), 'ERR_SYNOD_KEY');
  assert.is(refusal(undefined), 'ERR_SYNOD_KEY');
  assert.is(refusal(7), 'ERR_SYNOD_KEY');
  assert.is(refusal('x'.repeat(KEY_BYTES_MAX)), 'taken');
  assert.is(refusal('x'.repeat(KEY_BYTES_MAX + 1)), 'ERR_SYNOD_KEY');
});

test('length is counted in bytes, not in characters', () => {
  assert.is(refusal('ü'.repeat(KEY_BYTES_MAX / 2)), 'taken');
  assert.is(refusal('ü'.repeat(KEY_BYTES_MAX / 2 + 1)), 'ERR_SYNOD_KEY');
  assert.is(refusal('🔑'.repeat(KEY_BYTES_MAX / 4)), 'taken');
  assert.is(refusal(`${'🔑'.repeat(KEY_BYTES_MAX / 4)}x`), 'ERR_SYNOD_KEY');
});

test('with routing by tag, the text in the first braces selects the shard', () => {
  const tags = { '{acme}:ann': 'acme', 'a{b}c{d}': 'b', '{}a': '{}a', '{a': '{a', 'a}b{c}': 'c', a: 'a' };
  for (const [key, tag] of Object.entries(tags)) {
    assert.is(tagOf(key), tag);
    assert.is(shardOf(key, { shards: WHOLE, byTag: true }), groupOfKey(tag, WHOLE));
    assert.is(shardOf(key, { shards: WHOLE, byTag: false }), groupOfKey(key, WHOLE));
  }
  assert.throws(() => shardOf(5 as unknown as string, { shards: 4, byTag: true }), /Invalid key/);
});

test('shardOf hashes and refuses plain keys like all others', () => {
  const characters = Array.from({ length: 0x100 }, (_, code) => String.fromCharCode(code));
  for (const shards of [1, 2, 7, WHOLE]) {
    const routing = { shards, byTag: true };
    for (const key of ['x'.repeat(KEY_BYTES_MAX), ...characters, ...characters.map((one) => `a${one}b`)])
      assert.is(shardOf(key, routing), reference(key) % shards);
    for (const key of ['', 'x'.repeat(KEY_BYTES_MAX + 1), 'a\ud800', undefined, ['a']])
      assert.throws(() => shardOf(key as string, routing), /Invalid key/);
  }
});

test.run();
