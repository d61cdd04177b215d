/**
 * The promise form of a lane: one promise per command or query, settled in request-number order by `poll`; one publish per event-loop job.
 *
 *   propose ─▶ room? ─▶ claim, copy ─▶ (end of the job) publish ─▶ poll ─▶ settle (engine/calls/pending-calls)
 *                └▶ waits in line, bounded
 */

import type { ProposeOptions } from '../../api/options.ts';
import { assert } from '../../base/assert.ts';
import { SynodError } from '../../base/errors.ts';
import { REPLY_OK, REPLY_SESSIONS_FULL } from '../../platform/memory/layout.ts';
import { expired, replyError, sessionsFull } from './errors.ts';
import type { LaneClient } from './lane-client.ts';
import { type PendingCall, PendingCalls } from './pending-calls.ts';
import { validateCallOptions, validatePayload } from './validate.ts';

interface Waiting extends PendingCall {
  bytes: Uint8Array;
}

type Settle = (reply: Uint8Array) => void;
type Fail = (error: SynodError) => void;

/** Admitted callers that may stay in the array of the line before it is compacted. */
const LINE_SLACK = 1024;
/** Replies that are made before their callers get them: so many are still in the caches then. */
const POLL_LIMIT = 1024;
/** Taking commands back costs time for each: not at every deadline of a line that stands still. */
const TAKE_BACK_PAUSE_MS = 25;
const NOTHING = new Uint8Array(0);
/** Replies up to here are copied byte by byte: `slice` takes longer. */
const SHORT_BYTES = 32;

