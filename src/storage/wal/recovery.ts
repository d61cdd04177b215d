/**
 * Reads a WAL after a shutdown, a crash or a power cut, and determines where its valid data ends (rule S11). That end
 * is called the cut. An incarnation is one run of the WAL writer, and a submission ("sub") is one device write.
 *
 *   incarnation 1            │ void │ incarnation 2                       │ gap │ discarded
 *   header sub sub sub sub   cut₂   header sub sub │ header sub sub sub   cut   sub (durable, but after a gap)
 *
 * The submissions of an incarnation are numbered consecutively, so a gap is detected even between segments. An older
 * incarnation must be complete up to the cut that its successor records. In the newest incarnation, complete
 * submissions after a gap are normal, because several writes were in flight. Each submission records how much of the
 * WAL was already durable when it was written. If a later submission shows that the missing data was durable, the gap
 * is damage, which is reported and never truncated. Otherwise the missing write was never acknowledged, and the WAL
 * ends at the gap. A segment's header is durable before its first submission, so a segment with submissions but no
 * header is damaged too.
 *
 * Segments that are missing at either end leave no gap (rule T18). The newest are noticed by the recorded extent, and by
 * `Expected.end`. The oldest are noticed by the start that the last valid submission records, which is durable before a
 * truncation removes anything. A log without a recorded start was always written before it was truncated, and only
 * `Expected.groups` can show that the beginning is missing. Segments before the start are not part of the WAL
 * (leftovers.ts).
 *
 * An unreadable block is damage if a submission could start there, because that submission may have been acknowledged.
 * Elsewhere in the unused part of a segment it never held data, and is ignored.
 */
import { assert } from '../../base/assert.ts';
import { align } from '../../base/bits.ts';
import type { Checksum } from '../../base/crc32c.ts';
import { SynodError } from '../../base/errors.ts';
import { LOG_BLOCK_BYTES, LOG_SEGMENT_BYTES } from '../../base/limits.ts';
import type { GroupId, LogPosition, Slot } from '../../base/types.ts';
import { LOG_FORMAT_VERSION } from './format.ts';
import { isLiveSegment, type LogIdentity, type SegmentHeader } from './headers.ts';
import { findStart } from './leftovers.ts';
import type { SegmentReader } from './segment-reader.ts';
import { type RecordVisitor, SegmentScan, type SubmissionView } from './segment-scan.ts';
import { baseBefore, findShortfall, MISSING, SHORTENED } from './shortfall.ts';

/** A position at which durable bytes are missing or corrupt. */
export interface LogDamage {
  position: LogPosition;
  /** The segment's file name, and the offset in it. */
  segment: string;
  offset: number;
  reason: string;
  /** The last valid record before the damage, if there is one. */
  behind: { group: GroupId; slot: Slot } | undefined;
}

export interface RecoveryReport {
  /** The number of records passed to the visitor, and the total size of the valid device writes that hold them. */
  records: number;
  bytes: number;
  /** The number of the WAL's segment files. */
  segments: number;
  /** The segments before the WAL's start that were ignored. The caller may retire them, like `unusedTails`. */
  leftovers: LogPosition[];
  /** Where the WAL must begin, according to the last valid submission. A recorded loss of state voids it. */
  start: LogPosition | undefined;
  /** The position at which the valid WAL ends, called the cut. All recovered records are before it. */
  endPosition: LogPosition;
  /** The start position of the oldest segment, or `nextBase` if there is no segment. */
  firstBase: LogPosition;
  /** The position at which the reopened WAL starts its first new segment. No valid segment begins at or after it. */
  nextBase: LogPosition;
  /**
   * How often the WAL has been opened for writing, according to the newest segment header. It is 0 if the WAL has never
   * had a segment.
   */
  lastIncarnation: number;
  lastGeneration: number;
  /**
   * True if data follows `endPosition`, because a write was torn, or reached the disk while an earlier write did not.
   */
  isTorn: boolean;
  /** The first damage found. Only the records before it were visited. */
  damage: LogDamage | undefined;
  /**
   * The segments that have unused space after their last valid record. The caller may truncate these files, but only
   * after the reopened WAL has durably written its first segment header.
   */
  unusedTails: UnusedTail[];
}

