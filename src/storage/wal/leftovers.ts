/**
 * Finds the segments that a WAL has given up, but whose files exist (rule T18). A copy over an earlier copy leaves them,
 * and so does a crash during a truncation.
 *
 *   0  1 (outdated)     │ 5  6  7        the newest write records the start 5
 *   leftovers           │ the WAL
 *
 * A start is recorded no earlier than the hard state that replaces the older segments, and that hard state is after the
 * start. A gap after the start is therefore still found. In a log without a recorded start, every segment counts.
 *
 * A node that rejoins with an empty directory begins its WAL at position 0 again. In a copy, the lower segments can then
 * be the newer ones. They show it by knowing more chosen slots, and are not ignored.
 */
import { align } from '../../base/bits.ts';
import { LOG_BLOCK_BYTES, LOG_SEGMENT_BYTES } from '../../base/limits.ts';
import type { GroupId, LogPosition, Slot } from '../../base/types.ts';
import { isLiveSegment, type SegmentHeader } from './headers.ts';
import type { SegmentScan, SubmissionView } from './segment-scan.ts';

/** The result of a recovery that has ignored the segments before some position. */
export interface Trial {
  damage: object | undefined;
  endPosition: LogPosition;
  /** The start that the last valid write records. */
  start: LogPosition | undefined;
  /** The highest commit watermark in each group's records. */
  chosen: ReadonlyMap<GroupId, Slot>;
}

/**
 * Returns the position from which recovery must read. Older segments are ignored only if the WAL would otherwise be
 * damaged or shorter, because an intact history may still replace a missing snapshot in a forced recovery.
 *
 * @param closedAt Where the WAL ended, if its last run shut down cleanly, or 0. If it is before the start, the newer
 * segments are the leftovers, because an old directory was copied over a newer one. Nothing is then ignored.
 */
export function findStart(
  scan: SegmentScan,
  bases: readonly LogPosition[],
  closedAt: LogPosition,
  readFrom: (start: LogPosition, end?: LogPosition) => Trial,
): LogPosition {
  const stated = bases.length > 1 ? findNewestWrite(scan, bases)?.start : undefined;
  scan.close();
  if (stated === undefined || stated <= bases[0] || (closedAt > 0 && closedAt <= stated)) return 0;
  const own = readFrom(stated);
  // If the newest write is torn or follows a lost one, the start that it records has never taken effect.
  for (const earlier of new Set([0, own.start ?? 0])) {
    if (earlier >= stated) continue;
    const { damage, endPosition } = readFrom(earlier);
    if (damage === undefined && (own.damage !== undefined || endPosition >= own.endPosition)) return earlier;
  }
  if (own.damage !== undefined) return stated;
  const isNewer = (base: LogPosition): boolean => knowsMore(readFrom(base, base + LOG_SEGMENT_BYTES), own);
  return bases.some((base) => base < stated && isNewer(base)) ? 0 : stated;
}

function knowsMore(one: Trial, other: Trial): boolean {
  return [...one.chosen].some(([group, slot]) => slot > (other.chosen.get(group) ?? slot));
}

function liveHeaders(scan: SegmentScan, bases: readonly LogPosition[]): SegmentHeader[] {
  const headers: SegmentHeader[] = [];
  for (const base of bases) {
    const header = scan.headerOf(base);
    if (isLiveSegment(header, base, headers.at(-1)?.generation ?? 0)) headers.push(header);
  }
  return headers;
}

/** Returns the header of the newest write that no later incarnation has cut off. */
function findNewestWrite(scan: SegmentScan, bases: readonly LogPosition[]): SubmissionView | undefined {
  let cut = Number.POSITIVE_INFINITY;
  let newer: { incarnation: number; cut: LogPosition } | undefined;
  for (const header of liveHeaders(scan, bases).reverse()) {
    const { base } = header;
    if (newer !== undefined && newer.incarnation > header.incarnation) cut = Math.min(cut, newer.cut);
    newer = header;
    scan.load(base);
    let newest: SubmissionView | undefined;
    for (let offset = LOG_BLOCK_BYTES; base + offset < cut; offset += align(newest.size, LOG_BLOCK_BYTES)) {
      const view = scan.uncheckedAt(offset);
      if (view?.incarnation !== header.incarnation) break;
      newest = view;
    }
    if (newest !== undefined) return newest;
  }
  return undefined;
}
