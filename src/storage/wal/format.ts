/**
 * The on-disk format of the write-ahead log (WAL). `native/generate-layout.ts` turns the constants into a C++ header.
 *
 * A WAL is a sequence of segment files of LOG_SEGMENT_BYTES. A *position* is a byte offset in the whole WAL, and only
 * grows: segment n (counted from 0) holds positions [n * LOG_SEGMENT_BYTES, (n + 1) * LOG_SEGMENT_BYTES). A
 * *submission* is one device write with a batch of records. It starts on a new disk block and is never rewritten (rule
 * S11). An *incarnation* is one run of the WAL writer.
 *
 *   segment   | segment header, one block | submission | submission | … | zeros |
 *   submission| header 64 B | record | record | … | zeros to the end of the block |
 *   record    | header 64 B | value … | zeros to a multiple of 64 |
 *
 * Segment header (the first block of each segment, durable before any record of the segment is written):
 *
 *   0   MAGIC            4   VERSION
 *   8   CLUSTER_LOW      12  CLUSTER_HIGH       cluster id, 53 bits
 *   16  NODE             20  LOG                node id, number of this WAL in the data directory
 *   24  GENERATION_LOW   28  GENERATION_HIGH    increases with every segment header that is written in this WAL
 *   32  INCARNATION_LOW  36  INCARNATION_HIGH   increases each time the WAL is opened
 *   40  BASE_LOW         44  BASE_HIGH          position of this segment's first byte
 *   48  CUT_LOW          52  CUT_HIGH           where recovery found the end of the WAL; data that older incarnations
 *                                               wrote at or after CUT is invalid (rule S11)
 *   56  FORGOTTEN                               1 if durable records of earlier incarnations were lost (rule S12)
 *   60  CRC                                     crc32c of bytes 0–59
 *
 * Submission header:
 *
 *   0   MAGIC            4   SIZE               bytes of the submission without the block padding, header included
 *   8   SERIAL_LOW       12  SERIAL_HIGH        serial number of the submission in this incarnation, from 1
 *   16  INCARNATION_LOW  20  INCARNATION_HIGH
 *   24  POSITION_LOW     28  POSITION_HIGH      position of this header, so that a misplaced block is rejected
 *   32  FLOOR_LOW        36  FLOOR_HIGH         all positions below this one were durable when the write was submitted
 *   40  RECORDS          44  START              1 + the number of the oldest segment that the WAL must still have
 *                                               (rule T18); 0 if unknown
 *   48  reserved         52  reserved
 *   56  reserved         60  CRC                crc32c of bytes 0–59
 *
 * Record header:
 *
 *   0   SIZE             header + value, without padding
 *   4   KIND             KIND_* in the low byte
 *   8   GROUP            12  EPOCH
 *   16  BALLOT_LOW       20  BALLOT_HIGH
 *   24  SLOT_LOW         28  SLOT_HIGH
 *   32  SEQUENCE_LOW     36  SEQUENCE_HIGH      the sequence number of the group's request to persist this record
 *   40  COMMIT_LOW       44  COMMIT_HIGH        commit watermark when the record was written (rule S6)
 *   48  VALUE_LENGTH                            length of the value; STOP_SIGN is added if the value is a stop-sign
 *   52  VALUE_CRC                               crc32c of the value, equal on every replica
 *   56  INCARNATION_LOW  60  CRC                crc32c of bytes 0–59 followed by the record's position (see recordCrc)
 */
export const LOG_FORMAT_VERSION = 1;

export const SEGMENT_MAGIC = 0x5a7c5e60;
export const SEGMENT_MAGIC_WORD = 0;
export const SEGMENT_VERSION_WORD = 1;
export const SEGMENT_CLUSTER_WORD = 2;
export const SEGMENT_NODE_WORD = 4;
export const SEGMENT_LOG_WORD = 5;
export const SEGMENT_GENERATION_WORD = 6;
export const SEGMENT_INCARNATION_WORD = 8;
export const SEGMENT_BASE_WORD = 10;
export const SEGMENT_CUT_WORD = 12;
export const SEGMENT_LOST_STATE_WORD = 14;
export const SEGMENT_CRC_WORD = 15;
export const SEGMENT_HEADER_BYTES = 64;

export const SUBMISSION_MAGIC = 0x5a7c5b01;
export const SUBMISSION_MAGIC_WORD = 0;
export const SUBMISSION_SIZE_WORD = 1;
export const SUBMISSION_SERIAL_WORD = 2;
export const SUBMISSION_INCARNATION_WORD = 4;
export const SUBMISSION_POSITION_WORD = 6;
export const SUBMISSION_FLOOR_WORD = 8;
export const SUBMISSION_RECORDS_WORD = 10;
export const SUBMISSION_START_WORD = 11;
export const SUBMISSION_CRC_WORD = 15;
export const SUBMISSION_HEADER_BYTES = 64;

export const ENTRY_SIZE_WORD = 0;
export const ENTRY_KIND_WORD = 1;
export const ENTRY_GROUP_WORD = 2;
export const ENTRY_EPOCH_WORD = 3;
export const ENTRY_BALLOT_WORD = 4;
export const ENTRY_SLOT_WORD = 6;
export const ENTRY_SEQUENCE_WORD = 8;
export const ENTRY_COMMIT_WORD = 10;
export const ENTRY_VALUE_LENGTH_WORD = 12;
export const ENTRY_VALUE_CRC_WORD = 13;
export const ENTRY_INCARNATION_WORD = 14;
export const ENTRY_CRC_WORD = 15;
export const ENTRY_HEADER_BYTES = 64;
export const ENTRY_ALIGNMENT = 64;

/** A record of a vote (an accepted proposal). The accepted value follows the header. */
export const KIND_VOTE = 1;
/** A record of a vote that omits the value, because an earlier record for the same slot holds the identical value. */
export const KIND_VOTE_AGAIN = 2;
/** A record of a Paxos promise for the ballot in the header's BALLOT field. */
export const KIND_PROMISE = 3;
/** A chosen value that was fetched from a peer. It never counts as a vote (rule S5). */
export const KIND_LEARNED = 4;
/**
 * A record without a value that is written when the WAL becomes idle. It carries watermarks and the durable floor, the
 * position below which the WAL was already durable.
 */
export const KIND_FLOOR = 5;
/**
 * A record that checkpoints a group's hard state. The ballot in its BALLOT field is promised, and a published snapshot
 * covers all slots below its SLOT field (rules S14, S16).
 */
export const KIND_MARK = 6;
/**
 * The record kind that is written instead of KIND_MARK (a checkpoint of a group's hard state) after the first
 * membership change. Versions of Synod that lack membership changes do not know this kind, and so reject the WAL.
 */
export const KIND_EPOCH_MARK = 7;
