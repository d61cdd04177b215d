/** Checks the encoders against the documented layout. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import {
  encodeAtomic,
  encodeHistory,
  encodeOnce,
  encodeRange,
  encodeUpgrade,
  item,
  mayGrow,
} from '../../../../src/wire/kv/encode.ts';
import { kv } from '../../../../src/wire/kv/single-key.ts';
import { bytes } from '../../../support/upgraded-kv.ts';

const words = (request: Uint8Array): number[] => [...new Int32Array(request.buffer)];
const word = (text: string): number => new Int32Array(bytes(text.padEnd(4, '\0')).slice().buffer)[0] as number;

const test = suite('wire/kv/encode');

test('an upgrade command contains its version and its marker key', () => {
  const parts = ['syno', 'd.kv', '.ver', 'sion'].map(word);
  assert.equal(words(encodeUpgrade()), [6 | (16 << 8), 2, ...parts]);
});

test('an atomic command has its counts, followed by its items', () => {
  const command = encodeAtomic(
    [item.revision(bytes('a'), 2 ** 33 + 5)],
    [item.put(bytes('b'), bytes('value'), 2 ** 32)],
  );
  const check = [16 | (1 << 8), 0, 5, 2, 0, 0, word('a')];
  const put = [1 | (1 << 8), 5, 0, 0, 0, 1, word('b'), word('valu'), word('e')];
  assert.equal(words(command), [7, 1, 1, 0, ...check, ...put]);
});

test('a range query encodes its bounds, and a history query its revision', () => {
  assert.equal(words(encodeRange(bytes('a'), bytes('bcdef'), 9, 3)), [
    8 | (3 << 8),
    9,
    1,
    5,
    word('a'),
    word('bcde'),
    word('f'),
  ]);
  assert.equal(words(encodeHistory(2 ** 32 + 1, 4)), [9, 4, 1, 1]);
});

const key = Uint8Array.of(1, 2, 3, 4, 5);
const value = new Uint8Array(7);
const atomic = (...operations: ReturnType<typeof item.get>[]): Uint8Array =>
  encodeAtomic([item.equals(key, value)], operations, [item.get(key)]);

test('mayGrow is false for reads and deletions, also in atomic and idempotent commands', () => {
  const shrinking = [
    kv.get('a'),
    kv.delete('a'),
    atomic(item.delete(key)),
    atomic(item.clear(key, key), item.get(key)),
  ];
  assert.equal(shrinking.map(mayGrow), [false, false, false, false]);
  assert.not(mayGrow(encodeOnce(new Uint8Array(16), 1000, kv.delete('a'))));
});

test('mayGrow is true for every other command, including malformed ones', () => {
  const growing = [
    kv.put('a', 'b'),
    kv.increment('a'),
    atomic(item.delete(key), item.put(key, value)),
    encodeOnce(new Uint8Array(16), 1000, kv.put('a', 'b')),
    Uint8Array.of(7),
    atomic(item.delete(key)).subarray(0, 50),
    new Uint8Array(0),
  ];
  assert.ok(growing.every(mayGrow));
});

test.run();
