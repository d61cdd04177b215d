/**
 * Who waits for the answer to which command or query, by request number. A plain call has no functions of its own: up to 64 that come together hang on one
 * gate, which opens once each has its answer. That halves what a promise costs.
 *
 *   join ─▶ gate.then(take)   … answers …   the last one opens the gate ─▶ each `take`, in the order of the calls, gets its answer
 *   add  ─▶ resolve, reject                 of calls with options of their own, and of those that stood in line
 */
import { assert } from '../../base/assert.ts';
import type { SynodError } from '../../base/errors.ts';
import { SESSION_INFLIGHT_MAX } from '../../base/limits.ts';

export interface PendingCall {
  resolve(reply: Uint8Array): void;
  reject(error: SynodError): void;
  /** On the clock of `performance`. */
  deadline: number;
}

type Answer = Uint8Array | SynodError;

interface Gate {
  promise: Promise<void>;
  open: () => void;
  answers: (Answer | undefined)[];
  missing: number;
}

const MASK = SESSION_INFLIGHT_MAX - 1;
/** The first of them waits for the last. */
const GATE_CALLS_MAX = 64;
/** Of a call that asks for no deadline of its own, until its command is sent. */
const FROM_SENDING = Number.MAX_VALUE;

export class PendingCalls {
  readonly #gates = new Array<Gate | undefined>(SESSION_INFLIGHT_MAX).fill(undefined);
  /** Of a call among those of its gate. */
  readonly #places = new Uint8Array(SESSION_INFLIGHT_MAX);
  readonly #deadlines = new Float64Array(SESSION_INFLIGHT_MAX).fill(Number.POSITIVE_INFINITY);
  /** Calls without a gate, by index. */
  readonly #others = new Map<number, PendingCall>();
  /** Takes calls that will be sent with those at it. */
  #gate: Gate | undefined;
  /** Answers of open gates that nobody has taken yet. */
  #answers: (Answer | undefined)[] = [];
  #taken = 0;
  #open: () => void = () => {};
  readonly #executor = (resolve: () => void): void => {
    this.#open = resolve;
  };
  readonly #take = (): Uint8Array => this.#next();

  /** The promise of a plain call. */
  join(number: number): Promise<Uint8Array> {
    let gate = this.#gate;
    if (gate === undefined || gate.missing === GATE_CALLS_MAX) {
      const promise = new Promise<void>(this.#executor);
      gate = { promise, open: this.#open, answers: [], missing: 0 };
      this.#gate = gate;
    }
    const index = number & MASK;
    this.#gates[index] = gate;
    this.#places[index] = gate.missing;
    this.#deadlines[index] = FROM_SENDING;
    gate.missing += 1;
    gate.answers.push(undefined);
    return gate.promise.then(this.#take);
  }

  add(number: number, settler: PendingCall): void {
    const index = number & MASK;
    this.#others.set(index, settler);
    this.#deadlines[index] = settler.deadline;
  }

  /** `count` calls from `first` on are sent: those that named no deadline have this one. */
  sent(first: number, count: number, deadline: number): void {
    this.#gate = undefined;
    for (let i = 0; i < count; i++) {
      const index = (first + i) & MASK;
      if (this.#deadlines[index] === FROM_SENDING) this.#deadlines[index] = deadline;
    }
  }

  /** Of a number that nobody waits for any more, nothing happens. */
  settle(number: number, answer: Answer): void {
    this.#settle(number & MASK, answer);
  }

  #settle(index: number, answer: Answer): void {
    const gate = this.#gates[index];
    this.#deadlines[index] = Number.POSITIVE_INFINITY;
    if (gate !== undefined) {
      this.#gates[index] = undefined;
      this.#answer(gate, this.#places[index], answer);
      return;
    }
    const other = this.#others.size === 0 ? undefined : this.#others.get(index);
    if (other === undefined) return;
    this.#others.delete(index);
    if (answer instanceof Error) other.reject(answer);
    else other.resolve(answer);
  }

  /** A call that is to be sent once more, or refused: whoever waits for it, apart from its number. */
  remove(number: number): PendingCall {
    const index = number & MASK;
    const gate = this.#gates[index];
    const deadline = this.#deadlines[index];
    const settler = this.#others.get(index);
    this.#deadlines[index] = Number.POSITIVE_INFINITY;
    this.#gates[index] = undefined;
    this.#others.delete(index);
    if (gate === undefined) return settler ?? { resolve: () => {}, reject: () => {}, deadline };
    const place = this.#places[index];
    const answer = (given: Answer): void => this.#answer(gate, place, given);
    return { resolve: answer, reject: answer, deadline };
  }

  #answer(gate: Gate, place: number, answer: Answer): void {
    assert(gate.missing > 0, 'a call has one answer');
    gate.answers[place] = answer;
    gate.missing -= 1;
    if (gate.missing > 0) return;
    if (this.#answers.length === 0) this.#answers = gate.answers;
    else for (const each of gate.answers) this.#answers.push(each);
    gate.open();
  }

  #next(): Uint8Array {
    const answer = this.#answers[this.#taken] as Answer;
    this.#answers[this.#taken] = undefined;
    this.#taken += 1;
    if (this.#taken === this.#answers.length) {
      this.#answers = [];
      this.#taken = 0;
    }
    if (answer instanceof Error) throw answer;
    return answer;
  }

  /** Calls whose time is over end with `error()`; returns the next deadline. */
  expire(now: number, error: () => SynodError): number {
    let next = Number.POSITIVE_INFINITY;
    for (let index = 0; index < SESSION_INFLIGHT_MAX; index++) {
      const deadline = this.#deadlines[index];
      if (deadline <= now) this.#settle(index, error());
      else if (deadline < next) next = deadline;
    }
    return next;
  }

  /** All calls end with `error`. */
  fail(error: SynodError): void {
    this.#gate = undefined;
    for (let index = 0; index < SESSION_INFLIGHT_MAX; index++) this.#settle(index, error);
  }
}
