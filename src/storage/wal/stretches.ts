/**
 * Reads the parts of a damaged WAL that recovery does not reach: those after a gap, and those that a recorded loss has
 * cut off. A *stretch* is a series of segments without damage between them. Its records are genuine, but a replica must
 * not vote with them, so only a forced recovery uses them.
 */
import type { Checksum } from '../../base/crc32c.ts';
import type { LogPosition } from '../../base/types.ts';
import type { LogIdentity } from './headers.ts';
import { recoverRange } from './recovery.ts';
import type { SegmentReader } from './segment-reader.ts';
import { type RecordVisitor, SegmentScan } from './segment-scan.ts';

/** Calls `read` for each stretch, oldest first, with a function that passes the stretch's records to a visitor. */
export function forEachStretch(
  reader: SegmentReader,
  identity: LogIdentity,
  checksum: Checksum,
  read: (visit: (visitor: RecordVisitor) => void) => void,
): void {
  const scan = new SegmentScan(reader, checksum);
  const bases = reader.list();
  const losses = bases.filter((base) => scan.headerOf(base)?.hasLostState === true);
  let next: LogPosition | undefined = bases[0];
  while (next !== undefined) {
    const from: LogPosition = next;
    const end = losses.find((base) => base > from) ?? Number.POSITIVE_INFINITY;
    let reached = end - 1;
    read((visitor) => {
      const { damage } = recoverRange(reader, identity, checksum, visitor, from, end);
      // A missing beginning does not end a stretch.
      if (damage !== undefined && damage.position >= from) reached = Math.min(reached, damage.position);
    });
    next = bases.find((base) => base > reached);
  }
}
