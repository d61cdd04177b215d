/**
 * Moves stored times from an old shard's log time to that of the new shards, so that a key keeps its remaining time.
 *
 * The exact shift is known only in the pause, when rewriting many expiries would take long. So the members plan each
 * shift from one earlier reading of the clocks, and err on the late side. Whether the plan is used depends only on that
 * reading and on the final state, so all members arrive at the same records.
 */

import { fromWords } from '../../base/bits.ts';
import { parseRecipeKey } from '../../store/keyspace.ts';
import { reservedKind } from '../../store/reserved-kind.ts';
import { endsByTtl, endsWithLease, LOWEST_LEASE, leaseOf, NO_EXPIRY } from '../../wire/kv/expiry.ts';
import { ONCE_KEY, RESERVED_BYTES } from '../../wire/kv/layout.ts';
import { RESERVED_LEASE } from '../../wire/kv/reserved-kinds.ts';
import { expiryOf, keepsReply, keyOfRecord, RECORD_KEY } from './record-merge.ts';

/** Up to this many records with an expiry are all shifted exactly. */
export const EXACT_RECORDS_MAX = 10_000;
/** An idle shard logs its time once a second, so the clocks seem to drift by that much. */
const MARGIN_MS = 1000;
/** A planned shift is not used if it would delay an expiry by more than this. */
export const LATE_MS_MAX = 3000;
/** What expires this soon is shifted exactly. In particular, a key that has expired does not come back. */
const SOON_MS = 5000;
const US_PER_MS = 1000;

/** The log time of each old shard at about one moment. */
export type Clocks = readonly number[];

export const plannedShift = (clocks: Clocks, shard: number): number => Math.max(...clocks) - clocks[shard] + MARGIN_MS;

/** Leases and rate limiters are always shifted exactly. Returns which of them a record is, if any. */
export function exactKind(words: Int32Array, at: number): 'lease' | 'rate' | undefined {
  if ((words[at + RECORD_KEY] & 0xff) !== ONCE_KEY[0] || keepsReply(words, at)) return undefined;
  const key = keyOfRecord(words, at);
  if (reservedKind(key) === RESERVED_LEASE) return 'lease';
  return parseRecipeKey(key)?.recipe === 'rate' ? 'rate' : undefined;
}

export class TimeShift {
  readonly #fromMs: number;
  readonly #exactMs: number;
  readonly #plannedMs: number;
  /** The leases that have expired but are still stored, because not all of their keys have been deleted yet. */
  readonly #expiredLeases = new Set<number>();

  /** Unless `isFinal`, the shard's log time is not its last one, and so says nothing against the plan. */
  constructor(fromMs: number, toMs: number, plannedMs = toMs - fromMs, isFinal = true) {
    this.#fromMs = fromMs;
    this.#exactMs = toMs - fromMs;
    const lateMs = plannedMs - this.#exactMs;
    this.#plannedMs = !isFinal || (lateMs >= 0 && lateMs <= LATE_MS_MAX) ? plannedMs : this.#exactMs;
  }

  noteLease(words: Int32Array, at: number): void {
    const expiry = expiryOf(words, at);
    const id = at + RECORD_KEY + RESERVED_BYTES / 4;
    if (endsByTtl(expiry) && expiry <= this.#fromMs) this.#expiredLeases.add(fromWords(words[id], words[id + 1]));
  }

  /** Returns the indexes of the expiries for which an earlier shift had another result. It skips most of them quickly. */
  differences(earlier: TimeShift, expiries: Float64Array): number[] {
    const highest = this.#plannedMs === earlier.#plannedMs ? this.#fromMs + SOON_MS : Number.POSITIVE_INFINITY;
    const lowest = this.#expiredLeases.size + earlier.#expiredLeases.size === 0 ? NO_EXPIRY : LOWEST_LEASE;
    const indexes: number[] = [];
    for (let i = 0; i < expiries.length; i++) {
      const expiry = expiries[i];
      if (expiry <= highest && expiry >= lowest && this.expiry(expiry, false) !== earlier.expiry(expiry, false))
        indexes.push(i);
    }
    return indexes;
  }

  /** Returns what a stored expiry becomes. */
  expiry(expiry: number, isExact: boolean): number {
    if (endsByTtl(expiry))
      return expiry + (isExact || expiry <= this.#fromMs + SOON_MS ? this.#exactMs : this.#plannedMs);
    // The key of an expired lease expires at once. Otherwise the lease's record from another shard could revive it.
    return endsWithLease(expiry) && this.#expiredLeases.has(leaseOf(expiry)) ? this.#fromMs + this.#exactMs : expiry;
  }

  /** Returns a shifted copy of a rate limiter's record, whose value is a log time in decimal microseconds. */
  rate(words: Int32Array, at: number): Int32Array {
    const value = RECORD_KEY + ((words[at] + 3) >> 2);
    const before = Buffer.from(words.buffer, words.byteOffset + 4 * (at + value), words[at + 1]).toString('latin1');
    const after = this.#exactMs === 0 ? before : String(Number(before) + this.#exactMs * US_PER_MS);
    const record = new Int32Array(value + ((after.length + 3) >> 2));
    record.set(words.subarray(at, at + value));
    record[1] = Buffer.from(record.buffer).write(after, 4 * value, 'latin1');
    return record;
  }
}