/** A segment that holds no valid data from offset `usedBytes` on. */
export interface UnusedTail {
  base: LogPosition;
  usedBytes: number;
}

interface Segment {
  base: LogPosition;
  /** Undefined if the header is missing, torn, corrupt or left over from an earlier use of the file. */
  header: SegmentHeader | undefined;
}

/** What the caller knows of a WAL from elsewhere. A WAL that falls short of it is damaged (rule T18). */
export interface Expected {
  /** The position at which the WAL ended at a clean shutdown. */
  end?: LogPosition | undefined;
  /** The same, if the WAL has not been used since, and otherwise 0. It tells which segments are leftovers. */
  closedAt?: LogPosition | undefined;
  /** The groups of the WAL. Each appends a record before any segment is retired (rule S14). */
  groups?: readonly GroupId[] | ReadonlySet<GroupId>;
  /** True if the WAL must have a segment. */
  wasOpened?: boolean;
}

/**
 * Called periodically with the bytes scanned so far and an upper bound on the total. A WAL with leftovers is read more
 * than once, and each pass counts from 0. A start that reports no progress times out.
 */
export type ScanProgress = (bytes: number, total: number) => void;

/**
 * Passes every valid record to `visitor` in order, then closes the reader. Nothing on disk is changed.
 * @param onStateLost Called when a segment's header says that earlier records were lost, before that segment's records
 * are visited.
 * @param lent A buffer of LOG_SEGMENT_BYTES to read segments into.
 */
export function recoverWal(
  reader: SegmentReader,
  identity: LogIdentity,
  checksum: Checksum,
  visitor: RecordVisitor,
  onStateLost: () => void = () => {},
  onProgress: ScanProgress = () => {},
  lent?: SharedArrayBuffer,
  expected: Expected = {},
): RecoveryReport {
  const ignore = (): void => {};
  const { closedAt = 0 } = expected;
  const from = findStart(new SegmentScan(reader, checksum, ignore, lent), reader.list(), closedAt, (start, end) => {
    const chosen = new Map<GroupId, Slot>();
    const note: RecordVisitor = ({ group, commitWatermark }) =>
      chosen.set(group, Math.max(commitWatermark, chosen.get(group) ?? 0));
    const trial = new Recovery(reader, identity, checksum, note, ignore, onProgress, lent);
    return { ...trial.run(expected, start, end), chosen };
  });
  return new Recovery(reader, identity, checksum, visitor, onStateLost, onProgress, lent).run(expected, from);
}

/** Like `recoverWal`, but reads only the segments in [from, end), as if they were the whole WAL. */
export function recoverRange(
  reader: SegmentReader,
  identity: LogIdentity,
  checksum: Checksum,
  visitor: RecordVisitor,
  from: LogPosition,
  end: LogPosition,
): RecoveryReport {
  const ignore = (): void => {};
  return new Recovery(reader, identity, checksum, visitor, ignore, ignore, undefined).run({}, from, end);
}

/** The first remedy for a directory whose files do not belong together. */
export const COPY_AGAIN = 'If this directory is a copy, copy the original again into an empty directory.';

const UNREADABLE = 'the disk returned a read error';

class Recovery {
  readonly #reader: SegmentReader;
  readonly #identity: LogIdentity;
  readonly #visitor: RecordVisitor;
  readonly #onStateLost: () => void;
  readonly #scan: SegmentScan;
  readonly #report: RecoveryReport;
  /** The total size of all segment files in bytes, for progress reports. */
  #total = 0;

  /**
   * The incarnation (one run of the WAL writer, from open to close or crash) that is being scanned. The following
   * fields describe that incarnation.
   */
  #incarnation = 0;
  /**
   * The WAL position up to which the writes of the incarnation (writer run) being scanned are complete and have no gap.
   */
  #prefixEnd = 0;
  /**
   * The serial number that the next submission (device write) must have. 0 accepts any number, because earlier segments
   * may have been truncated.
   */
  #serial = 0;
  /**
   * True if the last valid write is not directly followed by the next one. The scan has then reached either the unused
   * end of a segment or a gap, and valid data can resume only at the start of the next segment.
   */
  #isSuspended = false;
  /**
   * True once a write is known to be missing. No later write from the same run of the WAL writer may then be replayed.
   */
  #isEnded = false;
  #floor = 0;
  /** The position of the first unreadable block after `#prefixEnd` at which a submission could start, or -1. */
  #unreadable = -1;
  /** The group and slot of the last visited record; -1 before the first. */
  #lastGroup = -1;
  #lastSlot = -1;
  /** The expected groups that have had no record yet. A recorded loss of state excuses them all. */
  #unseen = new Set<GroupId>();
  /** See `RecoveryReport.start`. */
  #start: LogPosition | undefined;

