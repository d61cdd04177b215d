/**
 * Lists the stored entries of a store-backed machine, without those that a pending write hides. It remembers each run
 * of hidden keys that it has crossed, so a command that alternates `list` and `delete` does not read that run again.
 */

import { readShortUtf8 } from '../../api/codecs/small-json.ts';
import { binaryText } from '../../base/binary-text.ts';
import { align } from '../../base/bits.ts';
import { encodeRange } from '../../wire/kv/encode.ts';
import { ENTRY_HEADER_BYTES, PAGE_HEADER_BYTES, RANGE_AFTER, RANGE_KEYS, RANGE_REVERSE } from '../../wire/kv/layout.ts';
import { KV_OK } from '../../wire/kv/single-key.ts';
import type { KvPort } from '../kv-port.ts';

export interface RangeRequest {
  /** `prefix` and `after` are whole kv keys. The name begins at the byte `nameAt`. */
  prefix: Uint8Array;
  after: Uint8Array | undefined;
  nameAt: number;
  reverse: boolean;
  /** If true, every value is visited as empty. */
  keysOnly?: boolean;
  /** A whole number, or Infinity. */
  limit: number;
}

/** Gets an entry whose value is `bytes[from, to)`, which is valid only during the call. */
export type VisitEntry = (name: string, bytes: Uint8Array, from: number, to: number) => void;

const PAGE_ENTRIES_MAX = 1 << 20;

/** An instance is valid only while the stored keys do not change and no hidden name becomes visible again. */
export class StoredRange {
  readonly #port: KvPort;
  readonly #isHidden: (name: string) => boolean;
  /** For each direction, maps a hidden key to a later one, up to which all stored keys are hidden. */
  #skips: Map<string, Uint8Array>[] | undefined;

  constructor(port: KvPort, isHidden: (name: string) => boolean) {
    this.#port = port;
    this.#isHidden = isHidden;
  }

  /**
   * Visits the first `limit` visible entries in order. There are none if the kv machine was never upgraded, because it
   * then rejects range queries.
   */
  list({ prefix, after, nameAt, reverse, keysOnly, limit }: RangeRequest, visit: VisitEntry): void {
    const { words, bytes } = this.#port.buffers.reply;
    const flags = keysOnly === true ? RANGE_KEYS : 0;
    let found = 0;
    const end = prefix.slice();
    end[end.length - 1] += 1;
    const isInside =
      after !== undefined && (reverse ? Buffer.compare(after, end) < 0 : Buffer.compare(after, prefix) >= 0);
    /** The hidden keys since the last visible one. */
    const run: Uint8Array[] = [];
    for (let last = isInside ? after : undefined, count = 0; found < limit;) {
      count = Math.min(Math.max(limit - found, run.length > 0 ? 2 * count : 0), PAGE_ENTRIES_MAX);
      this.#port.call(
        'query',
        reverse
          ? encodeRange(prefix, last ?? end, count, flags | RANGE_REVERSE)
          : encodeRange(last ?? prefix, end, count, last === undefined ? flags : flags | RANGE_AFTER),
      );
      if (words[0] !== KV_OK) break;
      for (let i = 0, at = PAGE_HEADER_BYTES; i < words[1] && found < limit; i++) {
        const keyAt = at + ENTRY_HEADER_BYTES;
        const keyEnd = keyAt + words[at >> 2];
        const valueAt = align(keyEnd, 4);
        const valueEnd = valueAt + words[(at >> 2) + 1];
        if (i === words[1] - 1 && words[4] !== 0) last = bytes.slice(keyAt, keyEnd);
        const name = readShortUtf8(bytes, keyAt + nameAt, keyEnd);
        if (this.#isHidden(name)) run.push(bytes.slice(keyAt, keyEnd));
        else {
          this.#endRun(run, reverse);
          found += 1;
          visit(name, bytes, valueAt, valueEnd);
        }
        at = align(valueEnd, 4);
      }
      if (words[4] === 0) break;
      if (run.length === 0) continue;
      last = this.#extendRun(run, reverse);
      // A list with a shorter prefix may have followed the run beyond this range.
      if (reverse ? Buffer.compare(last, prefix) <= 0 : Buffer.compare(last, end) >= 0) break;
    }
    this.#endRun(run, reverse);
  }

  /** Extends a run as far as it is known to be hidden, and returns its last key. */
  #extendRun(run: Uint8Array[], reverse: boolean): Uint8Array {
    for (;;) {
      const last = run[run.length - 1];
      const next = this.#skips?.[Number(reverse)].get(binaryText(last));
      if (next === undefined) return last;
      run.push(next);
    }
  }

  /** Lets every key of a run skip to its end, and empties `run`. */
  #endRun(run: Uint8Array[], reverse: boolean): void {
    if (run.length === 0) return;
    const last = this.#extendRun(run, reverse);
    run.pop();
    this.#skips ??= [new Map(), new Map()];
    for (const key of run) this.#skips[Number(reverse)].set(binaryText(key), last);
    run.length = 0;
  }
}
