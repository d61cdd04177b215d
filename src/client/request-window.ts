/**
 * Limits the work that a client has in flight to one shard. Beyond the shard's or the link's capacity, calls then wait in
 * the client, where they can be refused unsent. In a socket they could only time out, and would still be executed.
 *
 * By Little's law, `amount × target / latency` units take the target time. Answers that come quickly therefore open the
 * window at once, and it limits nothing below the capacity.
 */
import { type Limits, timedOutUnsent } from '../api/deadline.ts';
import { refusedForOverload } from '../api/overload.ts';
import { exceedsCapacity, TimeoutGuess } from '../api/signal-timeout.ts';
import { asOverloaded, type SynodError } from '../base/errors.ts';
import { PROGRESS_GAP_MS_MAX, REMOTE_QUEUE_MS_MAX, REMOTE_QUEUE_MS_MIN, REMOTE_QUEUE_SHARE } from '../base/queueing.ts';
import type { Batch } from './batcher.ts';
import { NODE_SHARE } from './http-client.ts';

/** The most time that is set aside for a request that queues longer than the recent ones. */
const MARGIN_MS_MAX = 500;

type Patience = Pick<Batch, 'madeAt' | 'timeoutMs' | 'signalUse'>;

export class RequestWindow {
  size: number;
  /** The other window of the same queue. A batch waits behind its requests too. */
  neighbor: RequestWindow = this;
  readonly #sizeMin: number;
  /** The part of the latency that a smaller window does not remove. */
  #baseMs = Number.POSITIVE_INFINITY;
  /** The latencies of the last three round trips, and their median. One slow round trip, as in a failover, is no load. */
  readonly #rounds = [0, 0, 0];
  #latencyMs = 0;
  /** The latency of the last answer, divided by its amount. */
  #unitMs = 0;
  /** The same without the base latency, which is the time that the shard or the link has worked. */
  #unitWorkMs = 0;
  /** The amount of all batches so far, whether they were sent or not. */
  #offered = 0;
  #roundEndMs = Number.NEGATIVE_INFINITY;
  #answeredAtMs = Number.NEGATIVE_INFINITY;
  /** The time of the last answer, or of the last error in which a node reported overload. */
  #progressAtMs = Number.NEGATIVE_INFINITY;
  readonly #guess = new TimeoutGuess();
  /** The last time at which the calls exceeded the capacity, or starved, and the amount offered until then. */
  #overloadedAtMs = Number.NEGATIVE_INFINITY;
  #overloadedAmount = 0;
  /** The last time at which a call was refused, or its signal timed out. */
  #lateAtMs = 0;
  /** True from a missed deadline until the next answer. The latency is unknown meanwhile. */
  #hasMissed = false;
  /** An earlier answer, if all since have been as slow, and the size until then. */
  #slow: { amount: number; ms: number; size: number } | undefined;

  /** Both sizes are in the caller's unit, such as calls or bytes. */
  constructor(size: number, sizeMin: number) {
    this.size = size;
    this.#sizeMin = sizeMin;
  }

  /** True if recent requests have spent a noticeable time in a queue. */
  get isLoaded(): boolean {
    return this.#latencyMs - this.#baseMs > REMOTE_QUEUE_MS_MIN / 2;
  }

  /** Must be called for each new batch. */
  offer(batch: Batch, amount: number): void {
    batch.window = this;
    batch.offeredBefore = this.#offered;
    batch.neighborOfferedBefore = this.neighbor.#offered;
    this.#offered += amount;
  }

