/**
 * Finds a segment that is missing at the beginning or in the middle of a WAL, before the WAL is opened (rule T18).
 * Recovery decides, so a power cut or a recorded loss is never reported. It reads the whole WAL, and therefore runs only
 * if the file names and the newest writes suggest that a segment is missing.
 */
import { align } from '../../base/bits.ts';
import { softwareChecksum } from '../../base/crc32c.ts';
import { LOG_BLOCK_BYTES, LOG_SEGMENT_BYTES } from '../../base/limits.ts';
import type { LogPosition } from '../../base/types.ts';
import type { LogIdentity } from './headers.ts';
import { recoverWal } from './recovery.ts';
import type { SegmentReader } from './segment-reader.ts';
import { SegmentScan } from './segment-scan.ts';

/** Returns the name of the missing segment that recovery would report, if there is one. */
export function findMissingSegment(reader: SegmentReader, owner?: LogIdentity, closedAt = 0): string | undefined {
  const bases = reader.list();
  const scan = new SegmentScan(reader, softwareChecksum);
  const hasGap = bases.some((base, index) => base !== bases[0] + index * LOG_SEGMENT_BYTES);
  if (!hasGap && !mayLackBeginning(scan, bases)) return undefined;
  const identity = owner ?? bases.map((base) => scan.headerOf(base)).findLast(Boolean);
  if (identity === undefined) return undefined;
  const { damage } = recoverWal(reader, identity, softwareChecksum, () => {}, undefined, undefined, undefined, {
    closedAt,
  });
  return damage === undefined || bases.includes(damage.position - damage.offset) ? undefined : damage.segment;
}

/**
 * True if no write is left, or the newest writes record a start before the oldest segment. The start only grows, so one
 * write can refute it.
 */
function mayLackBeginning(scan: SegmentScan, bases: readonly LogPosition[]): boolean {
  if (bases[0] === 0) return false;
  for (const base of bases.toReversed()) {
    scan.load(base);
    let view = scan.submissionAt(LOG_BLOCK_BYTES);
    if (view === undefined) continue;
    for (; view !== undefined; view = scan.submissionAt(view.offset + align(view.size, LOG_BLOCK_BYTES)))
      if (view.start === undefined || view.start >= bases[0]) return false;
    return true;
  }
  return true;
}