export class Proposals {
  readonly lane: LaneClient;
  /** The caller goes by the numbers of its commands: each keeps its own. */
  keepsNumbers = false;
  /** Nobody needs to poll until `onUse` tells of the next call. */
  isIdle = false;
  onUse: () => void = ignore;
  readonly #settlers = new PendingCalls();
  #waiting: Waiting[] = [];
  #waitingHead = 0;
  #nextDeadline = Number.POSITIVE_INFINITY;
  #claimed = 0;
  #isFlushDue = false;
  #failure: SynodError | undefined;
  readonly #timeoutMs: number;
  readonly #waitingMax: number;
  readonly #refusal: () => SynodError | undefined;
  readonly #flush = (): void => this.#publish();
  readonly #onCompleted = (number: number, status: number, bytes: Uint8Array, offset: number, length: number): void =>
    this.#settle(number, status, bytes, offset, length);
  #resolve: Settle = ignore;
  #reject: Fail = ignore;
  readonly #executor = (resolve: Settle, reject: Fail): void => {
    this.#resolve = resolve;
    this.#reject = reject;
  };

  /**
   * `timeoutMs` is the deadline of calls that name none, 0 = none; `waitingMax` callers may wait for room at once. `refusal`: why nothing is taken for now,
   * asked while somebody waits.
   */
  constructor(
    lane: LaneClient,
    timeoutMs: number,
    waitingMax: number,
    refusal: () => SynodError | undefined = () => undefined,
  ) {
    this.lane = lane;
    this.#timeoutMs = timeoutMs === 0 ? Number.POSITIVE_INFINITY : timeoutMs;
    this.#waitingMax = waitingMax;
    this.#refusal = refusal;
  }

  /** True once everything is refused: the shard failed or the session ended. */
  get isOver(): boolean {
    return this.#failure !== undefined;
  }

  /** Why it is over. */
  get failure(): SynodError | undefined {
    return this.#failure;
  }

  /** Number of the last command that found room. */
  get lastNumber(): number {
    return this.lane.lastNumber + this.#claimed;
  }

  /** Calls that an answer may still come for. */
  get pending(): number {
    if (this.isOver) return 0;
    return this.lane.inFlight + this.#claimed + this.#waiting.length - this.#waitingHead;
  }

  /** Returns false, and stays as it is, while an answer is awaited. */
  becomeIdle(): boolean {
    this.isIdle = this.isOver || (this.lane.isOpen && this.pending === 0);
    return this.isIdle;
  }

  #use(): void {
    if (!this.isIdle) return;
    this.isIdle = false;
    this.onUse();
  }

  /** A promise, or undefined when there is no room now. */
  tryPropose(bytes: Uint8Array): Promise<Uint8Array> | undefined {
    const refusal = this.#failure ?? validatePayload(bytes, this.lane.payloadBytesMax);
    if (refusal !== undefined) return Promise.reject(refusal);
    if (this.#waitingHead < this.#waiting.length) return undefined;
    this.#use();
    const at = this.lane.claim(bytes.length);
    if (at < 0) return undefined;
    this.#claim(at, bytes);
    return this.#settlers.join(this.lastNumber);
  }

  propose(bytes: Uint8Array, options?: ProposeOptions): Promise<Uint8Array> {
    if (options === undefined || isPlain(options)) {
      const promise = this.tryPropose(bytes);
      if (promise !== undefined) return promise;
    }
    return this.#proposeSlowly(bytes, options ?? {});
  }

  #proposeSlowly(bytes: Uint8Array, options: ProposeOptions): Promise<Uint8Array> {
    const refusal = this.#failure ?? validatePayload(bytes, this.lane.payloadBytesMax) ?? validateCallOptions(options);
    if (refusal !== undefined) return Promise.reject(refusal);
    const signal = options.signal ?? undefined;
    if (signal?.aborted === true) return Promise.reject(aborted());
    if (this.#waiting.length - this.#waitingHead >= this.#waitingMax) return Promise.reject(full(this.#waitingMax));
    const deadline = this.#deadlineIn(options.timeout ?? this.#timeoutMs);
    const promise = new Promise<Uint8Array>(this.#executor);
    const waiting = { bytes, resolve: this.#resolve, reject: this.#reject, deadline };
    this.#use();
    this.#waiting.push(waiting);
    if (signal !== undefined) this.#watch(waiting, signal);
    this.#admit();
    // Whoever stays in line is copied: the caller may use its buffer again at once, as when there was room. (`slice` of a Buffer copies nothing.)
    if (this.#waitingHead < this.#waiting.length) waiting.bytes = new Uint8Array(bytes);
    return promise;
  }

  #deadlineIn(timeoutMs: number): number {
    const deadline = performance.now() + timeoutMs;
    if (deadline < this.#nextDeadline) this.#nextDeadline = deadline;
    return deadline;
  }

  /** After an abort: surely not done while in line, unknown once published. */
  #watch(waiting: Waiting, signal: AbortSignal): void {
    const onAbort = (): void => {
      const at = this.#waiting.indexOf(waiting, this.#waitingHead);
      if (at >= 0) {
        this.#waiting.splice(at, 1);
        waiting.reject(aborted());
      } else {
        waiting.reject(this.lane.isReads ? aborted() : unknown('aborted'));
      }
    };
    signal.addEventListener('abort', onAbort, { once: true });
    const { resolve, reject } = waiting;
    waiting.resolve = (reply) => {
      signal.removeEventListener('abort', onAbort);
      resolve(reply);
    };
    waiting.reject = (error) => {
      signal.removeEventListener('abort', onAbort);
      reject(error);
    };
  }

  #serveLine(): number {
    const refusal = this.#refusal();
    if (refusal === undefined) return this.#waitingHead < this.#waiting.length ? this.#admit() : 0;
    this.#takeBack();
    const refused = this.#waiting.length - this.#waitingHead;
    this.#refuseLine(refusal);
    return refused;
  }

  /** Nothing of them was sent. */
  #refuseLine(error: SynodError): void {
    for (let i = this.#waitingHead; i < this.#waiting.length; i++) this.#waiting[i]?.reject(error);
    this.#waiting = [];
    this.#waitingHead = 0;
  }

  /** Moves callers from the line into the lane while there is room; returns how many. */
  #admit(): number {
    let admitted = 0;
    while (this.#waitingHead < this.#waiting.length) {
      const next = this.#waiting[this.#waitingHead] as Waiting;
      const at = this.lane.claim(next.bytes.length);
      if (at < 0) break;
      this.#waitingHead += 1;
      this.#claim(at, next.bytes);
      next.bytes = NOTHING;
      this.#settlers.add(this.lastNumber, next);
      admitted += 1;
    }
    const isMostlyAdmitted = this.#waitingHead > LINE_SLACK && this.#waitingHead * 2 > this.#waiting.length;
    if (isMostlyAdmitted || this.#waitingHead === this.#waiting.length) {
      this.#waiting = this.#waiting.slice(this.#waitingHead);
      this.#waitingHead = 0;
    }
    return admitted;
  }

  #claim(at: number, bytes: Uint8Array): void {
    this.#claimed += 1;
    this.lane.memory.set(bytes, at);
    if (this.#isFlushDue) return;
    this.#isFlushDue = true;
    queueMicrotask(this.#flush);
  }

  /** The clock is read once for all that is sent together. */
  #publish(): void {
    assert(this.#claimed > 0, 'only a claim makes a flush due');
    this.#isFlushDue = false;
    this.#settlers.sent(this.lane.lastNumber + 1, this.#claimed, this.#deadlineIn(this.#timeoutMs));
    this.#claimed = 0;
    this.lane.publish();
  }

  /** Settles what was completed and admits who waits; returns the work done. What goes wrong here ends this session and no other. */
  poll(): number {
    try {
      return this.#poll();
    } catch (error) {
      const failure = broken(error);
      this.fail(this.lane.isReads ? failure : unknown('lost its session', failure), failure);
      return 1;
    }
  }

  #poll(): number {
    const work = this.lane.poll(this.#onCompleted, POLL_LIMIT);
    if (this.lane.endStatus !== 0 && this.#failure === undefined) this.#end();
    if (this.#nextDeadline < Number.POSITIVE_INFINITY) this.#expire();
    const isQuiet = work === 0 && this.lane.inFlight > 0;
    return isQuiet || this.#waitingHead < this.#waiting.length ? work + this.#serveLine() : work;
  }

  /** Commands that no worker has passed on go back to the head of the line: they may be refused, with a word that is sure. */
  #takeBack(): boolean {
    if (this.#claimed > 0 || this.keepsNumbers) return false;
    const back: Uint8Array[] = [];
    this.lane.withdraw((offset, length) => back.push(this.lane.memory.slice(offset, offset + length)));
    if (back.length === 0) return false;
    const first = this.lane.lastNumber + 1;
    const line = this.#waiting.slice(this.#waitingHead);
    this.#waiting = back.map((bytes, i) => Object.assign(this.#settlers.remove(first + i), { bytes }));
    this.#waiting.push(...line);
    this.#waitingHead = 0;
    return true;
  }

  #settle(number: number, status: number, bytes: Uint8Array, offset: number, length: number): void {
    const isOk = status === REPLY_OK;
    const answer = isOk ? copyOf(bytes, offset, length) : replyError(status, this.lane.isReads, bytes, offset, length);
    this.#settlers.settle(number, answer);
  }

  /** Rejects whoever waited longer than it allowed. */
  #expire(): void {
    const now = performance.now();
    if (now < this.#nextDeadline) return;
    const earliest = this.#takeBack() ? now + TAKE_BACK_PAUSE_MS : 0;
    let next = this.#settlers.expire(now, () => (this.lane.isReads ? unanswered() : unknown('timed out')));
    this.#waiting = this.#waiting.slice(this.#waitingHead).filter((waiting) => {
      if (waiting.deadline < next && waiting.deadline > now) next = waiting.deadline;
      if (waiting.deadline > now) return true;
      waiting.reject(
        new SynodError(
          'ERR_SYNOD_TIMEOUT',
          'Nobody took it in time: nothing was done; try again or raise the timeout.',
        ),
      );
      return false;
    });
    this.#waitingHead = 0;
    this.#nextDeadline = Math.max(next, earliest);
  }

  /** The session ended: outcomes in flight are unknown, and nothing more is taken. */
  #end(): void {
    const error = this.lane.endStatus === REPLY_SESSIONS_FULL ? sessionsFull() : expired();
    this.fail(error, error);
  }

  /** Rejects everything: published commands with `published`, those in line and all later ones with `later`. */
  fail(published: SynodError, later: SynodError): void {
    this.#failure = later;
    this.#settlers.fail(published);
    this.#refuseLine(later);
    this.#nextDeadline = Number.POSITIVE_INFINITY;
  }
}

