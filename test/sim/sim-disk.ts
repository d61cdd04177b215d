/**
 * Simulates the disk and device under one WAL. At a crash, each block of the writes in flight may or may not reach the
 * disk. Other faults corrupt durable data, misdirect writes, or fill the disk.
 */

import { SynodError } from '../../src/base/errors.ts';
import { LOG_BLOCK_BYTES, LOG_SEGMENT_BYTES, SUBMISSIONS_IN_FLIGHT_MAX } from '../../src/base/limits.ts';
import type { Prng } from '../../src/base/prng.ts';
import type { LogPosition } from '../../src/base/types.ts';
import { type SegmentReader, segmentFileName } from '../../src/storage/wal/segment-reader.ts';
import type { WalDevice } from '../../src/storage/wal/wal.ts';
import type { FaultCounts } from './fault-counts.ts';
import type { CrashPoints } from './fault-crash-points.ts';
import { DiskDamage } from './fault-damage.ts';
import type { FaultMix } from './faults.ts';
import type { DiskCopy } from './sim-copies.ts';

interface Flight {
  position: LogPosition;
  bytes: Uint8Array;
  dueTick: number;
  isDone: boolean;
}

const EIO = 5;
const ENOSPC = 28;
/**
 * The chance that a full disk rejects a submission. It is low because most writes go to a segment that is already
 * allocated.
 */
const REFUSAL_CHANCE = 0.03;
/** The minimum number of ticks that a write takes while the disk is sluggish. */
const SLUGGISH_TICKS = 60;
/** The maximum number of truncated segment files that are kept for reuse. */
const RETIRED_MAX = 2;
/** The upper bound on the ticks that opening a segment in the background takes. */
const AHEAD_TICKS_MAX = 400;

interface Segment {
  /** The segment's contents, with zeros in unwritten parts. The array doubles in size as needed. */
  bytes: Uint8Array;
  end: number;
}

const FIRST_BYTES = 1 << 16;

/**
 * Unused buffers of deleted segments and completed writes, by length. They are reused to save garbage collection time.
 */
const idle = new Map<number, Uint8Array[]>();
const IDLE_MAX = 16;

function takeIdle(size: number): Uint8Array | undefined {
  return idle.get(size)?.pop();
}

function giveBack(bytes: Uint8Array): void {
  const known = idle.get(bytes.length);
  if (known === undefined) idle.set(bytes.length, [bytes]);
  else if (known.length < IDLE_MAX) known.push(bytes);
}

function takeZeros(size: number): Uint8Array {
  return takeIdle(size)?.fill(0) ?? new Uint8Array(size);
}

/** The durable contents of a log, which survive crashes. Each start opens a new `SimDevice` on it. */
export class SimDisk {
  readonly segments = new Map<LogPosition, Segment>();
  readonly damage: DiskDamage;
  readonly #retired: Segment[] = [];
  /** The disk is full until this tick. */
  fullUntil = 0;
  /** Every write is slow until this tick. */
  sluggishUntil = 0;

  constructor(counts: FaultCounts) {
    this.damage = new DiskDamage(counts);
  }

  /** Writes within one segment. */
  write(position: LogPosition, bytes: Uint8Array): void {
    const base = position - (position % LOG_SEGMENT_BYTES);
    const segment = this.segments.get(base) ?? { bytes: takeZeros(FIRST_BYTES), end: 0 };
    this.segments.set(base, segment);
    const end = position - base + bytes.length;
    if (end > segment.bytes.length) {
      const grown = takeZeros(2 ** Math.ceil(Math.log2(end)));
      grown.set(segment.bytes);
      giveBack(segment.bytes);
      segment.bytes = grown;
    }
    segment.bytes.set(bytes, position - base);
    if (end > segment.end) segment.end = end;
  }

  /** Reads a range within one segment. Bytes past its end read as zeros. */
  read(position: LogPosition, target: Uint8Array, targetOffset: number, size: number): void {
    const base = position - (position % LOG_SEGMENT_BYTES);
    const from = position - base;
    const bytes = this.segments.get(base)?.bytes ?? NOTHING;
    const held = Math.max(0, Math.min(size, bytes.length - from));
    if (held > 0) target.set(bytes.subarray(from, from + held), targetOffset);
    target.fill(0, targetOffset + held, targetOffset + size);
  }

  /** Corrupts durable data. Returns false if there is no data yet whose loss recovery could detect. */
  rot(prng: Prng, isIdle: boolean): boolean {
    return this.damage.rot(prng, isIdle, (position, mask) => {
      const base = position - (position % LOG_SEGMENT_BYTES);
      const { bytes } = this.segments.get(base) as Segment;
      bytes[position - base] = bytes[position - base] ^ mask;
    });
  }

