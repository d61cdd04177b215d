/**
 * Writes and validates the headers of WAL records, submissions (batches of records) and segments. Their layouts are in
 * format.ts.
 *
 *   WalWriter ── write*Header ──▶ in-memory tail ──▶ disk ──▶ recovery, locate ── is*Valid, read*
 *
 * The `index` parameters count 32-bit words in an Int32Array. That array starts at a segment or disk block boundary, so
 * a record's WAL position and its byte offset in the array are equal modulo 64.
 * @hot
 */

import { assert, CONTRACTS, requires } from '../../base/assert.ts';
import { fromWords, highWord, lowWord } from '../../base/bits.ts';
import { crc32cPair, crc32cWords } from '../../base/crc32c.ts';
import { LOG_BLOCK_BYTES, LOG_SEGMENT_BYTES, SUBMISSION_BYTES_MAX, VALUE_BYTES_MAX } from '../../base/limits.ts';
import {
  bytesOfValue,
  M_BALLOT,
  M_COMMIT,
  M_EPOCH,
  M_KIND,
  M_SEQUENCE,
  M_SLOT,
  M_VALUE_CRC,
  M_VALUE_LENGTH,
} from '../../paxos/message.ts';
import * as layout from './format.ts';
import { HEADER_GROUP, type RecoveredRecord } from './wal.ts';

/** Identifies the owner of a WAL. It is stored in every segment header. */
export interface LogIdentity {
  clusterId: number;
  nodeId: number;
  logNumber: number;
}

export interface SegmentHeader {
  version: number;
  clusterId: number;
  nodeId: number;
  logNumber: number;
  generation: number;
  incarnation: number;
  base: number;
  cut: number;
  /**
   * True if the replica had lost durable records when it last opened the WAL before writing this segment (rule S12).
   */
  hasLostState: boolean;
}

/** True if records of this kind have a value after the header. */
export function kindHasValue(kind: number): boolean {
  return kind === layout.KIND_VOTE || kind === layout.KIND_LEARNED;
}

/** Returns the checksum of the record header at `index`. It covers the position, so a misplaced record is invalid. */
export function recordCrc(words: Int32Array, index: number, positionLow: number, positionHigh: number): number {
  return crc32cPair(positionLow, positionHigh, crc32cWords(words, index, layout.ENTRY_CRC_WORD, 0));
}

/**
 * Writes a record header into `words` at `index`. If the record has a value, the value must already be in the bytes
 * after the header.
 */
export function writeRecordHeader(
  words: Int32Array,
  index: number,
  header: Float64Array,
  size: number,
  incarnationLow: number,
  positionLow: number,
  positionHigh: number,
): void {
  assert(size >= layout.ENTRY_HEADER_BYTES, 'a record must be at least as long as its header');
  if (CONTRACTS) requires((positionLow & (layout.ENTRY_ALIGNMENT - 1)) === 0, 'a record must be aligned to 64 bytes');
  words[index + layout.ENTRY_SIZE_WORD] = size;
  words[index + layout.ENTRY_KIND_WORD] = header[M_KIND];
  words[index + layout.ENTRY_GROUP_WORD] = header[HEADER_GROUP];
  words[index + layout.ENTRY_EPOCH_WORD] = header[M_EPOCH];
  writePair(words, index + layout.ENTRY_BALLOT_WORD, header[M_BALLOT]);
  writePair(words, index + layout.ENTRY_SLOT_WORD, header[M_SLOT]);
  writePair(words, index + layout.ENTRY_SEQUENCE_WORD, header[M_SEQUENCE]);
  writePair(words, index + layout.ENTRY_COMMIT_WORD, header[M_COMMIT]);
  words[index + layout.ENTRY_VALUE_LENGTH_WORD] = header[M_VALUE_LENGTH];
  words[index + layout.ENTRY_VALUE_CRC_WORD] = header[M_VALUE_CRC];
  words[index + layout.ENTRY_INCARNATION_WORD] = incarnationLow;
  words[index + layout.ENTRY_CRC_WORD] = recordCrc(words, index, positionLow, positionHigh);
}

/**
 * Returns true if `words` holds, at `index`, a valid header for a record at the WAL position `position`. The record's
 * value is not checked.
 */
