/**
 * Drops most changes of index entries that concern no subscription, before they are decoded. With many subscriptions the
 * query covers nearly all entries, and decoding them would cost as much as their commands.
 *
 * An entry in a range begins with the bytes that both bounds begin with. The filter counts these prefixes by their hashes.
 */
import type { Decode } from '../api/calls.ts';
import { wordAt } from '../base/bits.ts';
import type { ChangesAnswer } from '../wire/kv/decode.ts';
import { PAGE_HEADER_BYTES } from '../wire/kv/layout.ts';
import type { IndexedRange } from './range-index.ts';
import { CHANGE_KEY_AT, changeEnd, decodeSome } from './tag-changes.ts';

const SEED = 0x811c9dc5 | 0;
const mix = (hash: number, byte: number): number => Math.imul(hash ^ byte, 0x01000193);
/** The result has 30 bits, so that V8 need not allocate it. */
const short = (hash: number): number => hash >> 2;

function add(counts: Map<number, number>, key: number, change: number): void {
  const count = (counts.get(key) ?? 0) + change;
  if (count === 0) counts.delete(key);
  else counts.set(key, count);
}

export class EntryFilter {
  readonly #hashes = new Map<number, number>();
  readonly #lengths = new Map<number, number>();

  /** `change` is 1 to add a range, and -1 to remove it. */
  count({ from, to }: IndexedRange, change: number): void {
    let hash = SEED;
    let length = 0;
    while (length < from.length && from[length] === to[length]) hash = mix(hash, from[length++]);
    add(this.#hashes, short(hash), change);
    add(this.#lengths, length, change);
  }

  /** Decodes a page without values. It keeps all changes in the counted ranges. */
  readonly decode: Decode<ChangesAnswer> = (bytes, offset, length) => {
    const end = offset + length;
    const lengths = Int32Array.from(this.#lengths.keys()).sort();
    const kept: number[] = [];
    for (let at = offset + PAGE_HEADER_BYTES, next = at; at < end; at = next) {
      next = changeEnd(bytes, at);
      // The last change tells where the next page begins.
      if (next >= end || this.#mayHave(bytes, at + CHANGE_KEY_AT, wordAt(bytes, at) >>> 8, lengths)) kept.push(at);
    }
    return decodeSome(bytes, offset, length, kept);
  };

  #mayHave(bytes: Uint8Array, keyAt: number, keyLength: number, lengths: Int32Array): boolean {
    for (let i = 0, hash = SEED, hashed = 0; i < lengths.length && lengths[i] <= keyLength; i++) {
      while (hashed < lengths[i]) hash = mix(hash, bytes[keyAt + hashed++]);
      if (this.#hashes.has(short(hash))) return true;
    }
    return false;
  }
}
