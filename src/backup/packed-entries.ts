/**
 * Reads what a backup holds of the partitions whose restore had switched, but was not unpacked yet (machine/kv/
 * restored-partitions). Those entries belong to its state as much as the records that were in place.
 */

import { binaryText } from '../base/binary-text.ts';
import { RESERVED_BYTES } from '../wire/kv/layout.ts';
import { tagOfPartitionKey } from '../wire/kv/partition-format.ts';
import { RESERVED_PIECE, RESERVED_RESTORE } from '../wire/kv/reserved-kinds.ts';
import {
  ENTRY_JOB,
  ENTRY_TIMER,
  ENTRY_VALUE,
  type Entry,
  PHASE_UNPACKING,
  PieceJoiner,
  readEntries,
  readState,
} from '../wire/kv/restore-format.ts';

const NONE: readonly Entry[] = [];
const RELATIVE_KINDS: readonly number[] = [ENTRY_VALUE, ENTRY_TIMER, ENTRY_JOB];

export class PackedEntries {
  /** The `aheadMs` of each such partition, by its tag. */
  readonly #aheadMs = new Map<string, number>();
  readonly #joiner = new PieceJoiner();

  /** Takes the records of one shard in their order, and returns the entries in each. Most have none. */
  read({ key, value }: { key: Uint8Array; value: Uint8Array }): readonly Entry[] {
    const kind = key[RESERVED_BYTES - 1];
    const tag = kind === RESERVED_RESTORE || kind === RESERVED_PIECE ? tagOfPartitionKey(key) : undefined;
    if (tag === undefined) return NONE;
    if (kind === RESERVED_RESTORE) {
      const { phase, aheadMs } = readState(value);
      if (phase === PHASE_UNPACKING) this.#aheadMs.set(binaryText(tag), aheadMs);
      return NONE;
    }
    const aheadMs = this.#aheadMs.get(binaryText(tag));
    const bytes = aheadMs === undefined ? undefined : this.#joiner.add(value);
    if (aheadMs === undefined || bytes === undefined) return NONE;
    return Array.from(readEntries(bytes), (entry) => {
      const isRelative = RELATIVE_KINDS.includes(entry.kind) && entry.timeMs !== 0;
      return isRelative ? { ...entry, timeMs: Math.max(1, entry.timeMs - aheadMs) } : entry;
    });
  }
}
