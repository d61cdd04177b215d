/**
 * Keeps runs of cold records in a worker's scratch file. Snapshots and the log remain the only durable state, so a run
 * that cannot be written stays in memory, and one that cannot be read ends the worker.
 *
 *   output ─ write, into a free range of units ─▶ file ─ read, verify the checksum ─▶ input
 */
import { crc32 } from 'node:zlib';
import { SynodError } from '../../base/errors.ts';
import type { ScratchFile } from '../../platform/scratch-file.ts';
import { allocateWords, Region } from '../kv/region.ts';

/** Runs begin and end at pages of the system's cache, so that a write never has to read one first. */
export const UNIT_BYTES = 4096;
/** The file grows until this share of it has been freed. Only then is the free space dense enough to search. */
const REUSED_SHARE = 1 / 8;
export const NO_ROOM = -1;

const unitsOf = (bytes: number): number => Math.ceil(bytes / UNIT_BYTES);

/** The worker must end, because a part of its state is lost. Its successor loads the snapshots and the log. */
export class ScratchFailure extends SynodError {
  /** The inherited test would hold for every SynodError. */
  static override [Symbol.hasInstance](value: unknown): value is ScratchFailure {
    return Function.prototype[Symbol.hasInstance].call(ScratchFailure, value);
  }

  constructor(cause: unknown) {
    const text = `The scratch file of coldBytesMax cannot be read (${(cause as Error).message}). No data is lost, because the state is loaded again. Check the disk.`;
    super('ERR_SYNOD_DIRECTORY', text, { cause });
  }
}

/** Returns a buffer with at least this many bytes in whole units. A new one has other contents. */
function withRoom(buffer: Region, bytes: number): Region {
  if (bytes <= buffer.bytes.length) return buffer;
  return new Region(allocateWords(2 ** Math.ceil(Math.log2(Math.max(bytes, UNIT_BYTES))) / 4, true));
}

export class RunFile {
  /** The run that was read last, and the one that is to be written. */
  input = new Region(new Int32Array(0));
  output = this.input;
  /** The checksum of the run that was written last. */
  checksum = 0;
  /** The reads that have reached the file, and their time. */
  reads = 0;
  readMs = 0;
  /** Counts the reads and the writes. */
  accesses = 0;
  /** The most that the file may take. */
  bytesMax = 0;
  /** True if the last write found no room, or failed. */
  isFull = false;
  failure: ScratchFailure | undefined = undefined;
  readonly #file: ScratchFile;
  #inputUnit = -1;
  /** For each unit of the file, 1 if a run has it. */
  #isUsed = new Uint8Array(0);
  #usedUnits = 0;
  #end = 0;
  /** The search for space continues from here. It has not yet seen the units that were freed since it last restarted. */
  #cursor = 0;
  #freedUnits = 0;
  /** True if the disk has refused to extend the file. */
  #isCapped = false;

  constructor(file: ScratchFile) {
    this.#file = file;
  }

  get usedBytes(): number {
    return this.#usedUnits * UNIT_BYTES;
  }

  /** Makes `output` large enough for a run. */
  reserve(bytes: number): Region {
    return (this.output = withRoom(this.output, bytes));
  }

  /** Stores the start of `output`, and returns the first unit of that run. After NO_ROOM, nothing has changed. */
  write(bytes: number): number {
    const units = unitsOf(bytes);
    const unit = this.#findRoom(units);
    this.isFull = unit === NO_ROOM || !this.#tryToWrite(unit, units);
    if (this.isFull) return NO_ROOM;
    this.#cursor = unit + units;
    this.#end = Math.max(this.#end, this.#cursor);
    if (this.#end > this.#isUsed.length) {
      const grown = new Uint8Array(2 * this.#end);
      grown.set(this.#isUsed);
      this.#isUsed = grown;
    }
    this.#isUsed.fill(1, unit, unit + units);
    this.#usedUnits += units;
    this.checksum = crc32(this.output.bytes.subarray(0, bytes)) | 0;
    return unit;
  }

  #tryToWrite(unit: number, units: number): boolean {
    this.accesses += 1;
    try {
      this.#file.write(this.output.bytes, units * UNIT_BYTES, unit * UNIT_BYTES);
      return true;
    } catch {
      // reason: the records stay in memory, and `isFull` reports it.
      this.#isCapped = true;
      return false;
    }
  }

  /** Lets the next write try to extend the file again, and search all of it. */
  retry(): void {
    if (this.isFull) this.#cursor = 0;
    this.isFull = this.#isCapped = false;
  }

  #findRoom(units: number): number {
    const mayGrow = !this.#isCapped && (this.#end + units) * UNIT_BYTES <= this.bytesMax;
    let unit = this.#search(units);
    if (unit === NO_ROOM && this.#freedUnits >= (mayGrow ? REUSED_SHARE * this.#end : units)) {
      this.#cursor = this.#freedUnits = 0;
      unit = this.#search(units);
    }
    return unit === NO_ROOM && mayGrow ? this.#end : unit;
  }

  /** Moves the cursor to the next free range of this length, or to the end. */
  #search(units: number): number {
    for (let free = 0; this.#cursor < this.#end; this.#cursor++) {
      free = this.#isUsed[this.#cursor] === 0 ? free + 1 : 0;
      if (free === units) return (this.#cursor -= units - 1);
    }
    return NO_ROOM;
  }

  release(unit: number, bytes: number): void {
    const units = unitsOf(bytes);
    this.#isUsed.fill(0, unit, unit + units);
    this.#usedUnits -= units;
    this.#freedUnits += units;
    if (unit === this.#inputUnit) this.#inputUnit = -1;
  }

  /** True if `input` has the run at this unit. */
  hasRead(unit: number): boolean {
    return unit === this.#inputUnit;
  }

  /** Leaves a run in `input`. Returns false, and sets `failure`, if this or an earlier run is unreadable. */
  read(unit: number, bytes: number, checksum: number): boolean {
    if (this.failure !== undefined) return false;
    const beganMs = this.#file.nowMs();
    this.input = withRoom(this.input, bytes);
    this.#inputUnit = -1;
    try {
      this.#file.read(this.input.bytes, bytes, unit * UNIT_BYTES);
      if ((crc32(this.input.bytes.subarray(0, bytes)) | 0) !== checksum) throw new Error('a checksum is wrong');
    } catch (error) {
      this.failure = new ScratchFailure(error);
      return false;
    }
    this.#inputUnit = unit;
    this.reads += 1;
    this.accesses += 1;
    this.readMs += this.#file.nowMs() - beganMs;
    return true;
  }
}
