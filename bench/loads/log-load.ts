/**
 * A load generator for the write-ahead log. It appends values of equal size, submits each to the disk separately, and
 * times each until it is durable. When the maximum number of writes is in flight, it sleeps until the device wakes it,
 * as an engine worker does. Polling instead would occupy the core on which the kernel completes the writes.
 * @hot
 */

import { assert } from '../../src/base/assert.ts';
import { crc32c } from '../../src/base/crc32c.ts';
import { Histogram } from '../../src/base/histogram.ts';
import { PARK_US_MAX } from '../../src/base/limits.ts';
import { M_BALLOT, M_EPOCH, M_KIND, M_SEQUENCE, M_SLOT, M_VALUE_CRC, M_VALUE_LENGTH } from '../../src/paxos/message.ts';
import type { Sleeper } from '../../src/rings/doorbell.ts';
import { KIND_VOTE } from '../../src/storage/wal/format.ts';
import { HEADER_FIELDS, HEADER_GROUP, type Wal } from '../../src/storage/wal/wal.ts';
import type { LogTarget } from './log-target.ts';

/**
 * The capacity of the circular buffers that track appends in flight. It must be a power of two and exceed every queue
 * depth.
 */
const PENDING = 64;
const PENDING_MASK = PENDING - 1;
const BALLOT = 1 << 20;

export class LogLoad {
  /** The number of write requests that the log device has accepted. */
  submissions = 0;
  /**
   * Whether appends are timed. It is set to false while heap allocation is measured, because reading the clock
   * allocates.
   */
  isTimed = true;
  /**
   * The microseconds spent in each call of `log.submit`. With a synchronous log device, this includes the disk write
   * itself.
   */
  readonly submitLatency = new Histogram();
  readonly #value: Uint8Array;
  readonly #depth: number;
  readonly #latency: Histogram;
  readonly #header = new Float64Array(HEADER_FIELDS);
  /** The start time and end position of each append that is not yet durable. */
  readonly #starts = new Float64Array(PENDING);
  readonly #ends = new Float64Array(PENDING);
  #head = 0;
  #tail = 0;

  constructor(value: Uint8Array, depth: number, latency: Histogram) {
    assert(depth >= 1 && depth < PENDING, 'the depth must be at least 1 and below PENDING');
    this.#value = value;
    this.#depth = depth;
    this.#latency = latency;
    this.#header[M_KIND] = KIND_VOTE;
    this.#header[HEADER_GROUP] = 0;
    this.#header[M_EPOCH] = 1;
    this.#header[M_BALLOT] = BALLOT;
    this.#header[M_VALUE_LENGTH] = value.length;
    this.#header[M_VALUE_CRC] = crc32c(value, 0, value.length, 0);
  }

  /** Appends `count` values and waits until all are durable. */
  run({ log, sleeper }: Pick<LogTarget, 'log' | 'sleeper'>, count: number): void {
    const alone = this.#depth === 1;
    for (let appended = 0; appended < count;) {
      const hasAppended = this.#tail - this.#head < this.#depth && this.#append(log, alone);
      if (hasAppended) appended++;
      this.submissions += log.submit(alone);
      if (!this.#reap(log) && !hasAppended) this.#sleep(log, sleeper);
    }
    while (this.#head !== this.#tail) {
      this.submissions += log.submit(false);
      if (!this.#reap(log)) this.#sleep(log, sleeper);
    }
  }

  #append(log: Wal, alone: boolean): boolean {
    const start = this.isTimed ? performance.now() : 0;
    const at = log.stage(this.#value.length);
    if (at < 0) return false;
    log.stagedBytes.set(this.#value, at);
    this.#header[M_SLOT] += 1;
    this.#header[M_SEQUENCE] += 1;
    log.append(this.#header);
    const entry = this.#tail & PENDING_MASK;
    this.#starts[entry] = start;
    this.#ends[entry] = log.appendedPosition;
    this.#tail++;
    if (this.isTimed) this.#submitTimed(log, alone);
    else this.submissions += log.submit(alone);
    return true;
  }

  #submitTimed(log: Wal, alone: boolean): void {
    const start = performance.now();
    const made = log.submit(alone);
    if (made > 0) this.submitLatency.record((performance.now() - start) * 1e3);
    this.submissions += made;
  }

  #sleep(log: Wal, sleeper: Sleeper): void {
    assert(log.device.error() === 0, 'the log device must not report an error');
    sleeper.prepare();
    if (this.#reap(log)) sleeper.cancel();
    else sleeper.park(PARK_US_MAX);
  }

  /** Polls the log for completed writes and records their latencies. Returns true if an append became durable. */
  #reap(log: Wal): boolean {
    if (!log.poll()) return false;
    const now = this.isTimed ? performance.now() : 0;
    const durable = log.durablePosition;
    while (this.#head !== this.#tail && this.#ends[this.#head & PENDING_MASK] <= durable) {
      this.#latency.record((now - this.#starts[this.#head & PENDING_MASK]) * 1e3);
      this.#head++;
    }
    return true;
  }
}
