import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { loadNumber, storeNumber } from '../../../src/rings/counters.ts';

const test = suite('rings/counters');

test('numbers cross 2^31 and 2^32 and reach 2^53 - 1', () => {
  const words = new Int32Array(new SharedArrayBuffer(8));
  for (const value of [0, 2 ** 31 - 1, 2 ** 31, 2 ** 32 - 1, 2 ** 32, 2 ** 32 + 1, 2 ** 33, 2 ** 53 - 1]) {
    storeNumber(words, 0, value);
    assert.is(loadNumber(words, 0), value);
  }
});

/** Every state of memory that storing `value` passes through, as a reader would see it. */
function statesOf(words: Int32Array, value: number): Int32Array[] {
  const states: Int32Array[] = [words.slice()];
  const store = Atomics.store;
  Atomics.store = ((target: Int32Array, index: number, word: number) => {
    const stored = store(target, index, word);
    states.push(words.slice());
    return stored;
  }) as typeof Atomics.store;
  try {
    storeNumber(words, 0, value);
  } finally {
    Atomics.store = store;
  }
  return states;
}

test('a reader at any point of a carry sees a number from the old to the new, and never less than before', () => {
  for (const [from, to] of [
    [2 ** 32 - 1, 2 ** 32],
    [2 ** 32 - 5, 2 ** 32 + 7],
    [2 ** 33 - 1, 2 ** 33 + 2 ** 31],
    [3, 5 * 2 ** 32 + 1],
  ] as const) {
    const words = new Int32Array(new SharedArrayBuffer(8));
    storeNumber(words, 0, from);
    const seen = statesOf(words, to).map((state) => loadNumber(state, 0));
    assert.is(seen[0], from);
    assert.is(seen.at(-1), to);
    for (let n = 1; n < seen.length; n += 1) assert.ok(seen[n] >= seen[n - 1], `${seen}`);
  }
});

test('a reader that is overtaken by a whole carry looks again', () => {
  const words = new Int32Array(new SharedArrayBuffer(8));
  storeNumber(words, 0, 2 ** 32 - 1);
  const load = Atomics.load;
  let loads = 0;
  Atomics.load = ((target: Int32Array, index: number) => {
    loads += 1;
    if (loads === 2) storeNumber(words, 0, 2 ** 32);
    return load(target, index);
  }) as typeof Atomics.load;
  try {
    assert.is(loadNumber(words, 0), 2 ** 32);
  } finally {
    Atomics.load = load;
  }
  assert.is(loads, 6);
});

test('rejects values that decrease or are not 53-bit numbers', () => {
  const words = new Int32Array(new SharedArrayBuffer(8));
  for (const value of [-1, 2 ** 53]) assert.throws(() => storeNumber(words, 0, value), /from 0 to 2\^53 - 1/);
});

test.run();
