/**
 * Tracks submissions (batches of WAL records that are written to the device as one) from when they are complete until
 * they are durable.
 *
 *   open ──push──▶ waiting … waiting ──accept──▶ in flight … in flight ──retire──▶ durable
 * @hot
 */
import { assert } from '../../base/assert.ts';
import {
  LOG_SEGMENT_BYTES,
  SUBMISSION_BYTES_MAX,
  SUBMISSIONS_IN_FLIGHT_MAX,
  VALUE_BYTES_MAX,
} from '../../base/limits.ts';

/**
 * The capacity of the queue, counting both the writes that wait for the device and those in flight. It must be a power
 * of two.
 */
const ENTRIES = 256;
const ENTRY_MASK = ENTRIES - 1;
/**
 * Once this many bytes are being written to the device, starting further concurrent writes does not raise throughput.
 */
const BULK_BYTES = 1 << 20;
/** This many device writes may always be in flight, even if together they exceed the byte limit BULK_BYTES. */
const BULK_IN_FLIGHT_MAX = 2;

assert(SUBMISSIONS_IN_FLIGHT_MAX < ENTRIES / 2, 'the queue must hold all in-flight and waiting submissions');
assert(LOG_SEGMENT_BYTES >= 4 * SUBMISSION_BYTES_MAX, 'a segment must hold four submissions of the maximum size');
assert(SUBMISSION_BYTES_MAX >= 2 * VALUE_BYTES_MAX, 'a submission must hold two values of the maximum size');

export class SubmissionQueue {
  /**
   * Counts of the writes that are durable (`#retired`), were handed to the device (`#accepted`) and were queued
   * (`#pushed`). The counts wrap at 32 bits; apart from that, retired <= accepted <= pushed.
   */
  #retired = 0;
  #accepted = 0;
  #pushed = 0;
  #bytesInFlight = 0;
  readonly #chunks = new Int32Array(ENTRIES);
  readonly #offsets = new Int32Array(ENTRIES);
  readonly #sizes = new Int32Array(ENTRIES);
  readonly #records = new Int32Array(ENTRIES);
  readonly #segments = new Int32Array(ENTRIES);

  get inFlight(): number {
    return (this.#accepted - this.#retired) | 0;
  }

  get waiting(): number {
    return (this.#pushed - this.#accepted) | 0;
  }

  /**
   * True if the device should be given another write. Many small writes may be in flight at once, but only a few large
   * ones.
   */
  get canAccept(): boolean {
    const inFlight = this.inFlight;
    if (inFlight >= SUBMISSIONS_IN_FLIGHT_MAX) return false;
    return inFlight < BULK_IN_FLIGHT_MAX || this.#bytesInFlight < BULK_BYTES;
  }

  /**
   * Queues a finished submission (device write). It has `size` bytes without padding, lies at `offset` in the memory
   * chunk `chunk`, and is written at the same offset of segment number `segment`.
   */
  push(chunk: number, offset: number, size: number, records: number, segment: number): void {
    assert(((this.#pushed - this.#retired) | 0) < ENTRIES, 'the submission queue must hold all closed submissions');
    assert(records > 0, 'a submission must hold at least one record');
    assert(segment >= 0, 'a segment number must not be negative');
    const entry = this.#pushed & ENTRY_MASK;
    this.#chunks[entry] = chunk;
    this.#offsets[entry] = offset;
    this.#sizes[entry] = size;
    this.#records[entry] = records;
    this.#segments[entry] = segment;
    this.#pushed = (this.#pushed + 1) | 0;
  }

  /**
   * Returns the queue index of the oldest write that is waiting for the device. Pass the index to `chunkAt`, `offsetAt`
   * and the other accessors.
   */
  first(): number {
    assert(this.waiting > 0, 'a submission must be waiting');
    return this.#accepted & ENTRY_MASK;
  }

  chunkAt(entry: number): number {
    return this.#chunks[entry];
  }

  offsetAt(entry: number): number {
    return this.#offsets[entry];
  }

  sizeAt(entry: number): number {
    return this.#sizes[entry];
  }

  recordsAt(entry: number): number {
    return this.#records[entry];
  }

  segmentAt(entry: number): number {
    return this.#segments[entry];
  }

  /** Records that the device has accepted the oldest waiting write, which is now in flight. */
  accept(): void {
    assert(this.waiting > 0, 'a submission must be waiting');
    this.#bytesInFlight += this.#sizes[this.#accepted & ENTRY_MASK];
    this.#accepted = (this.#accepted + 1) | 0;
  }

  /** Records that the oldest write in flight is durable, and returns its queue index. */
  retire(): number {
    assert(this.inFlight > 0, 'a submission must be in flight');
    const entry = this.#retired & ENTRY_MASK;
    this.#bytesInFlight -= this.#sizes[entry];
    this.#retired = (this.#retired + 1) | 0;
    return entry;
  }
}
