/** Lists the values that callers of the store could read at the moment of a backup. */
import { isStoreBacked, type MachineIdentity } from '../api/machine-identity.ts';
import { fromWords } from '../base/bits.ts';
import { RECORD_KEY } from '../resharding/build/record-merge.ts';
import { calendar, endDateOf, endsWithLease, leaseOf, NO_EXPIRY } from '../wire/kv/expiry.ts';
import { RESERVED_BYTES } from '../wire/kv/layout.ts';
import { hasPrefix } from '../wire/kv/partition-format.ts';
import { isRecordKey, reservedKey } from '../wire/kv/reserved-keys.ts';
import { RESERVED_LEASE } from '../wire/kv/reserved-kinds.ts';
import { AT_DATE, ENTRY_VALUE } from '../wire/kv/restore-format.ts';
import { PackedEntries } from './packed-entries.ts';
import type { BackupReader } from './reader.ts';
import { type BackupRecord, type BackupShard, readShards } from './records.ts';

/** The prefix of the keys of the engine and of recipes. */
const RESERVED = reservedKey(0, 0).subarray(0, -1);
const LEASES = reservedKey(RESERVED_LEASE, 0);

type StoredValue = Pick<BackupRecord, 'key' | 'value'>;

export interface ExportedValue extends StoredValue {
  /** The machine that the value's shard runs, if it has one. */
  machine: MachineIdentity | undefined;
}

/** What a backup holds beside the values of its store. */
export interface Unexported {
  /** The number of keys of recipes and Redis databases. */
  recipeKeys: number;
  hasMachineState: boolean;
}

/** Yields the values whose keys begin with `prefix`, shard by shard, and adds the other data to `rest`. */
export function* exportValues(reader: BackupReader, prefix: Uint8Array, rest: Unexported): Generator<ExportedValue> {
  for (const shard of readShards(reader)) {
    const hasOwnState = shard.machine === undefined ? shard.store === undefined : !isStoreBacked(shard.machine);
    rest.hasMachineState ||= hasOwnState;
    for (const { key, value } of valuesOf(shard, prefix, rest)) yield { key, value, machine: shard.machine };
  }
}

export function* valuesOf(shard: BackupShard, prefix: Uint8Array, rest: Unexported): Generator<StoredValue> {
  const { logTimeMs, store, records } = shard;
  const offsetMs = store?.calendarOffset ?? 0;
  const isLive = (expiry: number): boolean =>
    expiry === NO_EXPIRY || endDateOf(expiry, offsetMs) > logTimeMs + offsetMs;
  // The records of leases sort after the values that end with them.
  const leased: (StoredValue & { lease: number })[] = [];
  const packed = new PackedEntries();
  const leases = new Set<number>();
  for (const { key, value, expiry, words } of records) {
    if (hasPrefix(key, RESERVED)) {
      for (const entry of packed.read({ key, value })) {
        const isValue = (entry.kind & ~AT_DATE) === ENTRY_VALUE && hasPrefix(entry.key, prefix);
        if (isValue && (entry.timeMs === 0 || isLive(calendar(entry.timeMs)))) yield entry;
      }
      const id = RECORD_KEY + RESERVED_BYTES / 4;
      if (hasPrefix(key, LEASES) && isLive(expiry)) leases.add(fromWords(words[id], words[id + 1]));
      else if (!isRecordKey(words, RECORD_KEY, key.length)) rest.recipeKeys += 1;
    } else if (!hasPrefix(key, prefix)) continue;
    else if (endsWithLease(expiry)) leased.push({ key: key.slice(), value: value.slice(), lease: leaseOf(expiry) });
    else if (isLive(expiry)) yield { key, value };
  }
  yield* leased.filter(({ lease }) => leases.has(lease));
}
