/** A scratch file in memory, whose latency, errors and space belong to the test, and a pager on it. */
import { Pager, type PagingLimits } from '../../src/machine/paging/pager.ts';
import type { ScratchFile } from '../../src/platform/scratch-file.ts';
import { TimeSlice } from '../../src/replica/apply/time-slice.ts';

export class TestScratchFile implements ScratchFile {
  /** The virtual time, which only accesses advance. */
  readonly ms = new Float64Array(1);
  /** Returns the time that the next access takes. */
  latencyMs = (_isRead: boolean): number => 0;
  /** A write beyond this size fails after it has stored what fits. */
  sizeMax = Number.POSITIVE_INFINITY;
  /** 'damage' changes a byte of what is read. */
  fault: 'read' | 'write' | 'damage' | undefined;
  reads = 0;
  writes = 0;
  bytes = new Uint8Array(0);

  read(target: Uint8Array, length: number, position: number): void {
    this.reads += 1;
    this.ms[0] += this.latencyMs(true);
    if (this.fault === 'read') throw new Error('EIO');
    target.set(this.bytes.subarray(position, position + length));
    if (this.fault === 'damage') target[length - 1] ^= 1;
  }

  write(source: Uint8Array, length: number, position: number): void {
    this.ms[0] += this.latencyMs(false);
    const count = this.fault === 'write' ? length / 2 : Math.max(0, Math.min(length, this.sizeMax - position));
    if (position + count > this.bytes.length) {
      const grown = new Uint8Array(2 * (position + count));
      grown.set(this.bytes);
      this.bytes = grown;
    }
    this.bytes.set(source.subarray(0, count), position);
    if (count < length) throw new Error('ENOSPC');
    this.writes += 1;
  }

  nowMs(): number {
    return this.ms[0];
  }

  close(): void {}
}

/** With these limits, everything leaves the memory, a leaf has a few records, and any wait interrupts a call. */
export const NO_MEMORY: PagingLimits = {
  memoryBytes: 0,
  diskBytes: Number.POSITIVE_INFINITY,
  runBytes: 256,
  waitMs: 0,
};

export class TestPager extends Pager {
  readonly scratch: TestScratchFile;

  constructor(limits: Partial<PagingLimits> = {}, scratch = new TestScratchFile()) {
    super(scratch, { ...NO_MEMORY, ...limits });
    this.scratch = scratch;
  }

  /** Evicts and tidies as much as the limits ask for. The first pass may have begun in the middle, so there are two. */
  drain(): void {
    for (let pass = 0; pass < 2; pass++) {
      this.retry();
      do this.settle();
      while (this.isBusy && this.file.failure === undefined);
    }
  }
}

/** Returns a pager whose accesses take a millisecond, and a slice that only an interruption ends. */
export function slowDisk(limits: Partial<PagingLimits> = {}): [TimeSlice, TestPager] {
  const pager = new TestPager(limits);
  pager.scratch.latencyMs = () => 1;
  return [new TimeSlice({ ms: new Float64Array(1), read: () => {} }), pager];
}