  /** Removes a segment from the log, and may keep its file for reuse, including its old contents. */
  retire(base: LogPosition): void {
    const segment = this.segments.get(base);
    this.segments.delete(base);
    if (segment === undefined) return;
    if (this.#retired.length < RETIRED_MAX) this.#retired.push(segment);
    else giveBack(segment.bytes);
  }

  /**
   * Reuses a truncated segment's file, with its old header, as the segment at `base`. Returns false if there is no such
   * file.
   */
  reuse(base: LogPosition): boolean {
    const segment = this.#retired.pop();
    if (segment !== undefined) this.segments.set(base, segment);
    return segment !== undefined;
  }

  /** Replaces all segments with those of an old copy, which also discards any corruption since then. */
  putBack(segments: DiskCopy['segments']): void {
    this.wipe();
    for (const [base, segment] of segments) this.segments.set(base, segment);
  }

  /** Deletes all segments, as if the directory were lost. */
  wipe(): void {
    for (const { bytes } of [...this.#retired, ...this.segments.values()]) giveBack(bytes);
    this.#retired.length = 0;
    this.segments.clear();
    this.damage.wipe();
  }
}

const NOTHING = new Uint8Array(0);

/** A copy of a write in flight. */
function keep(source: Uint8Array, offset: number, size: number): Uint8Array {
  const kept = takeIdle(size) ?? new Uint8Array(size);
  kept.set(source.subarray(offset, offset + size));
  return kept;
}

export class SimDevice implements WalDevice {
  readonly name = 'sim';
  readonly durable = true;
  readonly #disk: SimDisk;
  readonly #chunks: Uint8Array[];
  readonly #prng: Prng;
  readonly #faults: FaultMix;
  readonly #counts: FaultCounts;
  readonly #now: () => number;
  readonly #points: CrashPoints;
  /** Called for each submission once it and all earlier ones are durable. */
  readonly #onDurable: (position: LogPosition, bytes: Uint8Array) => void;
  #flights: Flight[] = [];
  #count = 0;
  #toldCount = 0;
  #error = 0;
  #isOpen = false;
  /** The segment that is being opened in the background, and the tick at which it will be open. */
  #aheadBase = -1;
  #aheadTick = 0;

  constructor(
    disk: SimDisk,
    chunks: readonly SharedArrayBuffer[],
    prng: Prng,
    faults: FaultMix,
    counts: FaultCounts,
    points: CrashPoints,
    now: () => number,
    onDurable: (position: LogPosition, bytes: Uint8Array) => void,
  ) {
    this.#disk = disk;
    this.#onDurable = onDurable;
    this.#points = points;
    this.#chunks = chunks.map((chunk) => new Uint8Array(chunk));
    this.#prng = prng;
    this.#faults = faults;
    this.#counts = counts;
    this.#now = now;
  }

  submit(chunkIndex: number, offset: number, size: number, segment: number): boolean {
    if (this.#flights.length >= SUBMISSIONS_IN_FLIGHT_MAX) return false;
    this.#points.pass('crashBeforeSubmit');
    if (this.#prng.chance(this.#faults.diskError)) {
      this.#counts.diskError += 1;
      this.#error = EIO;
    }
    if (this.#isFull && this.#prng.chance(REFUSAL_CHANCE)) {
      this.#counts.refusedSubmit += 1;
      this.#error = ENOSPC;
    }
    const isSlow = this.#prng.chance(this.#faults.slowDisk);
    if (isSlow) this.#counts.slowDisk += 1;
    const drawn = isSlow ? this.#prng.range(1, this.#faults.slowDiskTicks + 2) : this.#prng.range(0, 2);
    const wait = this.#disk.sluggishUntil > this.#now() ? SLUGGISH_TICKS + drawn : drawn;
    const bytes = keep(this.#chunks[chunkIndex] as Uint8Array, offset, size);
    const position = segment * LOG_SEGMENT_BYTES + offset;
    this.#flights.push({ position, bytes, dueTick: this.#now() + wait, isDone: false });
    this.#points.pass('crashAfterSubmit');
    return true;
  }

  get #isFull(): boolean {
    return this.#disk.fullUntil > this.#now();
  }

  /**
   * Completes the writes that are due, possibly out of order. A write counts as durable only once all earlier ones have
   * completed.
   */
  advance(): void {
    if (this.#error !== 0) return;
    if (this.#flights.length === 0) return;
    for (const flight of this.#flights) {
      if (flight.isDone || flight.dueTick > this.#now()) continue;
      this.#points.pass('crashBeforeDurable');
      flight.isDone = true;
      if (this.#flights[0]?.isDone === false) this.#counts.reorderedWrite += 1;
      this.#complete(flight);
    }
    while (this.#flights[0]?.isDone === true) {
      const { position, bytes } = this.#flights.shift() as Flight;
      this.#count = (this.#count + 1) | 0;
      this.#onDurable(position, bytes);
      giveBack(bytes);
    }
  }

  #complete({ position, bytes }: Flight): void {
    const astray = this.#disk.damage.misdirect(this.#prng, position);
    if (astray < 0) {
      this.#disk.write(position, bytes);
      this.#disk.damage.onWritten(position, bytes);
      return;
    }
    this.#disk.write(astray, bytes.subarray(0, LOG_BLOCK_BYTES));
    if (bytes.length > LOG_BLOCK_BYTES) this.#disk.write(position + LOG_BLOCK_BYTES, bytes.subarray(LOG_BLOCK_BYTES));
  }

  /** Simulates a power cut. Each write in flight is lost, or some or all of its blocks survive. */
  crash(): void {
    for (const flight of this.#flights) {
      if (flight.isDone) continue;
      if (!this.#prng.chance(this.#faults.tear)) {
        this.#counts.lostWrite += 1;
        continue;
      }
      this.#counts.tornWrite += 1;
      this.#disk.damage.onInterrupted(flight.position, flight.bytes);
      const isWhole = this.#prng.chance(0.3);
      for (let at = 0; at < flight.bytes.length; at += LOG_BLOCK_BYTES) {
        if (!isWhole && this.#prng.chance(0.5)) continue;
        const block = flight.bytes.slice(at, at + LOG_BLOCK_BYTES);
        if (!isWhole && this.#prng.chance(0.2)) block.fill(0, this.#prng.range(0, LOG_BLOCK_BYTES / 512) * 512);
        this.#disk.write(flight.position + at, block);
      }
    }
    this.#flights = [];
  }

  get isIdle(): boolean {
    return this.#flights.length === 0;
  }

  durableCount(): number {
    if (this.#toldCount !== this.#count) this.#points.pass('crashAfterDurable');
    this.#toldCount = this.#count;
    return this.#count;
  }

  error(): number {
    return this.#error;
  }

  read(position: LogPosition, target: Uint8Array, targetOffset: number, size: number): void {
    this.#disk.read(position, target, targetOffset, size);
  }

  openSegment(base: LogPosition, header: Uint8Array): void {
    this.#points.pass('crashAtSegment');
    if (this.#isFull) {
      this.#counts.refusedSegment += 1;
      throw new SynodError('ERR_SYNOD_DISK_FULL', 'No space left to open a segment of the log: free some.');
    }
    if (this.#disk.reuse(base)) {
      this.#counts.recycledSegment += 1;
      this.#points.pass('crashAtSegment');
    }
    this.#disk.write(base, header);
    if (!this.#isOpen) this.#disk.damage.onOpened(base, header);
    this.#isOpen = true;
    this.#points.pass('crashAtSegment');
  }

  /**
   * Opens a segment in the background, and returns true once it is open. A crash meanwhile may or may not leave its
   * header on the disk.
   */
  openAhead(base: LogPosition, header: Uint8Array): boolean {
    if (this.#aheadBase !== base) {
      this.#aheadBase = base;
      this.#aheadTick = this.#now() + this.#prng.range(0, this.#prng.chance(0.5) ? 2 : AHEAD_TICKS_MAX);
    }
    if (this.#aheadTick > this.#now()) return false;
    this.openSegment(base, header);
    return true;
  }

  retireSegment(base: LogPosition): void {
    this.#disk.retire(base);
    this.#disk.damage.onRetired(base);
    this.#counts.retiredSegment += 1;
  }

  close(): void {}
}

/** Lets recovery read the segments of a simulated disk. */
export class SimSegmentReader implements SegmentReader {
  readonly #disk: SimDisk;

  constructor(disk: SimDisk) {
    this.#disk = disk;
  }

  list(): LogPosition[] {
    return [...this.#disk.segments.keys()].sort((a, b) => a - b);
  }

  /** Returns the size up to the last written block, so that recovery skips the zeros after it. */
  sizeOf(base: LogPosition): number {
    return this.#disk.segments.get(base)?.end ?? 0;
  }

  read(base: LogPosition, offset: number, target: Uint8Array, targetOffset: number, size: number): void {
    this.#disk.read(base + offset, target, targetOffset, size);
  }

  nameOf(base: LogPosition): string {
    return segmentFileName(base);
  }

  close(): void {}
}
