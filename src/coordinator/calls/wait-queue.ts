/**
 * Holds the calls that wait to enter a lane, oldest first. No worker has seen them, so each can fail without effect.
 *
 * Normally a call waits here only for space. Under overload, the worker leaves the calls beyond its window in the lane
 * (replica/requests/lane-window.ts), which costs a burst nothing. If one of them nears its deadline or is aborted, or an
 * urgent call arrives, they move here. The lane is then *metered* until the queue is empty: it gets only what the worker
 * takes at once, and a call that would be late is refused unsent if lane-load.ts has evidence of overload.
 */
import { borrowBuffer, returnBuffer } from '../../base/buffer-pool.ts';
import { asOverloaded, type SynodError } from '../../base/errors.ts';
import { LOG_QUEUE_MS } from '../../base/queueing.ts';
import { LANE_BOTTLENECK_WORD } from '../../rings/layout.ts';
import { AbortableCall } from './abortable-call.ts';
import {
  aborted,
  abortedInOverload,
  describeStall,
  full,
  notTaken,
  overloaded,
  unanswered,
  unconfirmed,
  unknownAfterSending,
} from './errors.ts';
import type { LaneClient } from './lane-client.ts';
import { LaneLoad } from './lane-load.ts';
import { failAll, type PendingCall } from './pending-calls.ts';

export interface QueuedCall extends PendingCall {
  bytes: Uint8Array;
}

export interface WaitQueuePorts {
  /** Writes a call into the lane. Returns false if there is no space. */
  enter(call: QueuedCall): boolean;
  /** Returns an error if the state has no space for the command. */
  refusal(command: Uint8Array): SynodError | undefined;
  /** Returns what may enter the lane in place of such a command, if anything. */
  trialOf(command: Uint8Array, refusal: SynodError): Uint8Array | undefined;
  /** Ends a call for which there is no space. Its bytes are valid only until this returns. */
  refuse(call: QueuedCall, refusal: SynodError): void;
  /** Returns a sentence that names an outage, if one is known. */
  timeoutCause(): string | undefined;
  onRefused(count: number, bottleneck: number): void;
  /** Returns the number of callers' calls that a request carries (traffic.ts). */
  callsIn(call: QueuedCall): number;
}

/** A forecast visits every waiting call, so it is repeated only after this time. */
const FORECAST_PAUSE_MS = 25;
/** A caller that has only stopped sending looks as if it were gone, so its calls are dropped only after this long. */
const GONE_AFTER_MS = 1000;
const NEVER = Number.POSITIVE_INFINITY;

export class WaitQueue {
  readonly load: LaneLoad;
  /** The number of callers' calls that the waiting requests carry. */
  carried = 0;
  readonly #lane: LaneClient;
  readonly #sizeMax: number;
  readonly #ports: WaitQueuePorts;
  /** A call with a signal is keyed by its `AbortableCall`, so that it can be removed when it is aborted. */
  #calls = new Map<object, QueuedCall>();
  #isMetered = false;
  #meteredAt = 0;
  #nextForecastAt = 0;
  /** The calls that were refused because of overload and have not been reported to `onRefused`. */
  #refused = 0;

  constructor(lane: LaneClient, sizeMax: number, ports: WaitQueuePorts) {
    this.load = new LaneLoad(lane.words);
    this.#lane = lane;
    this.#sizeMax = sizeMax;
    this.#ports = ports;
  }

  get size(): number {
    return this.#calls.size;
  }

  get isMetered(): boolean {
    return this.#isMetered;
  }

  /** True if a new call may enter the lane without waiting here. */
  letsPass(isUrgent: boolean): boolean {
    return this.#isMetered ? isUrgent : this.#calls.size === 0;
  }

  /** Queues a call with a copy of its bytes, or fails it if the queue is full. */
  add(call: QueuedCall, isUrgent: boolean): void {
    const overtakes = isUrgent && this.#isMetered;
    // The calls that wait in place of the lane's free space do not count.
    const sizeMax = this.#sizeMax + (this.#isMetered ? this.#lane.writer.roomFor(call.bytes.length) : 0);
    if ((overtakes ? 0 : this.size) >= sizeMax) {
      // A single burst can fill the queue before the shard has had time to show progress.
      const isOverloaded = this.#outage() === undefined;
      if (isOverloaded) this.#refused += 1;
      const error = full(this.#sizeMax);
      call.receiver.fail(call.context, isOverloaded ? asOverloaded(error) : error);
      return;
    }
    call.bytes = pooledCopy(call.bytes);
    if (overtakes) this.addFirst([call]);
    else this.#append(call);
  }

  /** Queues calls ahead of those that wait. */
  addFirst(calls: readonly QueuedCall[]): void {
    for (const call of calls.concat(this.takeAll())) this.#append(call);
  }

  #append(call: QueuedCall): void {
    this.#calls.set(call.receiver instanceof AbortableCall ? call.receiver : call, call);
    this.carried += this.#ports.callsIn(call);
  }

