/**
 * The addon's WAL devices: asynchronous O_DIRECT + O_DSYNC writes (by io_uring or threads), write + fdatasync, or
 * stores to persistent memory. Starting a write costs one native call. The addon reports completed writes by updating a
 * counter in the worker's shared memory.
 * @hot
 */
import { constants } from 'node:os';
import { assert } from '../../base/assert.ts';
import { LOG_BLOCK_BYTES } from '../../base/limits.ts';
import type { LogPosition } from '../../base/types.ts';
import type { NativeBinding } from '../../platform/addon/binding.ts';
import { durableWordOf, logErrorWordOf, WORKER_DOORBELL_WORD } from '../../rings/layout.ts';
import { deviceError } from './device-errors.ts';
import { FlushTimer } from './flush-timer.ts';
import { READ_PENDING, type WalDevice } from './wal.ts';

const REFUSED = -constants.errno.EINVAL;
const AGAIN = -constants.errno.EAGAIN;
/** Persistent memory is flushed in cache lines. */
const LINE_BYTES = 64;

export type NativeMode = 'dax' | 'direct' | 'buffered';

export class NativeDevice implements WalDevice {
  readonly name: NativeMode;
  readonly durable: boolean;
  readonly unitBytes: number;
  /** A description of the write mechanism, for status output. */
  readonly means: string;
  readonly #binding: NativeBinding;
  readonly #words: Int32Array;
  readonly #directory: string;
  readonly #log: number;
  readonly #durableWord: number;
  readonly #errorWord: number;
  readonly #attached: number[] = [];
  readonly #timer: FlushTimer;
  #submitted = 0;

  constructor(
    binding: NativeBinding,
    directory: string,
    mode: NativeMode,
    durable: boolean,
    chunks: readonly SharedArrayBuffer[],
    block: SharedArrayBuffer,
    mayUseRing = true,
    /** The index of this WAL among those of its worker. */
    index = 0,
  ) {
    this.#durableWord = durableWordOf(index);
    this.#errorWord = logErrorWordOf(index);
    this.name = mode;
    this.durable = durable;
    this.unitBytes = mode === 'dax' ? LINE_BYTES : LOG_BLOCK_BYTES;
    this.#binding = binding;
    this.#directory = directory;
    this.#words = new Int32Array(block);
    this.#log = this.#check(binding.logOpen(directory, mode, mayUseRing), 'open');
    this.means = binding.logMeans(this.#log);
    const clock = new SharedArrayBuffer(Float64Array.BYTES_PER_ELEMENT);
    const clockId = this.#attach(clock);
    this.#timer = new FlushTimer(new Float64Array(clock), () => binding.clockMs(clockId, 0));
    let result = 0;
    for (let index = 0; index < chunks.length && result >= 0; index++) {
      result = binding.logAttach(this.#log, index, this.#attach(chunks[index] as SharedArrayBuffer));
    }
    if (result >= 0) {
      const id = this.#attach(block);
      result = binding.logBind(this.#log, id, this.#durableWord, this.#errorWord, WORKER_DOORBELL_WORD);
    }
    if (result < 0) this.close();
    this.#check(result, 'attach memory to');
  }

  /** A `buffered` log runs one fdatasync at a time, so a second write would only make the records after it wait longer. */
  get isSerial(): boolean {
    return this.#timer.isSlow && this.name === 'buffered';
  }

  submit(chunkIndex: number, offset: number, size: number, segment: number, alone: boolean): boolean {
    const serial = (this.#submitted + 1) | 0;
    if (this.#attached.length > 0) this.#timer.onSubmit(serial);
    const result = this.#binding.logSubmit(this.#log, chunkIndex, offset, size, segment, alone && this.#timer.isBrief);
    assert(result !== REFUSED, 'a submission must consist of whole blocks inside one chunk and one segment');
    if (result === 0) this.#submitted = serial;
    return result === 0;
  }

  durableCount(): number {
    const count = Atomics.load(this.#words, this.#durableWord);
    // Closing detaches the clock.
    if (this.#attached.length > 0) this.#timer.onDurable(count);
    return count;
  }

  error(): number {
    return Atomics.load(this.#words, this.#errorWord);
  }

  read(position: LogPosition, target: Uint8Array, targetOffset: number, size: number): void {
    this.#check(this.#binding.logRead(this.#log, position, target, targetOffset, size), 'read');
  }

  readBlock(position: LogPosition, target: Uint8Array, targetOffset: number, size: number, waits: boolean): number {
    const result = this.#binding.logRead(this.#log, position, target, targetOffset, size, waits);
    return result === AGAIN && !waits ? READ_PENDING : Math.max(0, result);
  }

  openSegment(base: LogPosition, header: Uint8Array): void {
    this.#check(this.#binding.logOpenSegment(this.#log, base, header), 'open a segment of');
  }

  openSmall(base: LogPosition, header: Uint8Array, bytes: number): number {
    return this.#check(this.#binding.logOpenSegment(this.#log, base, header, bytes), 'open a segment of');
  }

  grow(base: LogPosition, from: number): boolean {
    const result = this.#binding.logGrow(this.#log, base, from);
    if (result === AGAIN) return false;
    this.#check(result, 'grow a segment of');
    return true;
  }

  openAhead(base: LogPosition, header: Uint8Array): boolean {
    const result = this.#binding.logOpenAhead(this.#log, base, header);
    if (result === AGAIN) return false;
    this.#check(result, 'open a segment of');
    return true;
  }

  retireSegment(base: LogPosition): void {
    this.#binding.logRetire(this.#log, base);
  }

  close(): void {
    this.#binding.logClose(this.#log);
    for (let index = 0; index < this.#attached.length; index++) this.#binding.detach(this.#attached[index]);
    this.#attached.length = 0;
  }

  #attach(memory: SharedArrayBuffer): number {
    const id = this.#binding.attach(new Uint8Array(memory));
    this.#attached.push(id);
    return id;
  }

  #check(result: number, what: string): number {
    if (result < 0) throw deviceError(this.#directory, what, -result);
    return result;
  }
}
