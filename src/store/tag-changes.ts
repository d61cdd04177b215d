/**
 * Reads a page of the changes below a set of hash tags, for the subscriptions of a handle. They need no values, and there
 * may be thousands, whose query then covers nearly all keys. Changes of other tags are therefore dropped by a hash before
 * they are decoded, so that they cost a small part of their commands.
 */
import type { Decode } from '../api/calls.ts';
import { align, wordAt } from '../base/bits.ts';
import type { SynodError } from '../base/errors.ts';
import { KEY_BYTES_MAX } from '../base/limits.ts';
import { encodeUtf8 } from '../base/utf8.ts';
import { type ChangesAnswer, readChanges } from '../wire/kv/decode.ts';
import { encodeKeyChanges } from '../wire/kv/encode.ts';
import { ENTRY_HEADER_BYTES, PAGE_HEADER_BYTES } from '../wire/kv/layout.ts';
import type { FeedCursor } from './cursor.ts';
import type { KeyRange } from './keyspace.ts';
import type { KvCalls } from './kv-calls.ts';
import { coverOf, pageOptions } from './own-changes.ts';
import { type IndexedRange, indexedRange, type RangeIndex } from './range-index.ts';

const OPENING_BRACE = 0x7b;
const CLOSING_BRACE = 0x7d;
const ALL_TAGS: KeyRange = { from: Uint8Array.of(OPENING_BRACE), to: Uint8Array.of(OPENING_BRACE + 1) };
/** A change has its index within its command between its header and its key. */
export const CHANGE_KEY_AT = ENTRY_HEADER_BYTES + 4;

/** Returns the offset after the change at `bytes[at]`, which has no value. */
export const changeEnd = (bytes: Uint8Array, at: number): number =>
  at + CHANGE_KEY_AT + align(wordAt(bytes, at) >>> 8, 4);

/** Decodes a page without values, with only the changes at the ascending offsets `kept`. */
export function decodeSome(bytes: Uint8Array, offset: number, length: number, kept: readonly number[]): ChangesAnswer {
  const header = bytes.subarray(offset, offset + Math.min(length, PAGE_HEADER_BYTES));
  return readChanges(Buffer.concat([header, ...kept.map((at) => bytes.subarray(at, changeEnd(bytes, at)))]));
}

/** Returns the range of the stored keys that begin with `{tag}`. */
export function rangeOfTag(tag: string): IndexedRange {
  // A longer tag can have no data, and its bounds would invalidate the query that all subscriptions share.
  const start = encodeUtf8(`{${tag}`).subarray(0, KEY_BYTES_MAX - 1);
  return indexedRange({ from: Uint8Array.of(...start, CLOSING_BRACE), to: Uint8Array.of(...start, CLOSING_BRACE + 1) });
}

/** Returns the range of the stored keys whose tags begin with `prefix`. With partitions, that is `partition}{prefix`. */
export function rangeOfTagPrefix(prefix: string): IndexedRange {
  const start = encodeUtf8(`{${prefix}`).subarray(0, KEY_BYTES_MAX - 1);
  return indexedRange({ from: start, to: Uint8Array.of(...start, 0xff) });
}

function startsWith(bytes: Uint8Array, from: number, to: number, prefix: Uint8Array): boolean {
  if (to - from < prefix.length) return false;
  for (let i = 0; i < prefix.length; i++) if (bytes[from + i] !== prefix[i]) return false;
  return true;
}

/** Hashes a key up to its first closing brace. The result has 30 bits, so that V8 need not allocate it. */
function hashOfTag(bytes: Uint8Array, from: number, to: number): number {
  let hash = 0;
  for (let at = from; at < to && bytes[at] !== CLOSING_BRACE; at++) hash = Math.imul(hash ^ bytes[at], 0x01000193);
  return hash >> 2;
}

/**
 * Counts the results of `rangeOfTag` by their hashes, and those of `rangeOfTagPrefix`, of which a machine has few. A range
 * within a partition counts as the partition's tag.
 */
export class TagFilter {
  readonly #counts = new Map<number, number>();
  #prefixes: { range: IndexedRange; count: number }[] = [];

  /** `change` is 1 to add a range, and -1 to remove it. */
  count(range: IndexedRange, change: number): void {
    if (range.from.includes(CLOSING_BRACE)) this.#countTag(range, change);
    else this.#countPrefix(range, change);
  }

  #countPrefix(range: IndexedRange, change: number): void {
    const known = this.#prefixes.find((prefix) => prefix.range.low === range.low);
    if (known === undefined) this.#prefixes.push({ range, count: change });
    else known.count += change;
    if (known?.count === 0) this.#prefixes = this.#prefixes.filter((prefix) => prefix !== known);
  }

  #countTag({ from }: IndexedRange, change: number): void {
    const hash = hashOfTag(from, 0, from.length);
    const count = (this.#counts.get(hash) ?? 0) + change;
    if (count === 0) this.#counts.delete(hash);
    else this.#counts.set(hash, count);
  }

  /**
   * Decodes a page without values. It keeps all changes of the counted tags, and few others. Of the changes below a
   * prefix it keeps the last, which wakes every subscription that an earlier one would.
   */
  readonly decode: Decode<ChangesAnswer> = (bytes, offset, length) => {
    const end = offset + length;
    const prefixes = this.#prefixes;
    const lastBelow = prefixes.map(() => -1);
    const found: number[] = [];
    for (let at = offset + PAGE_HEADER_BYTES, next = at; at < end; at = next) {
      const keyEnd = at + CHANGE_KEY_AT + (wordAt(bytes, at) >>> 8);
      next = changeEnd(bytes, at);
      // The last change tells where the next page begins.
      if (next >= end || this.#counts.has(hashOfTag(bytes, at + CHANGE_KEY_AT, keyEnd))) found.push(at);
      for (let i = 0; i < prefixes.length; i++)
        if (startsWith(bytes, at + CHANGE_KEY_AT, keyEnd, prefixes[i].range.from)) lastBelow[i] = at;
    }
    const kept = [...new Set([...found, ...lastBelow])].filter((at) => at >= 0).sort((one, other) => one - other);
    return decodeSome(bytes, offset, length, kept);
  };
}

export function readTagChanges(
  calls: KvCalls,
  route: string,
  { after, skip }: FeedCursor,
  index: RangeIndex<unknown>,
  tags: TagFilter,
): Promise<ChangesAnswer> {
  const read = (ranges: readonly KeyRange[]): Promise<ChangesAnswer> =>
    calls.query(route, () => encodeKeyChanges(after, skip, ranges), tags.decode, pageOptions(calls));
  // The bounds may not fit a low `payloadBytesMax`.
  return read(coverOf(index, calls.isRemote)).catch((error: SynodError) =>
    error.code === 'ERR_SYNOD_PAYLOAD_TOO_LARGE' ? read([ALL_TAGS]) : Promise.reject(error),
  );
}
