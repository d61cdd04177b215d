/**
 * 53-bit counters in two shared 32-bit words (LOW, HIGH). One thread writes a counter, and any thread reads it without
 * a lock.
 *
 * While HIGH is unchanged, the writer stores only LOW. For a carry, it stores the complement of the new HIGH (a
 * negative number), then LOW, then HIGH. A reader that sees the complement returns the value just before the carry,
 * which lies between the old and the new value. It therefore never waits, even for a writer that died between two
 * stores.
 * @hot
 */
import { assert } from '../base/assert.ts';
import { fromWords, highWord, lowWord, TWO_POW_32 } from '../base/bits.ts';

/** Stores a counter in `word` and `word + 1`. The value must not decrease, and only one thread may write it. */
export function storeNumber(words: Int32Array, word: number, value: number): void {
  assert(value >= 0 && value <= Number.MAX_SAFE_INTEGER, 'a shared number must be from 0 to 2^53 - 1');
  const high = highWord(value);
  if (words[word + 1] === high) {
    Atomics.store(words, word, lowWord(value));
    return;
  }
  Atomics.store(words, word + 1, ~high);
  Atomics.store(words, word, lowWord(value));
  Atomics.store(words, word + 1, high);
}

/** Loads a counter that another thread writes. */
export function loadNumber(words: Int32Array, word: number): number {
  for (;;) {
    const high = Atomics.load(words, word + 1);
    if (high < 0) return ~high * TWO_POW_32 - 1;
    const low = Atomics.load(words, word);
    // Read the counter's high word again. If it has changed, the writer carried into it meanwhile and `low` may not
    // match it, so retry.
    if (Atomics.load(words, word + 1) === high) return fromWords(low, high);
  }
}
