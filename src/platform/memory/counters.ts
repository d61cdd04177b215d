/**
 * Numbers that one thread stores and any thread reads, without a lock or a message.
 *
 *   word   0  LOW    1  HIGH
 *
 * A 53-bit number in two words is read without a lock. The writer stores LOW alone as long as HIGH stays; when HIGH changes
 * it first stores the new HIGH complemented (negative, so no reader takes it for a number), then LOW, then HIGH.
 * A reader that meets the complement takes the number before the carry: it lies between the old value and the new one, so
 * reading waits for nobody, not even for a writer that died between its stores.
 * @hot
 */
import { assert } from '../../base/assert.ts';
import { fromWords, highWord, lowWord, TWO_POW_32 } from '../../base/bits.ts';

/** Stores a growing number below 2^53 in words `word` and `word + 1`. One thread only. */
export function storeNumber(words: Int32Array, word: number, value: number): void {
  assert(value >= 0 && value <= Number.MAX_SAFE_INTEGER, 'a shared number has at most 53 bits');
  const high = highWord(value);
  if (words[word + 1] === high) {
    Atomics.store(words, word, lowWord(value));
    return;
  }
  Atomics.store(words, word + 1, ~high);
  Atomics.store(words, word, lowWord(value));
  Atomics.store(words, word + 1, high);
}

/** Loads a growing number that another thread stores. */
export function loadNumber(words: Int32Array, word: number): number {
  for (;;) {
    const high = Atomics.load(words, word + 1);
    if (high < 0) return ~high * TWO_POW_32 - 1;
    const low = Atomics.load(words, word);
    // Differs only when a whole carry passed by in between: once in 2^32 additions.
    if (Atomics.load(words, word + 1) === high) return fromWords(low, high);
  }
}
