/** Reads and verifies the value of a record in the log of a stopped node. */

import type { Checksum } from '../base/crc32c.ts';
import { SynodError } from '../base/errors.ts';
import { LOG_SEGMENT_BYTES, VALUE_BYTES_MAX } from '../base/limits.ts';
import type { LogPosition } from '../base/types.ts';
import { commandBytes } from '../paxos/message.ts';
import {
  ENTRY_HEADER_BYTES,
  ENTRY_SIZE_WORD,
  ENTRY_VALUE_CRC_WORD,
  ENTRY_VALUE_LENGTH_WORD,
} from '../storage/wal/format.ts';
import { isRecordHeaderValid } from '../storage/wal/headers.ts';
import type { SegmentReader } from '../storage/wal/segment-reader.ts';

export class ValueReader {
  readonly bytes = new Uint8Array(new SharedArrayBuffer(ENTRY_HEADER_BYTES + VALUE_BYTES_MAX));
  readonly words = new Int32Array(this.bytes.buffer);
  /** The offset of the loaded value in `bytes`. */
  readonly offset = ENTRY_HEADER_BYTES;
  readonly #checksum: Checksum;

  constructor(checksum: Checksum) {
    this.#checksum = checksum;
    checksum.attach(this.bytes);
  }

  /**
   * Loads the Paxos value of the WAL record at `position` into `bytes`, and returns the size in bytes of the commands
   * in that value. Throws ERR_SYNOD_LOG_DAMAGED if a checksum is wrong.
   */
  load(log: SegmentReader, position: LogPosition): number {
    const offset = position % LOG_SEGMENT_BYTES;
    log.read(position - offset, offset, this.bytes, 0, ENTRY_HEADER_BYTES);
    if (!isRecordHeaderValid(this.words, 0, position)) throw damaged(log.nameOf(position - offset), offset);
    const length = this.words[ENTRY_SIZE_WORD] - ENTRY_HEADER_BYTES;
    if (length > 0) log.read(position - offset, offset + ENTRY_HEADER_BYTES, this.bytes, ENTRY_HEADER_BYTES, length);
    const isWhole =
      length === 0 ||
      this.#checksum.crc32c(this.bytes, ENTRY_HEADER_BYTES, length, 0) === this.words[ENTRY_VALUE_CRC_WORD];
    if (!isWhole) throw damaged(log.nameOf(position - offset), offset);
    return commandBytes(this.words[ENTRY_VALUE_LENGTH_WORD]);
  }
}

function damaged(file: string, offset: number): SynodError {
  return new SynodError(
    'ERR_SYNOD_LOG_DAMAGED',
    `${file} is damaged at offset ${offset}: use the directory of another node.`,
  );
}