function ignore(): void {}

function copyOf(bytes: Uint8Array, offset: number, length: number): Uint8Array {
  if (length > SHORT_BYTES) return bytes.slice(offset, offset + length);
  const copy = new Uint8Array(length);
  for (let i = 0; i < length; i++) copy[i] = bytes[offset + i];
  return copy;
}

/** True where options ask for nothing that the way without them does not do. */
function isPlain(options: ProposeOptions | null): boolean {
  return typeof options === 'object' && options?.timeout === undefined && options?.signal === undefined;
}

function aborted(): SynodError {
  return new SynodError('ERR_SYNOD_ABORTED', 'Aborted: nothing was done.');
}

function unanswered(): SynodError {
  return new SynodError('ERR_SYNOD_TIMEOUT', 'No answer in time: try again or raise the timeout.');
}

function full(waitingMax: number): SynodError {
  return new SynodError('ERR_SYNOD_FULL', `${waitingMax} calls wait for room already: slow down, or use tryPropose.`);
}

function unknown(what: string, cause?: SynodError): SynodError {
  return new SynodError(
    'ERR_SYNOD_OUTCOME_UNKNOWN',
    `The command ${what} after it was sent: it may or may not take effect; read before you repeat it.`,
    cause && { cause },
  );
}

function broken(error: unknown): SynodError {
  return new SynodError(
    'ERR_SYNOD_INVARIANT',
    `The session stopped; what was sent before may or may not have taken effect. Report this: ${error}`,
    { cause: error },
  );
}
