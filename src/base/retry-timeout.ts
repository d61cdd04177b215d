/**
 * How long an answer is awaited before the question is asked again: twice as long as the last one took, and twice that for each in a row that did
 * not come. So neither a long way nor a busy peer is taken for a loss, and a loss on a short way costs little.
 * @hot
 */
import { assert } from './assert.ts';

export class RetryTimeout {
  readonly #timeMin: number;
  readonly #timeMax: number;
  #answerTime = 0;
  #losses = 0;

  constructor(timeMin: number, timeMax: number) {
    assert(timeMin > 0 && timeMin <= timeMax, 'a wait has two ends');
    this.#timeMin = timeMin;
    this.#timeMax = timeMax;
  }

  /** What the last answer took; 0 before the first. */
  get answerTime(): number {
    return this.#answerTime;
  }

  /** Time after which a question counts as lost, in the unit that its answers are measured in. */
  get time(): number {
    const twice = 2 * this.#answerTime < this.#timeMin ? this.#timeMin : 2 * this.#answerTime;
    const patient = twice * 2 ** this.#losses;
    return patient < this.#timeMax ? patient : this.#timeMax;
  }

  /** An answer came so long after its question was asked first. */
  answered(time: number): void {
    assert(time >= 0, 'an answer follows its question');
    this.#answerTime = time;
    this.#losses = 0;
  }

  lost(): void {
    if (this.time < this.#timeMax) this.#losses += 1;
  }

  /** Something else is asked for: what was lost before says nothing about it. */
  begin(): void {
    this.#losses = 0;
  }
}
