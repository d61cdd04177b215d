/**
 * Judges the load of a lane's shard by what has happened since the lane was last empty. A full window alone shows
 * nothing: a first window is only a guess, and an outage fills it too.
 *
 *   loaded      the shard has recently made progress while calls queued: a timeout is then called overload
 *   shedding    and a call has recently missed its deadline, or is about to: late calls are then refused early
 */
import { exceedsCapacity, type SignalUse, TimeoutGuess } from '../../api/signal-timeout.ts';
import { PROGRESS_GAP_MS_MAX } from '../../base/queueing.ts';
import {
  LANE_LATENCY_MS_WORD,
  LANE_LOAD_SIGNS_WORD,
  LANE_SURE_LATENCY_MS_WORD,
  LANE_WINDOW_BYTES_WORD,
  LANE_WINDOW_CALLS_WORD,
} from '../../rings/layout.ts';

/**
 * While a lane sheds, a waiting call is sent only if it has this many recent latencies left. Otherwise the oldest call
 * would always enter the log just before its deadline, and none would succeed.
 */
const LATENCIES_LEFT_MIN = 2;
/** The rate of answers is an average over at most about this time. */
const RATE_MS = 1000;
const LONG_AGO = Number.NEGATIVE_INFINITY;

export class LaneLoad {
  readonly guess = new TimeoutGuess();
  /** The time of the last `observe`. */
  now = 0;
  readonly #words: Int32Array;
  #isBusy = false;
  #busySince = 0;
  #progressAt = 0;
  #loadedAt = LONG_AGO;
  #missedAt = LONG_AGO;
  /** The last time at which calls with signals arrived faster than the shard answered. */
  #exceededAt = LONG_AGO;
  #signs = 0;
  /** The recent answers, the time that they took, and the time of the last. */
  #answers = 0;
  #answersMs = 0;
  #answeredAt = 0;

  constructor(words: Int32Array) {
    this.#words = words;
  }

  /** Must be called at each poll of a lane that has calls. */
  observe(answers: number, isCongested: boolean): void {
    const now = (this.now = performance.now());
    const hasAnswers = answers > 0;
    const signs = this.#words[LANE_LOAD_SIGNS_WORD];
    const hasSign = this.#isBusy && signs !== this.#signs;
    if (!this.#isBusy) this.#busySince = this.#answeredAt = now;
    if (hasAnswers) this.#count(answers);
    if (!this.#isBusy || hasSign || hasAnswers) this.#progressAt = now;
    if (hasSign || (hasAnswers && isCongested)) this.#loadedAt = now;
    this.#signs = signs;
    this.#isBusy = true;
    if (this.guess.isKnown && !this.isShedding) this.guess.forget();
  }

  #count(answers: number): void {
    const kept = Math.min(1, RATE_MS / this.#answersMs);
    this.#answers = kept * this.#answers + answers;
    this.#answersMs = kept * this.#answersMs + this.now - this.#answeredAt;
    this.#answeredAt = this.now;
  }

  onEmpty(): void {
    this.#answers = this.#answersMs = 0;
    this.#isBusy = false;
    this.#loadedAt = LONG_AGO;
  }

  /** Notes that a call has run out of time under load, or that the waiting calls will. */
  onMissed(): void {
    this.#missedAt = this.now;
  }

  get isLoaded(): boolean {
    return this.now - this.#loadedAt < PROGRESS_GAP_MS_MAX + this.marginMs;
  }

  get isShedding(): boolean {
    return this.#isRecent(this.#missedAt) && this.isLoaded;
  }

  #isRecent(time: number): boolean {
    return time >= Math.max(this.#busySince, this.now - PROGRESS_GAP_MS_MAX - this.marginMs);
  }

  /** Returns the guessed deadline of the oldest of these waiting calls, or Infinity if the shard keeps up with them. */
  guessDeadline(use: SignalUse, calls: number, bytes: number): number {
    if (!this.guess.isKnown) return Number.POSITIVE_INFINITY;
    if (exceedsCapacity(this.#msFor(calls, bytes), this.now - use.madeAt)) this.#exceededAt = this.#missedAt = this.now;
    return this.#isRecent(this.#exceededAt)
      ? use.madeAt + this.guess.timeoutOf(use, this.now)
      : Number.POSITIVE_INFINITY;
  }

  /** The time for which the lane's calls have seen no progress. */
  get stalledMs(): number {
    return this.#isBusy ? this.now - this.#progressAt : 0;
  }

  /** The least time that a waiting call must have left while the lane sheds. */
  get marginMs(): number {
    return LATENCIES_LEFT_MIN * this.#latencyMs(LANE_LATENCY_MS_WORD);
  }

  /**
   * Returns the shorter of two estimates of the time that this much work takes, or 0. The rate of answers lags behind a
   * window that grows, and the latency behind one that shrinks. A shut window says nothing.
   */
  #msFor(calls: number, bytes: number): number {
    const words = this.#words;
    if (words[LANE_WINDOW_CALLS_WORD] === 0 || this.#answers === 0) return 0;
    const windows = Math.max(calls / words[LANE_WINDOW_CALLS_WORD], bytes / words[LANE_WINDOW_BYTES_WORD]);
    return Math.min(windows * this.#latencyMs(LANE_SURE_LATENCY_MS_WORD), (calls * this.#answersMs) / this.#answers);
  }

  /** Returns when the shard will have done this much work, or 0. The calls in flight have run since the last answer. */
  endOf(calls: number, bytes: number): number {
    const ms = this.#msFor(calls, bytes);
    return ms === 0 ? 0 : this.#answeredAt + ms;
  }

  /** A latency that is longer than the lane has been busy was measured on earlier calls. */
  #latencyMs(word: number): number {
    return Math.min(this.#words[word], this.now - this.#busySince);
  }
}