  constructor(
    reader: SegmentReader,
    identity: LogIdentity,
    checksum: Checksum,
    visitor: RecordVisitor,
    onStateLost: () => void,
    onProgress: ScanProgress,
    lent: SharedArrayBuffer | undefined,
  ) {
    this.#onStateLost = onStateLost;
    this.#reader = reader;
    this.#identity = identity;
    this.#visitor = visitor;
    this.#scan = new SegmentScan(reader, checksum, (bytes) => onProgress(bytes, this.#total), lent);
    this.#report = {
      records: 0,
      bytes: 0,
      segments: 0,
      leftovers: [],
      start: undefined,
      endPosition: 0,
      firstBase: 0,
      nextBase: 0,
      lastIncarnation: 0,
      lastGeneration: 0,
      isTorn: false,
      damage: undefined,
      unusedTails: [],
    };
  }

  /** Reads the segments that begin in [from, below). */
  run({ end = 0, groups, wasOpened }: Expected, from: LogPosition, below = Number.POSITIVE_INFINITY): RecoveryReport {
    const report = this.#report;
    this.#unseen = new Set(groups);
    // The extent is read first, because a tool may inspect a WAL that is growing.
    const extent = this.#reader.extent?.() ?? 0;
    const bases = this.#reader.list();
    const segments = this.#readHeaders(bases.filter((base) => base >= from && base < below));
    report.leftovers = bases.filter((base) => base < from);
    report.segments = segments.length;
    const lastLive = segments.findLastIndex((segment) => segment.header !== undefined);
    if (lastLive >= 0) this.#walkIncarnations(segments.slice(0, lastLive + 1));
    else if (segments.length > 0 && segments[0].base > 0)
      this.#damage(segments[0].base, 'no segment has a header, although the log was truncated before');
    report.endPosition = this.#prefixEnd;
    report.nextBase = lastLive < 0 ? 0 : segments[lastLive].base + LOG_SEGMENT_BYTES;
    for (const { base } of segments.slice(lastLive + 1))
      this.#checkHeaderless(base, Math.max(report.lastIncarnation, 1));
    this.#checkExtent(segments[lastLive], segments[lastLive - 1], extent);
    if (report.endPosition < end)
      this.#damage(Math.max(report.endPosition, baseBefore(end)), `the log reached position ${end} when it was closed`);
    if (wasOpened === true && segments.length === 0) this.#damage(0, 'the log was in use, but has no file');
    if (report.damage !== undefined) report.endPosition = Math.min(report.endPosition, report.damage.position);
    // The records after a missing beginning are intact, so they stay before the cut.
    else this.#checkBeginning(segments);
    if (report.damage !== undefined) {
      const newest = Math.max(segments.at(-1)?.base ?? 0, baseBefore(Math.max(extent, end)));
      report.nextBase = newest + LOG_SEGMENT_BYTES;
    }
    report.start = this.#start;
    report.firstBase = segments[0]?.base ?? report.nextBase;
    if (report.damage === undefined) report.unusedTails = this.#findUnusedTails(segments);
    this.#scan.close();
    this.#reader.close();
    assert(report.endPosition <= report.nextBase, 'the cut must precede the next segment');
    return report;
  }

  #checkExtent(newest: Segment | undefined, previous: Segment | undefined, extent: LogPosition): void {
    const shortfall = findShortfall(this.#reader, newest?.base, extent);
    if (shortfall !== undefined) this.#damage(Math.max(shortfall.position, this.#prefixEnd), shortfall.reason);
    if (previous === undefined || newest === undefined) return;
    // The newest segment may have been opened ahead, so that the last writes are in the one before it.
    const isLast = previous.header?.incarnation === this.#incarnation && this.#prefixEnd < newest.base;
    const knownBytes = Math.min(extent - previous.base, LOG_SEGMENT_BYTES);
    if (isLast && this.#reader.sizeOf(previous.base) < knownBytes) this.#damage(this.#prefixEnd, SHORTENED);
  }

  #checkBeginning(segments: readonly Segment[]): void {
    const firstBase = segments[0]?.base ?? 0;
    const [group] = this.#unseen;
    this.#lastGroup = -1;
    if (this.#start !== undefined && firstBase > this.#start)
      this.#damage(this.#start, 'the file is missing, although the log begins with it');
    if (firstBase === 0) return;
    const previous = firstBase - LOG_SEGMENT_BYTES;
    if (group !== undefined)
      this.#damage(previous, `the file is missing, and no later one has a record of shard ${group}`);
    // A truncation keeps the write that precedes it, so it never leaves a WAL without writes.
    else if (this.#report.bytes === 0 && !segments.some(({ header }) => header?.hasLostState))
      this.#damage(previous, 'the file is missing, and no later one has a record');
  }

  /**
   * Finds the segments that have unused space after their valid data, newest first. The search stops at a segment whose
   * header reports lost records, so that older segments, which may hold evidence of the damage, are not truncated.
   */
  #findUnusedTails(segments: readonly Segment[]): UnusedTail[] {
    const tails: UnusedTail[] = [];
    let limit = this.#report.endPosition;
    let newer: SegmentHeader | undefined;
    for (const { base, header } of segments.toReversed()) {
      if (header === undefined) continue;
      if (newer !== undefined && newer.incarnation > header.incarnation) {
        if (newer.hasLostState) break;
        limit = Math.min(limit, newer.cut);
      }
      newer = header;
      const usedBytes = Math.max(LOG_BLOCK_BYTES, limit - base);
      if (usedBytes < LOG_SEGMENT_BYTES && usedBytes < this.#reader.sizeOf(base)) tails.push({ base, usedBytes });
    }
    return tails;
  }

  #readHeaders(bases: readonly LogPosition[]): Segment[] {
    return bases.map((base) => {
      this.#total += this.#reader.sizeOf(base);
      const header = this.#scan.headerOf(base);
      if (header !== undefined) this.#checkIdentity(base, header);
      if (!isLiveSegment(header, base, this.#report.lastGeneration)) return { base, header: undefined };
      this.#report.lastIncarnation = header.incarnation;
      this.#report.lastGeneration = header.generation;
      return { base, header };
    });
  }

  #checkIdentity(base: LogPosition, header: SegmentHeader): void {
    const { clusterId, nodeId, logNumber } = this.#identity;
    const name = this.#reader.nameOf(base);
    if (header.version !== LOG_FORMAT_VERSION) {
      throw new SynodError(
        'ERR_SYNOD_DIRECTORY_MISMATCH',
        `${name} has log format ${header.version}, but this version reads format ${LOG_FORMAT_VERSION}. Open ` +
          'it with the version that wrote it.',
      );
    }
    if (header.clusterId === clusterId && header.nodeId === nodeId && header.logNumber === logNumber) return;
    throw new SynodError(
      'ERR_SYNOD_DIRECTORY_MISMATCH',
      `${name} belongs to cluster ${header.clusterId}, node ${header.nodeId}, log ${header.logNumber}, not to ` +
        `cluster ${clusterId}, node ${nodeId}, log ${logNumber}. Give each replica its own directory. ${COPY_AGAIN}`,
    );
  }

  /**
   * Scans the incarnations (runs of the WAL writer) in order. Each incarnation records a cut: the position from which
   * the data of earlier incarnations is invalid. An incarnation is therefore scanned only up to the lowest cut that any
   * later incarnation records, and is skipped if it starts at or after that cut.
   */
  #walkIncarnations(segments: Segment[]): void {
    let first = 0;
    while (first < segments.length && this.#report.damage === undefined) {
      const incarnation = segments[first].header?.incarnation ?? 0;
      const behind = segments.findIndex(({ header }, i) => i > first && (header?.incarnation ?? 0) > incarnation);
      const end = behind < 0 ? segments.length : behind;
      const limit = lowestCut(segments.slice(end));
      for (const { base, header } of segments.slice(first, end))
        if (header === undefined && base >= limit)
          this.#checkHeaderless(base, discardingIncarnation(segments.slice(end), base));
      if (this.#report.damage !== undefined) return;
      const bytesBefore = this.#report.bytes;
      this.#walkIncarnation(segments.slice(first, end), incarnation, limit, first === 0);
      if (first > 0 && this.#report.bytes === bytesBefore) this.#checkPredecessor(segments, first);
      first = end;
    }
  }

  /**
   * An incarnation without a valid submission has no serial number to prove that `segments[first]` is its first segment.
   * The segment before it must therefore exist, unless a recorded loss explains the gap.
   */
  #checkPredecessor(segments: readonly Segment[], first: number): void {
    const base = segments[first].base - LOG_SEGMENT_BYTES;
    const previous = segments[first - 1];
    if (previous.base === base && previous.header !== undefined) return;
    if (!segments.slice(first).some(({ header }) => header?.hasLostState)) this.#damage(base, MISSING);
  }

  /**
   * Scans the segments of one incarnation (run of the WAL writer) up to `limit`. The serial numbers of the oldest
   * incarnation need not start at 1, because its first segments may have been truncated.
   */
  #walkIncarnation(segments: Segment[], incarnation: number, limit: LogPosition, isOldest: boolean): void {
    assert(segments.length > 0, 'an incarnation must have a segment');
    if (segments[0].base >= limit) return;
    if (segments[0].header?.hasLostState === true) {
      this.#unseen.clear();
      this.#start = undefined;
      this.#onStateLost();
    }
    this.#incarnation = incarnation;
    this.#serial = isOldest ? 0 : 1;
    this.#prefixEnd = segments[0].base + LOG_BLOCK_BYTES;
    this.#isSuspended = false;
    this.#isEnded = false;
    this.#floor = 0;
    this.#unreadable = -1;
    let expectedBase = segments[0].base;
    for (const { base, header } of segments) {
      if (base >= limit) break;
      if (base !== expectedBase) this.#damage(expectedBase, 'a segment is missing');
      else if (header === undefined) this.#damage(base, 'the segment header is corrupt');
      if (this.#report.damage !== undefined) return;
      this.#walkSegment(base, limit);
      expectedBase += LOG_SEGMENT_BYTES;
    }
    if (this.#unreadable >= 0) this.#damage(this.#unreadable, UNREADABLE);
    if (limit === Number.POSITIVE_INFINITY) {
      if (this.#floor > this.#prefixEnd)
        this.#damage(this.#prefixEnd, 'a write that was already durable is incomplete');
    } else if (expectedBase < limit) {
      this.#damage(baseBefore(limit), 'a segment is missing');
    } else if (this.#prefixEnd !== limit) {
      this.#damage(
        this.#prefixEnd,
        `a write before position ${limit}, up to which the log was last recovered, is incomplete`,
      );
    }
  }

  #walkSegment(base: LogPosition, limit: LogPosition): void {
    this.#scan.load(base);
    const end = Math.min(this.#scan.size, limit - base);
    // The writer never skips a segment.
    if (end <= LOG_BLOCK_BYTES) this.#isEnded = true;
    let offset = LOG_BLOCK_BYTES;
    let mayStartHere = true;
    while (offset < end) {
      const view = this.#scan.submissionAt(offset);
      if (view !== undefined && this.#continuesPrefix(view)) {
        this.#take(view, base);
        offset += align(view.size, LOG_BLOCK_BYTES);
      } else if (view !== undefined && view.incarnation === this.#incarnation) {
        this.#isSuspended = true;
        this.#isEnded = true;
        if (!view.isWhole && this.#scan.isUnreadable(offset, view.size)) this.#damage(base + offset, UNREADABLE);
        this.#floor = Math.max(this.#floor, view.floor);
        this.#report.isTorn = true;
        offset += align(view.size, LOG_BLOCK_BYTES);
      } else {
        this.#isSuspended = true;
        if (mayStartHere && this.#unreadable < 0 && this.#scan.isUnreadable(offset, LOG_BLOCK_BYTES))
          this.#unreadable = base + offset;
        if (offset === LOG_BLOCK_BYTES) this.#isEnded = true;
        if (this.#scan.hasBytesAt(offset)) this.#report.isTorn = true;
        offset += LOG_BLOCK_BYTES;
      }
      mayStartHere = view?.incarnation === this.#incarnation;
    }
  }

  /**
   * Returns true if `view` is the write that must be replayed next. It must be complete, have the expected serial
   * number, and lie directly after the previous write or at the start of the next segment.
   */
  #continuesPrefix(view: SubmissionView): boolean {
    if (this.#isEnded || !view.isWhole) return false;
    if (this.#isSuspended && view.offset !== LOG_BLOCK_BYTES) return false;
    if (view.incarnation !== this.#incarnation) return false;
    return this.#serial === 0 || view.serial === this.#serial;
  }

  #take(view: SubmissionView, base: LogPosition): void {
    assert(view.isWhole && !this.#isEnded, 'only complete, contiguous submissions may be replayed');
    assert(view.incarnation === this.#incarnation, 'a submission must belong to the incarnation of its segment');
    this.#isSuspended = false;
    this.#report.isTorn = false;
    // The serial numbers continue, so no submission was in an unreadable block before this one.
    this.#unreadable = -1;
    this.#serial = view.serial + 1;
    this.#start = view.start;
    this.#prefixEnd = base + view.offset + align(view.size, LOG_BLOCK_BYTES);
    this.#report.bytes += view.size;
    this.#scan.visit(view, (record, bytes, words, offset) => {
      this.#report.records++;
      if (this.#unseen.size > 0) this.#unseen.delete(record.group);
      this.#lastGroup = record.group;
      this.#lastSlot = record.slot;
      this.#visitor(record, bytes, words, offset);
    });
  }

  /**
   * Checks a segment that has no valid header. Normally the creation of such a segment was interrupted, or it holds
   * only discarded data. But if it contains a write from the writer run `incarnation` or a later run, its header must
   * once have been durable, so the segment is reported as corrupt.
   */
  #checkHeaderless(base: LogPosition, incarnation: number): void {
    this.#scan.load(base);
    for (let offset = LOG_BLOCK_BYTES; offset < this.#scan.size; offset += LOG_BLOCK_BYTES) {
      const view = this.#scan.submissionAt(offset);
      if (view !== undefined && view.incarnation >= incarnation) this.#loseHeader(base, view.incarnation);
    }
  }

  #loseHeader(base: LogPosition, incarnation: number): void {
    if (incarnation > this.#report.lastIncarnation) this.#report.lastIncarnation = incarnation;
    this.#damage(base, 'the segment header is corrupt');
  }

  /** Records damage at `position` in the report. Only the first damage is kept. */
  #damage(position: LogPosition, reason: string): void {
    if (this.#report.damage !== undefined) return;
    assert(position >= 0, 'damage must have a position');
    const offset = position % LOG_SEGMENT_BYTES;
    const segment = this.#reader.nameOf(position - offset);
    const behind = this.#lastGroup < 0 ? undefined : { group: this.#lastGroup, slot: this.#lastSlot };
    this.#report.damage = { position, segment, offset, reason, behind };
  }
}

/**
 * Each incarnation (run of the WAL writer) discards all older data from a recorded position on. Returns the newest
 * incarnation that discarded the segment at `base` in this way, or 0 if none did. Data in that segment is still valid
 * if the returned incarnation or a later one wrote it.
 */
function discardingIncarnation(behind: readonly Segment[], base: LogPosition): number {
  return Math.max(
    0,
    ...behind.map(({ header }) => (header !== undefined && header.cut <= base ? header.incarnation : 0)),
  );
}

function lowestCut(segments: readonly Segment[]): LogPosition {
  return Math.min(...segments.map(({ header }) => header?.cut ?? Number.POSITIVE_INFINITY));
}

/** Describes damage for an operator: its location, the preceding record and the reason. */
export function damageText({ segment, offset, position, reason, behind }: LogDamage): string {
  const place = behind === undefined ? 'before the first record' : `after slot ${behind.slot} of shard ${behind.group}`;
  return `${segment} is damaged at offset ${offset} (position ${position}), ${place}: ${reason}`;
}
