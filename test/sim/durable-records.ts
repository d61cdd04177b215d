/**
 * Decodes the records of one WAL submission from its bytes, for checkers that rely on the disks rather than on what
 * members report.
 */
import { align } from '../../src/base/bits.ts';
import type { LogPosition } from '../../src/base/types.ts';
import {
  ENTRY_ALIGNMENT,
  ENTRY_SIZE_WORD,
  SUBMISSION_HEADER_BYTES,
  SUBMISSION_RECORDS_WORD,
} from '../../src/storage/wal/format.ts';
import { emptyRecord, readRecordHeader } from '../../src/storage/wal/headers.ts';
import type { RecoveredRecord } from '../../src/storage/wal/wal.ts';

const record = emptyRecord();

/** Calls `visit` for each record. The record object is reused, so `visit` must not keep it. */
export function visitRecords(position: LogPosition, bytes: Uint8Array, visit: (record: RecoveredRecord) => void): void {
  const words = new Int32Array(bytes.buffer, bytes.byteOffset, bytes.length >> 2);
  let at = SUBMISSION_HEADER_BYTES;
  for (let left = words[SUBMISSION_RECORDS_WORD]; left > 0; left--) {
    readRecordHeader(words, at >> 2, position + at, record);
    visit(record);
    at += align(words[(at >> 2) + ENTRY_SIZE_WORD], ENTRY_ALIGNMENT);
  }
}