export function isRecordHeaderValid(words: Int32Array, index: number, position: number): boolean {
  const size = words[index + layout.ENTRY_SIZE_WORD];
  if (size < layout.ENTRY_HEADER_BYTES || size > layout.ENTRY_HEADER_BYTES + VALUE_BYTES_MAX) return false;
  const crc = recordCrc(words, index, lowWord(position), highWord(position));
  if (words[index + layout.ENTRY_CRC_WORD] !== crc) return false;
  const hasValue = kindHasValue(words[index + layout.ENTRY_KIND_WORD] & 255);
  const length = hasValue ? words[index + layout.ENTRY_VALUE_LENGTH_WORD] : 0;
  return size === layout.ENTRY_HEADER_BYTES + bytesOfValue(length);
}

/** Copies the fields of the record header at `index` into `record`. */
export function readRecordHeader(words: Int32Array, index: number, position: number, record: RecoveredRecord): void {
  record.kind = words[index + layout.ENTRY_KIND_WORD] & 255;
  record.group = words[index + layout.ENTRY_GROUP_WORD];
  record.epoch = words[index + layout.ENTRY_EPOCH_WORD];
  record.ballot = readPair(words, index + layout.ENTRY_BALLOT_WORD);
  record.slot = readPair(words, index + layout.ENTRY_SLOT_WORD);
  record.sequence = readPair(words, index + layout.ENTRY_SEQUENCE_WORD);
  record.commitWatermark = readPair(words, index + layout.ENTRY_COMMIT_WORD);
  record.valueLength = words[index + layout.ENTRY_VALUE_LENGTH_WORD];
  record.valueCrc = words[index + layout.ENTRY_VALUE_CRC_WORD];
  record.position = position;
}

/** Creates a record for `readRecordHeader` to fill. */
export function emptyRecord(): RecoveredRecord {
  return {
    kind: 0,
    group: 0,
    epoch: 0,
    ballot: 0,
    slot: 0,
    sequence: 0,
    commitWatermark: 0,
    valueLength: 0,
    valueCrc: 0,
    position: 0,
  };
}

/**
 * Indices into the Float64Array that holds the header fields of a submission (one write to the WAL device). An array
 * avoids boxing the numbers.
 */
export const PLACE_SERIAL = 0;
export const PLACE_INCARNATION = 1;
export const PLACE_POSITION = 2;
export const PLACE_FLOOR = 3;
/** The value of the header's START field. */
export const PLACE_START = 4;
export const PLACE_FIELDS = 5;

/**
 * Writes the header of a submission (one device write with a batch of records) into `words` at `index`. `place`
 * supplies further header fields, indexed by the PLACE_* constants.
 */
export function writeSubmissionHeader(
  words: Int32Array,
  index: number,
  size: number,
  records: number,
  place: Float64Array,
): void {
  assert(
    size > layout.SUBMISSION_HEADER_BYTES && size <= SUBMISSION_BYTES_MAX,
    'a submission must hold between one record and the maximum number',
  );
  assert(place[PLACE_FLOOR] <= place[PLACE_POSITION], 'the durable floor must not be after the submission');
  words[index + layout.SUBMISSION_MAGIC_WORD] = layout.SUBMISSION_MAGIC;
  words[index + layout.SUBMISSION_SIZE_WORD] = size;
  writePair(words, index + layout.SUBMISSION_SERIAL_WORD, place[PLACE_SERIAL]);
  writePair(words, index + layout.SUBMISSION_INCARNATION_WORD, place[PLACE_INCARNATION]);
  writePair(words, index + layout.SUBMISSION_POSITION_WORD, place[PLACE_POSITION]);
  writePair(words, index + layout.SUBMISSION_FLOOR_WORD, place[PLACE_FLOOR]);
  words[index + layout.SUBMISSION_RECORDS_WORD] = records;
  words[index + layout.SUBMISSION_START_WORD] = place[PLACE_START];
  for (let word = layout.SUBMISSION_START_WORD + 1; word < layout.SUBMISSION_CRC_WORD; word++) words[index + word] = 0;
  words[index + layout.SUBMISSION_CRC_WORD] = crc32cWords(words, index, layout.SUBMISSION_CRC_WORD, 0);
}

/**
 * Returns true if `words` holds, at `index`, a valid header for a submission (batch of records) at the WAL position
 * `position`. The records themselves are not checked.
 */
