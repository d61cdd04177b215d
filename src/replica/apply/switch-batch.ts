/** Writes the batch that holds one switch record (machine-version.ts). */
import { align } from '../../base/bits.ts';
import {
  BATCH_HEADER_BYTES,
  RECORD_ALIGNMENT,
  RECORD_HEADER_BYTES,
  RECORD_TYPE_SHIFT,
  TYPE_SWITCH,
} from '../../rings/layout.ts';

export const batchBytesOf = (text: Uint8Array): number =>
  BATCH_HEADER_BYTES + align(RECORD_HEADER_BYTES + text.length, RECORD_ALIGNMENT);

/** Writes the batch at `at`, without its header. */
export function writeSwitchBatch(bytes: Uint8Array, words: Int32Array, at: number, text: Uint8Array): void {
  bytes.fill(0, at, at + batchBytesOf(text));
  const record = at + BATCH_HEADER_BYTES;
  words.set([RECORD_HEADER_BYTES + text.length, TYPE_SWITCH << RECORD_TYPE_SHIFT], record >> 2);
  bytes.set(text, record + RECORD_HEADER_BYTES);
}