  /** A batch can also travel in a request of the other window. */
  #offeredBefore(batch: Batch): number {
    return batch.window === this ? batch.offeredBefore : batch.neighborOfferedBefore;
  }

  /** Notes that the shard has served a request. `amount` was in flight once that request was sent. */
  onAnswer(amount: number, sentAtMs: number, batch: Patience): void {
    // The latencies before a pause say nothing about the present.
    const hasPaused = batch.madeAt - this.#progressAtMs > Math.max(this.#latencyMs, this.#rounds[2]);
    if (hasPaused && !this.#hasMissed) this.#rounds.fill(0);
    this.#answeredAtMs = this.#progressAtMs = performance.now();
    // The guess counts for every answer, or one patient call would open the window too far for the others.
    const timeoutMs = Math.min(batch.timeoutMs, this.#guessAt(sentAtMs).ms);
    const ms = Math.max(1, this.#answeredAtMs - sentAtMs);
    const queueMs = Math.min(Math.max(REMOTE_QUEUE_SHARE * timeoutMs, REMOTE_QUEUE_MS_MIN), REMOTE_QUEUE_MS_MAX);
    this.#baseMs = Math.min(this.#baseMs, ms);
    this.#hasMissed = false;
    // The latencies of calls that cost much more are forgotten too.
    if (4 * ms < this.#latencyMs && (2 * ms) / amount < this.#unitMs) this.#rounds.fill(0);
    const isProportional = this.isLoaded && Math.abs(ms - amount * this.#unitMs) < ms / 4;
    this.#unitMs = ms / amount;
    this.#unitWorkMs = (ms - this.#baseMs) / amount;
    if (sentAtMs >= this.#roundEndMs) this.#endRound(ms);
    // A group can outlast the signals of its calls.
    const wasSlow = this.#slow !== undefined || ms > timeoutMs || batch.signalUse?.hasTimedOut === true;
    if (ms > this.#baseMs + queueMs) this.#noteSlow(amount, ms);
    const targetMs = this.#baseMs + queueMs;
    const fits = (amount * targetMs) / ms;
    if (ms <= targetMs) {
      this.#slow = undefined;
      // Rounding up lets a window of one grow on a long route.
      this.size = Math.max(this.size, Math.ceil(fits));
      return;
    }
    // A latency that has not grown with the work does not show its cause. Twice the work does, by taking longer or not.
    this.size = Math.min(this.size, Math.max(this.#sizeMin, wasSlow || isProportional ? Math.floor(fits) : 2 * amount));
  }

  #endRound(ms: number): void {
    const rounds = this.#rounds;
    this.#roundEndMs = this.#answeredAtMs;
    rounds.copyWithin(0, 1)[2] = ms;
    this.#latencyMs = Math.max(Math.min(rounds[0], rounds[1]), Math.min(Math.max(rounds[0], rounds[1]), ms));
  }

  /** If half or twice the work takes as long, the cause is a slower disk or a longer route, which needs a larger window. */
  #noteSlow(amount: number, ms: number): void {
    const slow = this.#slow;
    if (slow === undefined || Math.abs(ms - slow.ms) > slow.ms / 4) this.#slow = { amount, ms, size: this.size };
    else if (amount <= Math.max(slow.amount / 2, this.#sizeMin) || amount >= 2 * slow.amount) {
      this.#baseMs = Math.min(ms, slow.ms);
      this.size = slow.size;
    }
  }

  /** Notes a request that has failed. Returns true if it had waited for an answer for most of its time. */
  onFailure(error: SynodError, sentAtMs: number, { deadline, signal }: Limits, { madeAt, signalUse }: Batch): boolean {
    const now = performance.now();
    if (error.overloaded) this.#progressAtMs = now;
    const hasTimedOut = signal?.reason?.name === 'TimeoutError';
    if (!hasTimedOut && now <= (sentAtMs + deadline) / 2) return false;
    // A limit that was too short for the route says nothing about the shard.
    if (this.#answeredAtMs >= 0 && now - madeAt < 2 * this.#baseMs) return false;
    this.#hasMissed = true;
    // If calls are sent only just before their signals time out, no answer would ever show the capacity.
    const hasStarved = sentAtMs - madeAt > now - sentAtMs;
    if (hasTimedOut && hasStarved && signalUse !== undefined) {
      this.#noteOverload(now);
      this.#guess.learn(signalUse, true);
    }
    return true;
  }

  /** Shrinks the window after a request of this size has stalled or missed its deadline. */
  shrink(amount: number): void {
    this.size = Math.max(this.#sizeMin, Math.min(this.size, amount >> 2));
  }

  /** Learns from a batch that fails with `error`, if its signal has timed out. */
  noteAbort(batch: Batch, error: SynodError, wasSent: boolean): void {
    if (batch.signalUse?.hasTimedOut !== true) return;
    this.#lateAtMs = performance.now();
    // One slow answer, as after a stall, does not show the capacity.
    if (this.isLoaded && this.#isExceededSince(batch.madeAt, this.#offeredBefore(batch), this.#lateAtMs)) {
      this.#noteOverload(this.#lateAtMs);
      this.#guess.learn(batch.signalUse, wasSent);
    }
    if ([this, this.neighbor].some((window) => window.isLoaded && window.#isServing(batch))) asOverloaded(error);
  }

  /** Returns the error of a batch that has waited too long. It names overload only if the shard is serving. */
  refusalOf(batch: Batch): SynodError {
    this.#lateAtMs = performance.now();
    const isServing = this.neighbor.#isServing(batch) || this.#isServing(batch);
    return isServing ? overloadedUnsent(batch.target.shard) : timedOutUnsent();
  }

  /** True if the shard has made progress recently, and while the batch waited or under a load that explains the gap. */
  #isServing({ madeAt }: Batch): boolean {
    const isRecent = performance.now() - this.#progressAtMs < PROGRESS_GAP_MS_MAX + 2 * this.#latencyMs;
    return isRecent && (this.isLoaded || this.#progressAtMs > madeAt);
  }

  /** True if the calls since then exceed the capacity. */
  #isExceededSince(sinceMs: number, offeredBefore: number, now: number): boolean {
    return exceedsCapacity((this.#offered - offeredBefore) * this.#unitWorkMs, now - sinceMs);
  }

  #noteOverload(now: number): void {
    this.#overloadedAtMs = now;
    this.#overloadedAmount = this.#offered;
  }

  /** Only the calls of a whole period renew the guess, because each burst exceeds the capacity for a moment. */
  #guessAt(now: number): TimeoutGuess {
    if (now - this.#overloadedAtMs > PROGRESS_GAP_MS_MAX + 2 * this.#latencyMs) {
      if (this.#isExceededSince(this.#overloadedAtMs, this.#overloadedAmount, now)) this.#noteOverload(now);
      else this.#guess.forget();
    }
    return this.#guess;
  }

  /**
   * True if a batch that has waited has too little time left. Otherwise each would be sent just before its deadline.
   * `inFlight` is the amount that is ahead of it.
   */
  isTooLate(batch: Batch, inFlight: number): boolean {
    const now = performance.now();
    // A guess refuses only the calls for which the window has no room.
    const isExcess = inFlight + this.#offered - this.#offeredBefore(batch) > this.size;
    const use = isExcess || this.#hasMissed ? batch.signalUse : undefined;
    const timeoutMs = Math.min(batch.timeoutMs, this.#guessAt(now).timeoutOf(use, now));
    const ageMs = now - batch.madeAt;
    // While the other kind of write is refused, this one must not keep the queue too long for it. A wait for only one
    // of its requests is no queue.
    const otherMs = this.neighbor.#lateAtMs > batch.madeAt ? this.neighbor.#neededMs(batch) : Number.NEGATIVE_INFINITY;
    const neededMs = Math.max(this.#neededMs(batch), ageMs > otherMs ? otherMs : Number.NEGATIVE_INFINITY);
    return timeoutMs - ageMs < (this.#hasMissed ? timeoutMs / 2 : neededMs);
  }

  /** The time that a request needs, if an answer has shown that while the batch waited. */
  #neededMs({ madeAt }: Batch): number {
    if (this.#answeredAtMs <= madeAt) return Number.NEGATIVE_INFINITY;
    const marginMs = Math.min(Math.max(0, this.#latencyMs - this.#baseMs), MARGIN_MS_MAX);
    return (this.#latencyMs + marginMs) / NODE_SHARE;
  }
}

export function overloadedUnsent(shard: number): SynodError {
  return refusedForOverload(`shard ${shard} or the link to it`);
}

/** True if the shard has executed the command or query. */
export const isServed = (result: Uint8Array | SynodError): boolean =>
  result instanceof Uint8Array || result.code === 'ERR_SYNOD_REJECTED';