export function isSubmissionHeaderValid(words: Int32Array, index: number, position: number): boolean {
  if (words[index + layout.SUBMISSION_MAGIC_WORD] !== layout.SUBMISSION_MAGIC) return false;
  const crc = crc32cWords(words, index, layout.SUBMISSION_CRC_WORD, 0);
  if (words[index + layout.SUBMISSION_CRC_WORD] !== crc) return false;
  const size = words[index + layout.SUBMISSION_SIZE_WORD];
  if (size <= layout.SUBMISSION_HEADER_BYTES || size > SUBMISSION_BYTES_MAX) return false;
  if ((position % LOG_SEGMENT_BYTES) + size > LOG_SEGMENT_BYTES) return false;
  return readPair(words, index + layout.SUBMISSION_POSITION_WORD) === position;
}

/** Writes the segment header into `block`, the segment's first block. */
export function writeSegmentHeader(
  block: Int32Array,
  identity: LogIdentity,
  generation: number,
  incarnation: number,
  base: number,
  cut: number,
  hasLostState: boolean,
): void {
  assert(block.length * 4 === LOG_BLOCK_BYTES, 'a segment header must fit in one block');
  assert(base % LOG_SEGMENT_BYTES === 0, 'a segment must start at a multiple of the segment size');
  assert(cut <= base, 'the cut must precede the segments of its incarnation');
  block.fill(0);
  block[layout.SEGMENT_MAGIC_WORD] = layout.SEGMENT_MAGIC;
  block[layout.SEGMENT_VERSION_WORD] = layout.LOG_FORMAT_VERSION;
  writePair(block, layout.SEGMENT_CLUSTER_WORD, identity.clusterId);
  block[layout.SEGMENT_NODE_WORD] = identity.nodeId;
  block[layout.SEGMENT_LOG_WORD] = identity.logNumber;
  writePair(block, layout.SEGMENT_GENERATION_WORD, generation);
  writePair(block, layout.SEGMENT_INCARNATION_WORD, incarnation);
  writePair(block, layout.SEGMENT_BASE_WORD, base);
  writePair(block, layout.SEGMENT_CUT_WORD, cut);
  block[layout.SEGMENT_LOST_STATE_WORD] = hasLostState ? 1 : 0;
  block[layout.SEGMENT_CRC_WORD] = crc32cWords(block, 0, layout.SEGMENT_CRC_WORD, 0);
}

/** Reads the header from the first words of a segment. Returns undefined if there is no valid header. */
export function readSegmentHeader(words: Int32Array): SegmentHeader | undefined {
  if (words[layout.SEGMENT_MAGIC_WORD] !== layout.SEGMENT_MAGIC) return undefined;
  if (words[layout.SEGMENT_CRC_WORD] !== crc32cWords(words, 0, layout.SEGMENT_CRC_WORD, 0)) return undefined;
  return {
    version: words[layout.SEGMENT_VERSION_WORD],
    clusterId: readPair(words, layout.SEGMENT_CLUSTER_WORD),
    nodeId: words[layout.SEGMENT_NODE_WORD],
    logNumber: words[layout.SEGMENT_LOG_WORD],
    generation: readPair(words, layout.SEGMENT_GENERATION_WORD),
    incarnation: readPair(words, layout.SEGMENT_INCARNATION_WORD),
    base: readPair(words, layout.SEGMENT_BASE_WORD),
    cut: readPair(words, layout.SEGMENT_CUT_WORD),
    hasLostState: words[layout.SEGMENT_LOST_STATE_WORD] === 1,
  };
}

/**
 * True if the segment at `base` continues a history whose newest segment so far has `lastGeneration`. A segment that
 * follows one of a later generation belongs to an abandoned history.
 */
export function isLiveSegment(
  header: SegmentHeader | undefined,
  base: number,
  lastGeneration: number,
): header is SegmentHeader {
  return header !== undefined && header.base === base && header.generation > lastGeneration;
}

/** Stores a number below 2^53 as two 32-bit words, the low word first. */
export function writePair(words: Int32Array, index: number, value: number): void {
  words[index] = lowWord(value);
  words[index + 1] = highWord(value);
}

export function readPair(words: Int32Array, index: number): number {
  return fromWords(words[index], words[index + 1]);
}
