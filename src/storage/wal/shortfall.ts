/** Compares the names and sizes of a WAL's segments with a position that they are known to have reached (rule T18). */
import { LOG_SEGMENT_BYTES } from '../../base/limits.ts';
import type { LogPosition } from '../../base/types.ts';
import type { SegmentReader } from './segment-reader.ts';

export interface Shortfall {
  /** The first missing byte of the segment that should reach the position. */
  position: LogPosition;
  reason: string;
}

export const MISSING = 'the file is missing, or has lost its contents';
export const SHORTENED = 'the file was shortened';

/** Returns the start of the segment that holds the last byte before `end`. */
export function baseBefore(end: LogPosition): LogPosition {
  return (Math.ceil(end / LOG_SEGMENT_BYTES) - 1) * LOG_SEGMENT_BYTES;
}

/** `newest` is the start of the newest segment that counts, if there is one. An `end` of 0 requires nothing. */
export function findShortfall(
  reader: SegmentReader,
  newest: LogPosition | undefined,
  end: LogPosition,
): Shortfall | undefined {
  const base = baseBefore(end);
  if (end === 0 || (newest !== undefined && newest > base)) return undefined;
  if (newest !== base) return { position: base, reason: MISSING };
  const position = base + reader.sizeOf(base);
  return position < end ? { position, reason: SHORTENED } : undefined;
}
