/**
 * An adaptive retry timeout. It is twice the last response time, and doubles each time a request goes unanswered. A
 * slow link or a busy peer is therefore not mistaken for a lost message, while a lost message on a fast link is
 * detected quickly.
 * @hot
 */
import { assert } from './assert.ts';

export class RetryTimeout {
  readonly #timeMin: number;
  readonly #timeMax: number;
  #answerTime = 0;
  /** The backoff, which doubles with each consecutive loss. */
  #factor = 1;

  constructor(timeMin: number, timeMax: number) {
    assert(timeMin > 0 && timeMin <= timeMax, 'the minimum timeout must not exceed the maximum');
    this.#timeMin = timeMin;
    this.#timeMax = timeMax;
  }

  /** How long the most recently answered request took, or 0 before the first response. */
  get answerTime(): number {
    return this.#answerTime;
  }

  /**
   * The current timeout, after which a request counts as lost. It has the same unit as the times passed to `answered`.
   */
  get time(): number {
    const twice = 2 * this.#answerTime < this.#timeMin ? this.#timeMin : 2 * this.#answerTime;
    const backedOff = twice * this.#factor;
    return backedOff < this.#timeMax ? backedOff : this.#timeMax;
  }

  /** Records a response that arrived `time` after its request was first sent. */
  answered(time: number): void {
    assert(time >= 0, 'a round-trip time must not be negative');
    this.#answerTime = time;
    this.#factor = 1;
  }

  lost(): void {
    if (this.time < this.#timeMax) this.#factor *= 2;
  }

  /**
   * Resets the exponential backoff when a new request begins, so that the timeouts of earlier requests do not lengthen
   * its timeout.
   */
  begin(): void {
    this.#factor = 1;
  }
}
