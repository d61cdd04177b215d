/**
 * Limits the calls and bytes of one lane that its worker has taken and not yet applied or answered, so that a call waits
 * in the log for about LOG_QUEUE_MS at most. The others stay in the lane, from which the client can still withdraw them
 * (coordinator/calls/wait-queue.ts). timed-call.ts measures the latency, and call-cost.ts the cost of a call.
 * Each limit follows Little's law:
 *
 *   limit = amount in flight × target / latency          target = LOG_QUEUE_MS + 2 × the latency without load
 *
 * The limit of calls protects the machine, and that of bytes the links and disks. The worker decides, and not the client,
 * so the pipeline stays full while the calling thread is busy.
 * @hot
 */
import { SESSION_INFLIGHT_MAX } from '../../base/limits.ts';
import { firstWindowBytes, LOG_QUEUE_MS } from '../../base/queueing.ts';
import type { LaneReader } from '../../rings/lane-reader.ts';
import {
  BOTTLENECK_DISK,
  BOTTLENECK_MACHINE,
  BOTTLENECK_PEERS,
  LANE_BOTTLENECK_WORD,
  LANE_LATENCY_MS_WORD,
  LANE_LOAD_SIGNS_WORD,
  LANE_SURE_LATENCY_MS_WORD,
  LANE_WINDOW_BYTES_WORD,
  LANE_WINDOW_CALLS_WORD,
} from '../../rings/layout.ts';
import { CallCost } from './call-cost.ts';
import { TimedCall } from './timed-call.ts';

/** A limit grows to at most this multiple of an amount that has been in flight. */
const GROWTH_MAX = 4;
/** A burst begins with this many calls, or with as many as took FIRST_WORK_MS recently if those are fewer. */
export const FIRST_CALLS = 256;
const FIRST_WORK_MS = 50;
/**
 * However slow others make the shard, a lane keeps this much work and this many bytes in flight. The work is added at
 * each adaptation, so that busy lanes converge on equal shares.
 */
const WORK_MS_MIN = 2;
export const BYTES_MIN = 1 << 14;
const BYTES_MAX = 1 << 30;
/**
 * The next calls may cost more than the last, so a limit of calls that is hardly used starts over after this time, or
 * after UNUSED_LATENCIES if that is longer. Growing again then costs about 1 % of the time.
 */
const UNUSED_MS = 250;
const UNUSED_LATENCIES = 100;
/** An iteration in which the machine runs for longer than this holds a command or a timer that cannot be interrupted. */
const LONG_STEP_MS = 50;
/** Work that has waited for this long shows that the shard is loaded. */
const LOADED_MS = 50;

/** What the windows of a group need to know besides their lanes. */
export interface WindowSurroundings {
  /** Monotonic milliseconds. */
  readonly clockMs: Float64Array;
  /** The time for which the worker has run users' machines. It is undefined for the kv machine alone. */
  readonly machineMs: Float64Array | undefined;
  /** The time of two small writes to the WAL and of the round trips of a call, in whole milliseconds. */
  readonly idleLatencyMs: number;
  /** The time of the most recently sampled write to the WAL, in whole milliseconds. */
  readonly flushMs: number;
  /** How long a chosen slot has been waiting for the machine, in whole milliseconds. */
  readonly applyLagMs: number;
}

// Indexes into `#values`.
const CALLS = 0;
const BYTES = 1;
/** One more than the number of the last call that was taken. */
const TAKEN_END = 2;
/** The time of the last update that found the limit of calls in use. */
const USED_AT = 3;
const LATENCY = 4;
/** The least latency of a small amount while the machine was mostly idle, or 0. It covers the disks of other members. */
const LEAST_LATENCY = 5;
const BASE_LATENCY = 6;
const LAST_LATENCY = 7;
const FIELDS = 8;

export class LaneWindow {
  readonly #cost = new CallCost();
  readonly #timed = new TimedCall();
  readonly workMs = this.#cost.workMs;
  /** One more than the number of the last call that was applied or answered. */
  readonly #doneEnd = new Float64Array(1);
  readonly #reader: LaneReader;
  readonly #values = new Float64Array(FIELDS);
  /** True if the last update found no call in flight, and left the client's window open. */
  #isSettled = false;
  /** True once a large amount has been slow. Until then, a quick answer restores the first window of bytes. */
  #isRateKnown = false;

  constructor(reader: LaneReader) {
    this.#reader = reader;
    this.restart();
  }

