/**
 * Completes the entry in `draft` with its stored key, and puts it into a tree, beside it, or into a bulk load.
 * @hot
 */
import { SHORT_ENTRY_BYTES } from '../../wire/kv/index-format.ts';
import type { KeyBuffer } from '../kv-port.ts';
import type { BulkLoad } from './bulk-load.ts';
import type { IndexEntries } from './index-entries.ts';
import { draft, draftView, makeRecord, NEVER_DUE, packRecord, setDueTime, toDueTime } from './record.ts';

const record = makeRecord();

/** The parts and their final 0 are `draft[0, partsEnd)`. If `partsEnd` is 0, the stored key has no entry. */
export function placeEntry(
  tree: IndexEntries,
  stored: KeyBuffer,
  partsEnd: number,
  expiryMs: number,
  bulk: BulkLoad | undefined,
  isScanned: boolean,
): void {
  const { words, length } = stored;
  const due = expiryMs === Number.POSITIVE_INFINITY ? NEVER_DUE : toDueTime(expiryMs);
  const isLong = partsEnd > 0 && partsEnd + length > SHORT_ENTRY_BYTES;
  const long = isLong ? { bytes: longEntryOf(stored, partsEnd), keyAt: partsEnd, due } : undefined; // reason: few entries are long
  const keyAt = isLong ? 0 : partsEnd;
  for (let i = 0; i < length; i += 4) draftView.setInt32(keyAt + i, words[i >> 2], true);
  packRecord(record, keyAt, keyAt + length);
  if (due !== NEVER_DUE) setDueTime(record, 0, due);
  if (isLong || tree.long !== undefined) tree.setLong(stored.bytes.subarray(0, length), long); // reason: few indexes have long entries
  // A scanned value without an entry outdates nothing.
  if (isScanned && (keyAt === 0 || bulk?.add(record) === true)) return;
  bulk?.mark(record);
  if (keyAt === 0) tree.delete(record);
  else tree.set(record);
}

function longEntryOf({ bytes, length }: KeyBuffer, keyAt: number): Uint8Array {
  draft.set(bytes, keyAt);
  return draft.slice(0, keyAt + length); // reason: few entries are long
}
