/**
 * Limits the work that a client has in flight to one shard. Beyond the shard's or the link's capacity, calls then wait in
 * the client, where they can be refused unsent. In a socket they could only time out, and would still be executed.
 *
 * By Little's law, `amount × target / latency` units take the target time. Answers that come quickly therefore open the
 * window at once, and it limits nothing below the capacity.
 */
import { timedOutUnsent } from '../../api/deadline.ts';
import { SynodError } from '../../base/errors.ts';
import { REMOTE_QUEUE_MS_MAX, REMOTE_QUEUE_MS_MIN, REMOTE_QUEUE_SHARE } from '../../base/queueing.ts';
import type { Batch } from './batcher.ts';
import { NODE_SHARE } from './http-client.ts';

/** The most time that is set aside for a request that queues longer than the recent ones. */
const MARGIN_MS_MAX = 500;

export class RequestWindow {
  size: number;
  readonly #sizeMin: number;
  /** The part of the latency that a smaller window does not remove. */
  #baseMs = Number.POSITIVE_INFINITY;
  /** The latencies of the last three round trips, and their median. One slow round trip, as in a failover, is no load. */
  readonly #rounds = [0, 0, 0];
  #latencyMs = 0;
  #roundEndMs = Number.NEGATIVE_INFINITY;
  #answeredAtMs = Number.NEGATIVE_INFINITY;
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

  /** Notes that the shard has served a request. `amount` was in flight once that request was sent. */
  onAnswer(amount: number, sentAtMs: number, timeoutMs: number): void {
    this.#answeredAtMs = performance.now();
    const ms = Math.max(1, this.#answeredAtMs - sentAtMs);
    const queueMs = Math.min(Math.max(REMOTE_QUEUE_SHARE * timeoutMs, REMOTE_QUEUE_MS_MIN), REMOTE_QUEUE_MS_MAX);
    this.#baseMs = Math.min(this.#baseMs, ms);
    this.#hasMissed = false;
    if (sentAtMs >= this.#roundEndMs) this.#endRound(ms);
    const wasSlow = this.#slow !== undefined;
    if (ms > this.#baseMs + queueMs) this.#noteSlow(amount, ms);
    const targetMs = this.#baseMs + queueMs;
    const fits = (amount * targetMs) / ms;
    if (ms <= targetMs) {
      this.#slow = undefined;
      // Rounding up lets a window of one grow on a long route.
      this.size = Math.max(this.size, Math.ceil(fits));
      return;
    }
    // One slow answer does not show its cause. Twice the work does, by taking longer or not.
    this.size = Math.min(this.size, Math.max(this.#sizeMin, wasSlow ? Math.floor(fits) : 2 * amount));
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
  onFailure(sentAtMs: number, deadline: number): boolean {
    const isMissed = performance.now() > (sentAtMs + deadline) / 2;
    this.#hasMissed ||= isMissed;
    return isMissed;
  }

  /** Shrinks the window after a request of this size has missed its deadline. */
  shrink(amount: number): void {
    this.size = Math.max(this.#sizeMin, Math.min(this.size, amount >> 2));
  }

  /** Returns the error of a batch that has waited too long. It names overload unless the shard served nothing meanwhile. */
  refusalOf(batch: Batch): SynodError {
    return this.#hasServedDuring(batch) ? overloadedUnsent(batch.target.shard) : timedOutUnsent();
  }

  #hasServedDuring({ deadline, timeoutMs }: Batch): boolean {
    return this.#answeredAtMs > deadline - timeoutMs;
  }

  /** True if a batch that has waited has too little time left. Otherwise each would be sent just before its deadline. */
  isTooLate(batch: Batch): boolean {
    const marginMs = Math.min(Math.max(0, this.#latencyMs - this.#baseMs), MARGIN_MS_MAX);
    const neededMs = (this.#latencyMs + marginMs) / NODE_SHARE;
    const leftMs = batch.deadline - performance.now();
    return this.#hasMissed ? leftMs < batch.timeoutMs / 2 : this.#hasServedDuring(batch) && leftMs < neededMs;
  }
}

export function overloadedUnsent(shard: number): SynodError {
  return new SynodError(
    'ERR_SYNOD_TIMEOUT',
    `The call was not sent, because shard ${shard} or the link to it is overloaded and would not have answered in time. ` +
      'Retry it later, send fewer calls, or raise the timeout.',
  );
}

/** True if the shard has executed the command or query. */
export const isServed = (result: Uint8Array | SynodError): boolean =>
  result instanceof Uint8Array || result.code === 'ERR_SYNOD_REJECTED';