  /** Forgets the calls in flight when the lane gets a new route. Their cost is kept, because a failover does not change it. */
  restart(): void {
    const values = this.#values;
    const { routedNumber } = this.#reader;
    // `workMs` includes the commands that were applied here while another replica served the lane.
    if (this.workMs[0] > 0) this.#cost.calls[0] += Math.max(0, routedNumber - this.#doneEnd[0]);
    this.#cost.fade();
    this.#doneEnd[0] = routedNumber;
    values[TAKEN_END] = 0;
    this.#timed.isRunning = false;
    values[USED_AT] = Number.NEGATIVE_INFINITY;
    this.#isSettled = false;
  }

  /**
   * Sets what the reader may take in this iteration. `doneEnd[0]` is one more than the number of the last call that is
   * applied or answered. While `isShut` is true the shard takes no commands, which the client must know.
   */
  update(doneEnd: Float64Array, around: WindowSurroundings, isShut: boolean): void {
    const values = this.#values;
    const reader = this.#reader;
    const timed = this.#timed;
    const takenEnd = reader.takenEnd[0];
    const before = Math.max(0, takenEnd - this.#doneEnd[0]);
    if (!timed.isRunning && takenEnd > values[TAKEN_END] && before > 0)
      timed.start(reader.takenEnd, before | 0, reader.takenBytes);
    timed.advance(around.clockMs, around.machineMs);
    values[TAKEN_END] = takenEnd;
    const now = around.clockMs[0];
    if (2 * GROWTH_MAX * before >= values[CALLS] && before > 0) values[USED_AT] = now;
    if (doneEnd[0] > this.#doneEnd[0]) {
      this.#cost.calls[0] += doneEnd[0] - this.#doneEnd[0];
      this.#doneEnd[0] = doneEnd[0];
    }
    const inFlight = Math.max(0, takenEnd - this.#doneEnd[0]);
    // The sizes of single calls are not kept, so each counts as an equal share.
    if (inFlight < before || inFlight === 0) reader.takenBytes = ((reader.takenBytes * inFlight) / (before || 1)) | 0;
    if (values[LAST_LATENCY] === 0) values[BYTES] = firstWindowBytes(around.idleLatencyMs);
    if (timed.isBefore(this.#doneEnd)) this.#adapt(around);
    // A window that stays shut shows no progress.
    const shuts = isShut && reader.words[LANE_WINDOW_CALLS_WORD] !== 0;
    if (shuts || (timed.hasMachineRun && around.applyLagMs >= LOADED_MS)) this.#signalLoad();
    const isOverdue = this.#isOverdue();
    if (isOverdue) values[USED_AT] = now;
    if (now - values[USED_AT] > Math.max(UNUSED_MS, UNUSED_LATENCIES * values[BASE_LATENCY])) this.#startOver(around);
    // The cost of the calls is known long before the timed one returns.
    values[CALLS] = Math.min(values[CALLS], this.#callsIn(LOG_QUEUE_MS + 2 * values[BASE_LATENCY]));
    const calls = (isOverdue ? Math.min(values[CALLS], inFlight) : values[CALLS]) | 0;
    reader.callsLeft = (calls - inFlight) | 0;
    reader.bytesLeft = (values[BYTES] - reader.takenBytes) | 0;
    this.#publish(LANE_WINDOW_CALLS_WORD, isShut ? 0 : calls);
    // A lane that has no space must count as overloaded too.
    this.#publish(LANE_WINDOW_BYTES_WORD, Math.min(values[BYTES], reader.capacity >>> 1) | 0);
    if (isShut) this.#publish(LANE_BOTTLENECK_WORD, BOTTLENECK_MACHINE);
    this.#isSettled = inFlight === 0 && !timed.isRunning && !isShut;
  }

  /**
   * Returns true if the lane is empty and needs no update, as most lanes do in most iterations. A call that arrives during
   * this iteration then waits for the next, for which its client rings.
   */
  skipIfIdle(): boolean {
    const reader = this.#reader;
    if (!this.#isSettled || reader.takenBytes !== 0 || reader.available() !== 0) return false;
    reader.callsLeft = 0;
    return true;
  }

  /**
   * True if the machine holds up the timed call beyond the target. The lane may then not add to its calls in flight.
   * Otherwise each of a worker's many lanes could take a whole window before it learns of the work of the others.
   * After a rewind the timed call may be lost, so it does not count until it has been taken again.
   */
  #isOverdue(): boolean {
    const timed = this.#timed;
    return timed.isBefore(this.#reader.takenEnd) && timed.isMachineBusy && timed.elapsedMs > this.#targetMs();
  }

  /** The latency that the timed call may have. A smaller window would not shorten its wait for a long command. */
  #targetMs(): number {
    const values = this.#values;
    return LOG_QUEUE_MS + 2 * (values[BASE_LATENCY] + Math.max(0, this.#timed.longestStepMs - LONG_STEP_MS));
  }

  #startOver({ machineMs }: WindowSurroundings): void {
    const values = this.#values;
    const first = Math.min(FIRST_CALLS, this.#callsIn(FIRST_WORK_MS + values[BASE_LATENCY]));
    values[CALLS] = machineMs === undefined ? SESSION_INFLIGHT_MAX : first;
  }

  /** The number of calls that take the machine `ms`, by their recent cost, but at least 1. */
  #callsIn(ms: number): number {
    return Math.max(1, ms * this.#cost.callsPerMs);
  }

  /** Sets both limits from the latency of the timed call. */
  #adapt(around: WindowSurroundings): void {
    const values = this.#values;
    const timed = this.#timed;
    const ms = Math.max(timed.elapsedMs, 0.001);
    const isMachine = timed.isMachineBusy;
    timed.isRunning = false;
    if (!isMachine && timed.bytes <= 2 * BYTES_MIN) values[LEAST_LATENCY] = Math.min(values[LEAST_LATENCY] || ms, ms);
    values[BASE_LATENCY] = Math.max(values[LEAST_LATENCY], around.idleLatencyMs);
    const share = this.#targetMs() / ms;
    // A lane that gets few turns would keep the average of its earlier, cheap calls for a long time.
    const latest = this.#cost.latestCallsPerMs;
    this.#cost.fade();
    // A full window counts with its fraction of a call, or a small one could never grow.
    const calls = Math.max(timed.calls, timed.calls + 1 > values[CALLS] ? values[CALLS] : 0);
    const extra = WORK_MS_MIN * Math.min(this.#cost.callsPerMs, latest);
    if (share >= 1) {
      const growth = Math.min(share, GROWTH_MAX);
      values[CALLS] = Math.max(values[CALLS], Math.min(share * calls + extra, GROWTH_MAX * calls));
      values[BYTES] = Math.min(Math.max(values[BYTES], growth * timed.bytes), BYTES_MAX);
      if (!this.#isRateKnown) values[BYTES] = Math.max(values[BYTES], firstWindowBytes(around.idleLatencyMs));
    } else {
      this.#isRateKnown ||= timed.bytes >= BYTES_MIN;
      values[CALLS] = Math.min(Math.min(values[CALLS], share * calls) + extra, GROWTH_MAX * values[CALLS]);
      values[BYTES] = Math.min(values[BYTES], Math.max(share * timed.bytes, BYTES_MIN));
    }
    values[CALLS] = Math.max(1, Math.min(values[CALLS], SESSION_INFLIGHT_MAX));
    // A single stall must not make the client refuse the calls that have waited for its end.
    values[LATENCY] = Math.max(0.8 * values[LATENCY], Math.min(ms, LOG_QUEUE_MS + 2 * values[LATENCY]));
    this.#publish(LANE_LATENCY_MS_WORD, values[LATENCY] | 0);
    const sureMs = Math.min(ms, values[LAST_LATENCY]);
    values[LAST_LATENCY] = ms;
    this.#publish(LANE_SURE_LATENCY_MS_WORD, sureMs | 0);
    if (sureMs > LOADED_MS + 2 * values[BASE_LATENCY]) this.#signalLoad();
    const other = 2 * around.flushMs > ms ? BOTTLENECK_DISK : BOTTLENECK_PEERS;
    if (4 * ms > LOG_QUEUE_MS) this.#publish(LANE_BOTTLENECK_WORD, isMachine ? BOTTLENECK_MACHINE : other);
  }

  /** Notifies the client that the shard makes progress while work queues (coordinator/calls/lane-load.ts). */
  #signalLoad(): void {
    this.#publish(LANE_LOAD_SIGNS_WORD, (this.#reader.words[LANE_LOAD_SIGNS_WORD] + 1) & 0xffffff);
  }

  /** An unchanged word is not written, so that its cache line stays shared with the client. */
  #publish(word: number, value: number): void {
    const { words } = this.#reader;
    if (words[word] !== value) Atomics.store(words, word, value);
  }
}
