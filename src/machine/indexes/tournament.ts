/**
 * Finds the least of several records, again and again: a tree of losers with offset-value coding. Each loser keeps a code
 * of the first word in which it differs from the record that beat it. Most matches compare two such codes, and visit no
 * record, however long a prefix the entries share.
 *
 *   code   (LENGTH_OFFSET − offset of the word) × 2³² + the word; of two codes with the same base, the lower one wins
 * @hot
 */
import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { entryLength, entryWords, HEAD_WORDS } from './record.ts';

/** An entry compares like its words, padded with zeros up to this offset, and followed by its length. */
const LENGTH_OFFSET = KEY_BYTES_MAX / 4;
const OFFSET_UNIT = 2 ** 32;
const RETIRED = Number.POSITIVE_INFINITY;

export class Tournament {
  /** The record of each player is at `pages[player][positions[player]]`. */
  readonly pages: Int32Array[] = [];
  readonly positions: Int32Array;
  /** The player with the least record. It is meaningless once all have retired. */
  winner = 0;
  /** The node `n` has the children `2n` and `2n + 1`, and the players follow the last node. */
  readonly #losers: Int32Array;
  readonly #codes: Float64Array;

  constructor(playersMax: number) {
    this.positions = new Int32Array(playersMax);
    this.#losers = new Int32Array(playersMax);
    this.#codes = new Float64Array(playersMax);
  }

  /** Plays all matches among `pages`, which must not be empty. */
  begin(): void {
    this.winner = this.#play(1);
  }

  /** Must be called when the winner has moved on to a later record. Its former one is at `words[at]`. */
  advance(words: Int32Array, at: number): void {
    this.#replay(firstDifference(words, at, this.pages[this.winner], this.positions[this.winner], 0));
  }

  /** Must be called when the winner has no further record. */
  retire(): void {
    this.#replay(-1);
  }

  #play(node: number): number {
    if (node >= this.pages.length) return node - this.pages.length;
    return this.#match(node, this.#play(2 * node), this.#play(2 * node + 1), 0);
  }

  /** Plays the winner's matches again. `offset` is that of its code, or -1 if it retires. */
  #replay(offset: number): void {
    const losers = this.#losers;
    const codes = this.#codes;
    let player = this.winner;
    let code = offset < 0 ? RETIRED : codeOf(offset, wordOf(this.pages[player], this.positions[player], offset));
    for (let node = (this.pages.length + player) >> 1; node > 0; node >>= 1) {
      const other = codes[node];
      if (other < code) {
        const winner = losers[node];
        losers[node] = player;
        codes[node] = code;
        player = winner;
        code = other;
      } else if (other === code && code !== RETIRED)
        player = this.#match(node, player, losers[node], LENGTH_OFFSET + 1 - ((code / OFFSET_UNIT) | 0));
    }
    this.winner = player;
  }

  /** Compares two records whose first `from` words are equal. It leaves the loser in `node`, and returns the winner. */
  #match(node: number, one: number, other: number, from: number): number {
    const { pages, positions } = this;
    const offset = firstDifference(pages[one], positions[one], pages[other], positions[other], from);
    const word = wordOf(pages[one], positions[one], offset);
    const otherWord = wordOf(pages[other], positions[other], offset);
    const wins = word >>> 0 < otherWord >>> 0;
    this.#losers[node] = wins ? other : one;
    this.#codes[node] = codeOf(offset, wins ? otherWord : word);
    return wins ? one : other;
  }
}

const codeOf = (offset: number, word: number): number => (LENGTH_OFFSET - offset) * OFFSET_UNIT + (word >>> 0);

function wordOf(words: Int32Array, at: number, offset: number): number {
  if (offset < entryWords(words, at)) return words[at + HEAD_WORDS + offset];
  return offset === LENGTH_OFFSET ? entryLength(words, at) : 0;
}

function firstDifference(words: Int32Array, at: number, other: Int32Array, otherAt: number, from: number): number {
  const shared = Math.min(entryWords(words, at), entryWords(other, otherAt));
  let offset = from;
  for (; offset < shared; offset++)
    if (words[at + HEAD_WORDS + offset] !== other[otherAt + HEAD_WORDS + offset]) return offset;
  const end = Math.max(entryWords(words, at), entryWords(other, otherAt));
  for (; offset < end; offset++) if (wordOf(words, at, offset) !== wordOf(other, otherAt, offset)) return offset;
  return LENGTH_OFFSET;
}
