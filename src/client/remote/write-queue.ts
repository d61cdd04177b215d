/**
 * Sends a client's writes to one shard so that they apply in call order. Runs overlap if the shard can enforce their
 * order. Anything else waits until the earlier writes have ended, and the batches that wait are then sent together.
 * A window limits the bytes of the runs in flight, and another the commands of such a group.
 */
import { abortedUnsent, type Limits, onLimit, timedOutUnsent } from '../../api/deadline.ts';
import { RUN_RECORDS_MAX } from '../../api/wire/resp-runs.ts';
import { SynodError } from '../../base/errors.ts';
import { firstWindowBytes } from '../../base/queueing.ts';
import { BATCH_BYTES_MAX, type Batch } from './batcher.ts';
import { isServed, RequestWindow } from './request-window.ts';
import { RunWriter } from './run-writer.ts';
import type { Result, Target, Transport } from './transport.ts';

/** Batches share a run, and the earliest deadline, if that takes at most this fraction off a timeout. */
const DEADLINE_SLACK = 1 / 20;
/** The most bytes of commands that are sent as one request outside a run. */
const GROUP_BYTES_MAX = 1 << 19;
/** A group carries the latest deadline of its batches. Under load, they may differ by this fraction of a timeout. */
const GROUP_SLACK = 1 / 4;
/** The least first window for runs. */
const RUN_BYTES_FIRST = 1 << 17;

interface Waiting {
  batch: Batch;
  /** The commands [next, end) of the batch have no result yet. */
  next: number;
  end: number;
  /** True if it could not be sent at once. */
  isHeld: boolean;
  /** The number of attempts in flight that carry its commands, plus one for each that ended without an answer. */
  doubts: number;
  lastError?: SynodError;
  cancelGuard?: (() => void) | undefined;
}

const sizeOf = (commands: Uint8Array[]): number => commands.reduce((sum, { length }) => sum + length, 0);
const isOpen = ({ next, end }: Waiting): boolean => next < end;
const isUnknown = (result: Result): boolean => (result as SynodError).code === 'ERR_SYNOD_OUTCOME_UNKNOWN';
const isMisrouted = (result: Result): boolean => (result as SynodError).code === 'ERR_SYNOD_CROSS_SHARD';

function hasLimitsOf(batch: Batch, first: Batch): boolean {
  const slackMs = batch.deadline - first.deadline;
  return batch.signal === first.signal && slackMs >= 0 && slackMs <= DEADLINE_SLACK * batch.timeoutMs;
}

export class WriteQueue {
  readonly #transport: Transport;
  readonly #target: Target;
  readonly #settle: (batch: Batch, index: number, result: Result) => void;
  readonly #runs: RunWriter;
  #waiting: Waiting[] = [];
  /** The index of the first entry of `#waiting` that has not been sent. */
  #head = 0;
  #openRuns = 0;
  #openRunBytes = 0;
  #hasOpenGroup = false;
  #groupSentAtMs = Number.NEGATIVE_INFINITY;
  /** True if the last group was overtaken. */
  #hasStalled = false;
  readonly #runWindow = new RequestWindow(RUN_BYTES_FIRST, BATCH_BYTES_MAX);
  readonly #groupWindow = new RequestWindow(RUN_RECORDS_MAX, 1);