  /** Returns false if no such call waits. */
  #delete(key: object): boolean {
    const call = this.#calls.get(key);
    if (call !== undefined) this.carried -= this.#ports.callsIn(call);
    return this.#calls.delete(key);
  }

  takeAll(): QueuedCall[] {
    const calls = [...this.#calls.values()];
    this.#calls = new Map();
    this.carried = 0;
    return calls;
  }

  /** Begins to meter the lane, if any call waits. */
  meter(): void {
    if (this.#isMetered || this.size === 0) return;
    this.#isMetered = true;
    this.#meteredAt = performance.now();
  }

  /** Ends the metering if no call waits, and reports the refusals. */
  endPoll(): void {
    this.#isMetered &&= this.size > 0;
    if (this.#refused === 0) return;
    this.#ports.onRefused(this.#refused, this.#lane.words[LANE_BOTTLENECK_WORD]);
    this.#refused = 0;
  }

  /** Fails a call whose signal was aborted, whether it waits here or has been sent. */
  abort(call: AbortableCall): void {
    const { shard, isReads } = this.#lane;
    const wasSent = !this.#delete(call);
    const isOverloaded = call.use.hasTimedOut && this.#noteMissed();
    if (isOverloaded) this.load.guess.learn(call.use, wasSent);
    if (isOverloaded && !wasSent) {
      this.#refused += 1;
      call.fail(undefined, abortedInOverload(shard));
      return;
    }
    const error = wasSent && !isReads ? unknownAfterSending('was aborted') : aborted();
    call.fail(undefined, isOverloaded ? asOverloaded(error) : error);
  }

  /** Fails the calls whose callers have left. */
  dropGone(): void {
    const gone: QueuedCall[] = [];
    for (const [key, call] of this.#calls)
      if (call.receiver.isGone?.(call.context) === true && this.#delete(key)) gone.push(call);
    if (gone.length > 0) failAll(gone, aborted());
  }

  /**
   * Moves calls into the lane for as long as they fit. A call is refused if the state has filled up while it waited, or if
   * the lane sheds and the call has too little time left. Returns the number of calls handled.
   */
  admit(): number {
    let handled = 0;
    const refused: [QueuedCall, SynodError][] = [];
    const late: QueuedCall[] = [];
    const { now, marginMs } = this.load;
    const soonest = this.#isMetered && this.#sheds() ? now + marginMs : 0;
    // A call that has missed its deadline may only have been less patient. Those that outlast the backlog are spared.
    const spared = soonest === 0 ? 0 : Math.min(soonest, this.#backlogEnd());
    const dropsGone = this.#isMetered && now - this.#meteredAt > GONE_AFTER_MS;
    for (const [key, call] of this.#calls) {
      const hasTurn = !(this.#isMetered && this.#lane.writer.isWindowFull);
      // Until its turn, a call may still outlive a wrong guess.
      if (call.deadline < spared || (hasTurn && this.#guessedDeadline(call) < soonest)) {
        this.#delete(key);
        late.push(call);
        continue;
      }
      if (!hasTurn) break;
      const isGone = dropsGone && call.receiver.isGone?.(call.context) === true;
      const refusal = isGone ? aborted() : this.#refusalOf(call);
      if (refusal !== undefined) refused.push([call, refusal]);
      else if (!this.#ports.enter(call)) break;
      this.#delete(key);
      if (refusal === undefined) returnBuffer(call.bytes);
      handled += 1;
    }
    for (const [call, refusal] of refused) {
      if (refusal.code === 'ERR_SYNOD_STATE_FULL') this.#ports.refuse(call, refusal);
      else call.receiver.fail(call.context, refusal);
      returnBuffer(call.bytes);
    }
    if (late.length > 0) this.#refuse(late, this.#isOverloaded());
    return handled + late.length;
  }

  /** A call that can be tried keeps its place, with other bytes. */
  #refusalOf(call: QueuedCall): SynodError | undefined {
    const refusal = this.#ports.refusal(call.bytes);
    const trial = refusal && this.#ports.trialOf(call.bytes, refusal);
    if (trial === undefined) return refusal;
    returnBuffer(call.bytes);
    call.bytes = trial;
    return undefined;
  }

  /** Returns when the calls that wait will be done, or Infinity if that is unknown. */
  #backlogEnd(): number {
    const [{ inFlight, writer }, [oldest]] = [this.#lane, this.#calls.values()];
    return this.load.endOf(inFlight + this.size, writer.usedBytes + this.size * oldest.bytes.length) || NEVER;
  }

  /** Returns the guessed deadline of the oldest call's signal, or Infinity. */
  #guessedDeadline({ receiver, bytes }: QueuedCall): number {
    if (!(receiver instanceof AbortableCall)) return NEVER;
    return this.load.guessDeadline(receiver.use, this.size, this.size * bytes.length);
  }

  /** True if late calls must be refused. Waiting for a missed deadline would leave a window of unknown outcomes. */
  #sheds(): boolean {
    const { load } = this;
    if (load.isShedding) return true;
    if (!load.isLoaded || load.now < this.#nextForecastAt) return false;
    const [oldest] = this.#calls.values();
    if (oldest.deadline >= load.now + load.marginMs) return false;
    this.#nextForecastAt = load.now + FORECAST_PAUSE_MS;
    let [calls, bytes] = [this.#lane.inFlight, this.#lane.writer.usedBytes];
    for (const call of this.#calls.values()) {
      calls += 1;
      bytes += call.bytes.length;
      if (call.deadline < load.endOf(calls, bytes)) return this.#noteMissed();
    }
    return false;
  }

  /** Removes the calls whose deadline has passed. Returns them, and the earliest deadline of the others. */
  removeExpired(now: number): { late: QueuedCall[]; nextDeadline: number } {
    const late: QueuedCall[] = [];
    let nextDeadline = Number.POSITIVE_INFINITY;
    for (const [key, call] of this.#calls) {
      if (call.deadline > now) nextDeadline = Math.min(nextDeadline, call.deadline);
      else if (this.#delete(key)) late.push(call);
    }
    return { late, nextDeadline };
  }

  /** Fails removed calls whose time is up. */
  refuseLate(calls: readonly QueuedCall[]): void {
    if (calls.length > 0) this.#refuse(calls, this.#noteMissed());
  }

  /** An early refusal is no missed deadline, or the shedding would keep itself alive. */
  #refuse(calls: readonly QueuedCall[], isOverloaded: boolean): void {
    const { shard, words } = this.#lane;
    if (isOverloaded) this.#refused += calls.length;
    failAll(calls, isOverloaded ? overloaded(shard, words[LANE_BOTTLENECK_WORD]) : notTaken(shard, this.#outage()));
  }

  /** Fails calls that were sent and have timed out. */
  failUnanswered(calls: readonly PendingCall[]): void {
    if (calls.length === 0) return;
    const { shard, isReads } = this.#lane;
    const [isOverloaded, cause] = [this.#noteMissed(), this.#outage()];
    for (const { receiver, context } of calls) {
      const error = isReads ? unanswered(shard, cause) : unconfirmed(shard, cause);
      receiver.fail(context, isOverloaded ? asOverloaded(error) : error);
    }
  }

  /** Notes that calls have run out of time, and returns true if the cause is overload. */
  #noteMissed(): boolean {
    const isOverloaded = this.#isOverloaded();
    if (isOverloaded) this.load.onMissed();
    return isOverloaded;
  }

  #isOverloaded(): boolean {
    return this.load.isLoaded && this.#ports.timeoutCause() === undefined;
  }

  /** Returns a sentence that describes the outage, if there seems to be one. */
  #outage(): string | undefined {
    const { isLoaded, stalledMs, marginMs } = this.load;
    const isStalled = !isLoaded && stalledMs > LOG_QUEUE_MS + marginMs;
    return this.#ports.timeoutCause() ?? (isStalled ? describeStall(stalledMs) : undefined);
  }
}

function pooledCopy(bytes: Uint8Array): Uint8Array {
  const copy = borrowBuffer(bytes.length);
  copy.set(bytes);
  return copy;
}