  /** `settle` receives the result of each command. */
  constructor(transport: Transport, target: Target, settle: (batch: Batch, index: number, result: Result) => void) {
    this.#transport = transport;
    this.#target = target;
    this.#settle = settle;
    this.#runWindow.neighbor = this.#groupWindow;
    this.#groupWindow.neighbor = this.#runWindow;
    this.#runs = new RunWriter(transport, target, (roundTripMs) => {
      this.#runWindow.size = Math.max(RUN_BYTES_FIRST, firstWindowBytes(roundTripMs));
    });
  }

  add(batch: Batch): void {
    const entry: Waiting = { batch, next: 0, end: batch.payloads.length, isHeld: false, doubts: 0 };
    // `batch.bytes` is inflated for a command that must be alone in its batch.
    this.#windowOf(batch).offer(batch, batch.delivery === 'run' ? sizeOf(batch.payloads) : entry.end);
    this.#waiting.push(entry);
    this.#advance();
    if (this.#head === this.#waiting.length || this.#waiting.at(-1) !== entry) return;
    entry.isHeld = true;
    this.#guard(entry);
  }

  #windowOf({ delivery }: Batch): RequestWindow {
    return delivery === 'run' ? this.#runWindow : this.#groupWindow;
  }

  #isTooLate({ batch, isHeld, doubts }: Waiting): boolean {
    return isHeld && doubts === 0 && this.#windowOf(batch).isTooLate(batch, this.#openRunBytes);
  }

  /** Ends the batch at its own deadline or signal, while it waits or is part of a request with other limits. */
  #guard(entry: Waiting): void {
    const giveUp = (error: SynodError): void => {
      const message = `The command was sent and may or may not take effect: the call ended with ${error.code} before the answer.`;
      const unknown = entry.doubts > 0 && new SynodError('ERR_SYNOD_OUTCOME_UNKNOWN', message, { cause: error });
      this.#fail(entry, unknown || (error.code === 'ERR_SYNOD_TIMEOUT' && entry.lastError) || error);
    };
    const { batch } = entry;
    const late = (): SynodError => (entry.doubts > 0 ? timedOutUnsent() : this.#windowOf(batch).refusalOf(batch));
    if (batch.signal?.aborted) giveUp(abortedUnsent());
    else if (isOpen(entry)) entry.cancelGuard ??= onLimit(batch, giveUp, late);
  }

  #unguard(entry: Waiting): void {
    entry.cancelGuard?.();
    entry.cancelGuard = undefined;
  }

  #answer(entry: Waiting, result: Result): void {
    const index = entry.next++;
    if (!isOpen(entry)) this.#unguard(entry);
    if (!(result instanceof Uint8Array)) this.#windowOf(entry.batch).noteAbort(entry.batch, result, entry.doubts > 0);
    this.#settle(entry.batch, index, result);
  }

  #fail(entry: Waiting, error: SynodError): void {
    while (isOpen(entry)) this.#answer(entry, error);
  }

  #advance(): void {
    while (this.#head < this.#waiting.length && !this.#hasOpenGroup) {
      const first = this.#waiting[this.#head];
      const isRun = first.batch.delivery === 'run';
      if (!isOpen(first)) this.#head += 1;
      else if (this.#openRuns > 0 && !(isRun && this.#runs.canOverlap)) break;
      else if (this.#openRunBytes >= this.#runWindow.size) break;
      else if (this.#isTooLate(first)) this.#fail(first, this.#windowOf(first.batch).refusalOf(first.batch));
      else void (isRun ? this.#sendRun(this.#take(BATCH_BYTES_MAX)) : this.#sendGroup(this.#take(GROUP_BYTES_MAX)));
    }
    if (2 * this.#head < this.#waiting.length) return;
    this.#waiting = this.#waiting.slice(this.#head);
    this.#head = 0;
  }

  /** Removes the first waiting batch, and the following ones that can share a request with it. */
  #take(bytesMax: number): Waiting[] {
    const taken = [this.#waiting[this.#head++]];
    const first = taken[0].batch;
    const now = performance.now();
    const isRun = first.delivery === 'run';
    const countMax = isRun ? RUN_RECORDS_MAX : Math.min(RUN_RECORDS_MAX, this.#groupWindow.size);
    let [count, bytes] = [taken[0].end - taken[0].next, first.bytes];
    for (; this.#head < this.#waiting.length && count < countMax; this.#head++) {
      const entry = this.#waiting[this.#head];
      const { batch } = entry;
      if (!isOpen(entry)) continue;
      // An expired batch would be applied under the deadline of another.
      if (batch.deadline <= now || first.deadline <= now || this.#isTooLate(entry)) break;
      bytes += batch.bytes;
      if (batch.delivery !== first.delivery || bytes > bytesMax) break;
      if (isRun && count + batch.payloads.length > countMax) break;
      // Without a pipeline each run costs a round trip, so it takes batches with any limits.
      const needsOwnRun = this.#runs.isPipelined && !hasLimitsOf(batch, first);
      if (isRun ? needsOwnRun : this.#transport.protocol === 'http') break;
      // The node would execute the commands whose deadline is much earlier after their callers have given up.
      // A batch gives way only once, or mixed timeouts would cost a round trip each and pile up below the capacity.
      const slackMs = GROUP_SLACK * Math.min(batch.timeoutMs, first.timeoutMs);
      const mayWait = !isRun && this.#groupWindow.isLoaded && batch.madeAt >= this.#groupSentAtMs;
      if (mayWait && Math.abs(batch.deadline - first.deadline) > slackMs) break;
      count += entry.end - entry.next;
      taken.push(entry);
    }
    if (count > countMax) this.#split(taken[taken.length - 1], count - countMax);
    return taken;
  }

  /** Returns the last `count` commands of the entry that was just taken to the head of the queue. */
  #split(entry: Waiting, count: number): void {
    const rest: Waiting = { ...entry, next: entry.end - count, isHeld: true, cancelGuard: undefined };
    entry.end = rest.next;
    this.#waiting[--this.#head] = rest;
    if (!rest.batch.signal?.aborted) this.#guard(rest);
  }

  /** Returns the limits of the entries' request. An entry with narrower limits ends by its own guard. */
  #shareLimits(entries: Waiting[]): Limits {
    const first = entries[0].batch;
    const isAlike = first.delivery === 'run' && entries.every(({ batch }) => hasLimitsOf(batch, first));
    const limits: Limits = isAlike
      ? first
      : {
          deadline: Math.max(...entries.map(({ batch }) => batch.deadline)),
          signal: entries.every(({ batch }) => batch.signal === first.signal) ? first.signal : undefined,
        };
    for (const entry of entries) {
      if (entry.batch.deadline < limits.deadline || entry.batch.signal !== limits.signal) this.#guard(entry);
      else this.#unguard(entry);
    }
    return limits;
  }

  async #sendRun(taken: Waiting[]): Promise<void> {
    const limits = this.#shareLimits(taken);
    const entries = taken.filter(isOpen);
    for (const entry of entries) entry.doubts += 1;
    const commands = entries.length === 1 ? entries[0].batch.payloads : entries.flatMap(({ batch }) => batch.payloads);
    const bytes = sizeOf(commands);
    this.#openRuns += 1;
    this.#openRunBytes += bytes;
    const [amount, sentAtMs] = [this.#openRunBytes, performance.now()];
    const results = await this.#runs.write(commands, limits);
    this.#openRuns -= 1;
    this.#openRunBytes -= bytes;
    if (results[0] instanceof Uint8Array) this.#runWindow.onAnswer(amount, sentAtMs, taken[0].batch);
    else this.#runWindow.onFailure(results[0], sentAtMs, limits, taken[0].batch);
    let at = 0;
    for (const entry of entries) {
      while (isOpen(entry)) this.#answer(entry, results[at + entry.next]);
      at += entry.batch.payloads.length;
    }
    this.#advance();
  }

  /** Sends commands that no run can hold. A node applies those of one request in order. */
  async #sendGroup(entries: Waiting[]): Promise<void> {
    const { delivery } = entries[0].batch;
    const limits = this.#shareLimits(entries);
    const count = entries.reduce((sum, { next, end }) => sum + end - next, 0);
    // A command that cannot be repeated stays with a silent node until its deadline. Later writes do not wait for that.
    let isOvertaken = false;
    const onStall = (): void => {
      isOvertaken = true;
      // If a second node is silent too, the shard may be busy with these groups, and further ones would pile up.
      if (this.#hasStalled) this.#groupWindow.shrink(count);
      this.#hasStalled = true;
      this.#hasOpenGroup = false;
      this.#advance();
    };
    this.#hasOpenGroup = true;
    const kind = delivery === 'once' ? 'write' : 'idempotent';
    const sentAtMs = (this.#groupSentAtMs = performance.now());
    let served = 0;
    await this.#transport
      .attempts(this.#target, kind, limits, onStall, async (send, countMax) => {
        const sendAndCount = async (commands: Uint8Array[]): Promise<Result[]> => {
          const results = await send(commands);
          for (const result of results) if (isServed(result)) served += 1;
          return results;
        };
        await this.#attempt(entries, sendAndCount, countMax, (result) => {
          const isRepeatable = (result as SynodError).retryable === true || (kind !== 'write' && isUnknown(result));
          return isRepeatable && !isOvertaken;
        });
      })
      .catch((error: SynodError) => {
        if (served === 0 && this.#groupWindow.onFailure(error, sentAtMs, limits, entries[0].batch) && isUnknown(error))
          this.#groupWindow.shrink(count);
        for (const entry of entries)
          this.#fail(entry, isMisrouted(error) && entry.doubts > 0 ? (despiteOtherCopy(error) as SynodError) : error);
      });
    if (served > 0) this.#groupWindow.onAnswer(served, sentAtMs, entries[entries.length - 1].batch);
    const left = entries.filter(isOpen);
    if (isOvertaken) for (const entry of left) this.#fail(entry, timedOutUnsent());
    else {
      this.#hasOpenGroup = false;
      this.#hasStalled = false;
      this.#waiting.splice(this.#head, 0, ...left);
      for (const entry of left) this.#guard(entry);
      this.#advance();
    }
  }

  /** Sends the open commands to one node. It throws if the last of them must be sent again. */
  async #attempt(
    entries: Waiting[],
    send: (commands: Uint8Array[]) => Promise<Result[]>,
    countMax: number,
    mayRepeat: (result: Result) => boolean,
  ): Promise<void> {
    const sent: { entry: Waiting; index: number }[] = [];
    for (const entry of entries)
      for (let index = entry.next; index < entry.end && sent.length < countMax; index++) sent.push({ entry, index });
    if (sent.length === 0) return;
    const carried = new Set(sent.map(({ entry }) => entry));
    for (const entry of carried) entry.doubts += 1;
    const results = await send(sent.map(({ entry, index }) => entry.batch.payloads[index])).catch((error: SynodError) =>
      sent.map(() => error),
    );
    for (const entry of carried) entry.doubts -= 1;
    // The pool awaits the other copies. If they are refused too, the commands can be routed by the new shard count.
    if (results.every(isMisrouted) && [...carried].some(({ doubts }) => doubts > 0)) throw results[0];
    // Repeating a command after a later one has been applied would change their order.
    const repeatFrom = results.findLastIndex((result) => !mayRepeat(result)) + 1;
    for (const [i, { entry, index }] of sent.slice(0, repeatFrom).entries()) {
      if (entry.next === index) this.#answer(entry, entry.doubts > 0 ? despiteOtherCopy(results[i]) : results[i]);
    }
    const errors = results.slice(repeatFrom) as SynodError[];
    if (errors.length === 0) return;
    const error = errors.find(isUnknown) ?? errors[0];
    for (const entry of carried) {
      entry.lastError = error;
      if (isUnknown(error)) entry.doubts += 1;
    }
    throw error;
  }
}

/** One node's rejection does not mean that a command was not applied, if another copy of it is unaccounted for. */
function despiteOtherCopy(result: Result): Result {
  if (result instanceof Uint8Array || result.code === 'ERR_SYNOD_REPLY_EVICTED' || isUnknown(result)) return result;
  const message = `A retry of the command failed with ${result.code}, but an earlier attempt may have been applied.`;
  return new SynodError('ERR_SYNOD_OUTCOME_UNKNOWN', message, { cause: result });
}
