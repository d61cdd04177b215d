/**
 * Sends a client's writes to one shard so that they apply in call order. Runs overlap if the shard can enforce their
 * order. Anything else waits until the earlier writes have ended, and the batches that wait are then sent as a group:
 * one request, whose records a node applies in order. The kv commands among them become sealed runs.
 * A window limits the bytes of the runs in flight, and another the other commands of a group.
 *
 * A group with a command that cannot be repeated stays with one node. If that node fails or is silent, the other writes
 * return to the head of the queue, and leave with the next group.
 */
import { abortedUnsent, type Limits, onLimit, timedOutUnsent } from '../api/deadline.ts';
import { SynodError } from '../base/errors.ts';
import { firstWindowBytes } from '../base/queueing.ts';
import { isRequest, leavesIdUnused } from '../wire/kv/request.ts';
import { RequestNumbers } from '../wire/kv/request-numbers.ts';
import { RUN_RECORDS_MAX } from '../wire/resp-runs.ts';
import { BATCH_BYTES_MAX, type Batch, type Delivery } from './batcher.ts';
import { isServed, RequestWindow } from './request-window.ts';
import { RunWriter, type SealedRun } from './run-writer.ts';
import { type Result, runReplyLost, type Target, type Transport } from './transport.ts';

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
  /** The commands before `sentEnd` have been sent, and those before `copiedEnd` more than once. */
  sentEnd: number;
  copiedEnd: number;
  /** The number of attempts in flight that carry its commands, plus one for each that ended without an answer. */
  doubts: number;
  lastError: SynodError | undefined;
  cancelGuard: (() => void) | undefined;
  /** Set once its kv commands have joined a group. They are then sent in no other form. */
  sealed: SealedRun | undefined;
}

/** One record of a group's request: the command `index` of an entry, or its sealed run. */
interface Sent {
  entry: Waiting;
  index: number;
}

interface Group {
  /** Once a node is silent, only those that must stay with that node. */
  entries: Waiting[];
  /** True once later writes no longer wait for it. It then sends nothing more. */
  isOvertaken: boolean;
  /** The number of commands outside runs that the shard has executed. */
  served: number;
  hasServedRun: boolean;
}

const sizeOf = (commands: Uint8Array[]): number => commands.reduce((sum, { length }) => sum + length, 0);
const isOpen = ({ next, end }: Waiting): boolean => next < end;
const isLooseRun = ({ batch, sealed }: Waiting): boolean => batch.delivery === 'run' && sealed === undefined;
const isRepeatable = ({ batch }: Waiting): boolean => batch.delivery !== 'once';
const recordsOf = ({ batch, next, end }: Waiting): number => (batch.delivery === 'run' ? 1 : end - next);
const commandsOf = ({ batch: { payloads }, next, end }: Waiting): Uint8Array[] =>
  end - next === payloads.length ? payloads : payloads.slice(next, end);
/** True if sending it again cannot apply it twice. */
const maySendAgain = (entry: Waiting): boolean => isRepeatable(entry) || entry.doubts === 0;
const isUnknown = (result: Result): boolean => (result as SynodError).code === 'ERR_SYNOD_OUTCOME_UNKNOWN';
const isMisrouted = (result: Result): boolean => (result as SynodError).code === 'ERR_SYNOD_CROSS_SHARD';
const isFinal = (result: Result): boolean => result instanceof Uint8Array || !(result.retryable || isUnknown(result));

function hasLimitsOf(batch: Batch, first: Batch): boolean {
  const slackMs = batch.deadline - first.deadline;
  return batch.signal === first.signal && slackMs >= 0 && slackMs <= DEADLINE_SLACK * batch.timeoutMs;
}

export class WriteQueue {
  readonly #transport: Transport;
  readonly #target: Target;
  readonly #settle: (batch: Batch, index: number, result: Result) => void;
  readonly #runs: RunWriter;
  readonly #numbers = new RequestNumbers();
  #waiting: Waiting[] = [];
  /** The index of the first entry of `#waiting` that has not been sent. */
  #head = 0;
  #openRuns = 0;
  #openRunBytes = 0;
  #hasOpenGroup = false;
  #groupSentAtMs = Number.NEGATIVE_INFINITY;
  /** True if the last group was overtaken. */
  #hasStalled = false;
  /** The kind of the first write, and whether there has been another kind since. */
  #firstDelivery: Delivery | undefined;
  #isMixed = false;
  /** True while further batches of this event loop iteration are to come. */
  #isGathering = false;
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
    const { delivery, followedBy, payloads } = batch;
    // `batch.bytes` is inflated for a command that must be alone in its batch.
    this.#windowOf(batch).offer(batch, delivery === 'run' ? sizeOf(payloads) : payloads.length);
    this.#waiting.push({
      batch,
      next: 0,
      end: payloads.length,
      isHeld: false,
      sentEnd: 0,
      copiedEnd: 0,
      doubts: 0,
      lastError: undefined,
      cancelGuard: undefined,
      sealed: undefined,
    });
    this.#firstDelivery ??= delivery;
    const hasChanged = delivery !== this.#firstDelivery || (followedBy ?? delivery) !== delivery;
    this.#isMixed ||= hasChanged && this.#target.routing.isKvBeside === true;
    // If the first batch of a mix left alone, the others would wait for a round trip.
    this.#isGathering = this.#isMixed && followedBy !== undefined && payloads.length < RUN_RECORDS_MAX;
    if (this.#isGathering) return;
    this.#advance();
    let firstNew = this.#waiting.length;
    while (firstNew > this.#head && !this.#waiting[firstNew - 1].isHeld) firstNew -= 1;
    for (const entry of this.#waiting.slice(firstNew)) {
      entry.isHeld = true;
      this.#guard(entry);
    }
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
    if (!isOpen(entry)) {
      this.#unguard(entry);
      if (entry.sealed !== undefined) this.#runs.release(entry.sealed);
    }
    if (!(result instanceof Uint8Array)) {
      this.#groupWindow.noteAbort(entry.batch, result, entry.doubts > 0);
      if (entry.batch.delivery === 'run') this.#runWindow.noteAbort(entry.batch, result, entry.doubts > 0);
    }
    this.#settle(entry.batch, index, result);
  }

  #fail(entry: Waiting, error: SynodError): void {
    while (isOpen(entry)) this.#answer(entry, error);
  }

  #advance(): void {
    while (this.#head < this.#waiting.length && !this.#hasOpenGroup && !this.#isGathering) {
      const first = this.#waiting[this.#head];
      const isRun = isLooseRun(first);
      if (!isOpen(first)) this.#head += 1;
      else if (this.#openRuns > 0 && !(isRun && this.#runs.canOverlap)) break;
      else if (this.#openRunBytes >= this.#runWindow.size) break;
      else if (this.#isTooLate(first)) this.#fail(first, this.#windowOf(first.batch).refusalOf(first.batch));
      else if (isRun && (this.#openRuns > 0 || !this.#reachesCommand())) void this.#sendRun(this.#takeRun());
      else void this.#sendGroup(this.#takeGroup());
    }
    if (2 * this.#head < this.#waiting.length) return;
    this.#waiting = this.#waiting.slice(this.#head);
    this.#head = 0;
  }

  /** A run whose time is too short for a group may still be answered on its own. */
  #sealableEnd({ batch, next, end, isHeld }: Waiting): number {
    if (isHeld && this.#groupWindow.isTooLate(batch, 0)) return next;
    return this.#runs.sealableEnd(batch.payloads, next, end);
  }

  /** True if a group that begins with the waiting kv commands would also carry a command that no run can hold. */
  #reachesCommand(): boolean {
    if (this.#transport.protocol === 'http') return false;
    const end = Math.min(this.#waiting.length, this.#head + RUN_RECORDS_MAX);
    const bytesMax = Math.min(GROUP_BYTES_MAX, this.#runWindow.size);
    for (let at = this.#head, bytes = 0; at < end && bytes < bytesMax; at++) {
      const entry = this.#waiting[at];
      if (isOpen(entry) && !isLooseRun(entry)) return this.#fitsGroup(this.#waiting.slice(this.#head, at));
      bytes += sizeOf(commandsOf(entry));
    }
    return false;
  }

  /** True if the first entry can be sealed, and the sealed runs of all would leave a record for a command. */
  #fitsGroup(entries: Waiting[]): boolean {
    let records = 0;
    for (const { batch, next, end } of entries)
      for (let at = next; at < end && records < RUN_RECORDS_MAX; records++)
        at = Math.max(at + 1, this.#runs.sealableEnd(batch.payloads, at, end));
    return records < RUN_RECORDS_MAX && this.#sealableEnd(entries[0]) > entries[0].next;
  }

  /** An expired batch would be applied under the deadline of another. */
  #mayJoin(entry: Waiting, first: Batch, now: number): boolean {
    return entry.batch.deadline > now && first.deadline > now && !this.#isTooLate(entry);
  }

  /** Removes the first waiting batch, and the following ones that can share a run with it. */
  #takeRun(): Waiting[] {
    const taken = [this.#waiting[this.#head++]];
    const first = taken[0].batch;
    const now = performance.now();
    let [count, bytes] = [first.payloads.length, first.bytes];
    for (; this.#head < this.#waiting.length; this.#head++) {
      const entry = this.#waiting[this.#head];
      const { batch } = entry;
      if (!isOpen(entry)) continue;
      count += batch.payloads.length;
      bytes += batch.bytes;
      if (!isLooseRun(entry) || count > RUN_RECORDS_MAX || bytes > BATCH_BYTES_MAX) break;
      // Without a pipeline each run costs a round trip, so it takes batches with any limits.
      if ((this.#runs.isPipelined && !hasLimitsOf(batch, first)) || !this.#mayJoin(entry, first, now)) break;
      taken.push(entry);
    }
    return taken;
  }

  /** Removes the first waiting batch, and the following ones that can share a request with it. */
  #takeGroup(): Waiting[] {
    const taken: Waiting[] = [];
    const first = this.#waiting[this.#head].batch;
    const now = performance.now();
    let [records, commands, bytes, runBytes] = [0, 0, 0, 0];
    for (; this.#head < this.#waiting.length && records < RUN_RECORDS_MAX; this.#head++) {
      const entry = this.#waiting[this.#head];
      if (!isOpen(entry)) continue;
      const { batch, next } = entry;
      const isRun = batch.delivery === 'run';
      let { end } = entry;
      if (!isRun) end = Math.min(end, next + Math.min(RUN_RECORDS_MAX - records, this.#groupWindow.size - commands));
      else if (isLooseRun(entry)) end = this.#sealableEnd(entry);
      const size = sizeOf(batch.payloads.slice(next, end));
      const isFull = bytes + size > GROUP_BYTES_MAX || (isRun && runBytes >= this.#runWindow.size);
      if (end === next || (records > 0 && (isFull || !this.#mayJoinGroup(entry, first, now)))) break;
      taken.push(entry);
      if (end < entry.end) this.#waiting[this.#head--] = this.#split(entry, end);
      if (isLooseRun(entry)) entry.sealed = this.#runs.seal(commandsOf(entry), batch);
      records += recordsOf(entry);
      bytes += size;
      if (isRun) runBytes += size;
      else commands += end - next;
    }
    return taken;
  }

  #mayJoinGroup(entry: Waiting, first: Batch, now: number): boolean {
    const { batch } = entry;
    if (this.#transport.protocol === 'http' || !this.#mayJoin(entry, first, now)) return false;
    // The node would execute the commands whose deadline is much earlier after their callers have given up.
    // A batch gives way only once, or mixed timeouts would cost a round trip each and pile up below the capacity.
    const slackMs = GROUP_SLACK * Math.min(batch.timeoutMs, first.timeoutMs);
    const mayWait = this.#groupWindow.isLoaded && batch.madeAt >= this.#groupSentAtMs;
    return !mayWait || Math.abs(batch.deadline - first.deadline) <= slackMs;
  }

  /** Ends the entry at `end`, and returns a new one for the other commands. */
  #split(entry: Waiting, end: number): Waiting {
    const rest: Waiting = { ...entry, next: end, isHeld: true, cancelGuard: undefined };
    entry.end = end;
    if (!rest.batch.signal?.aborted) this.#guard(rest);
    return rest;
  }

  /** Returns the limits of the entries' request. An entry with narrower limits ends by its own guard. */
  #shareLimits(entries: Waiting[]): Limits {
    const first = entries[0].batch;
    const isAlike = entries.every(({ batch }) => hasLimitsOf(batch, first));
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
    const commands = entries.length === 1 ? commandsOf(entries[0]) : entries.flatMap(commandsOf);
    const starts = entries.map(({ next }) => next);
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
    for (const [i, entry] of entries.entries()) {
      while (isOpen(entry)) this.#answer(entry, results[at + entry.next - starts[i]]);
      at += entry.end - starts[i];
    }
    this.#advance();
  }

  async #sendGroup(entries: Waiting[]): Promise<void> {
    if (entries.length === 0) return;
    this.#hasOpenGroup = true;
    const group: Group = { entries, isOvertaken: false, served: 0, hasServedRun: false };
    const first = entries[0].batch;
    let [count, runBytes] = [0, 0];
    for (const { sealed, next, end } of entries) {
      if (sealed === undefined) count += end - next;
      else runBytes += sealed.bytes.length;
    }
    const limits = this.#shareLimits(entries);
    const kind = entries.every(isRepeatable) ? 'idempotent' : 'write';
    // A command that cannot be repeated stays with a silent node until its deadline. Other writes do not wait for that.
    const onStall = (): void => {
      if (group.isOvertaken) return;
      // If a second node is silent too, the shard may be busy with these groups, and further ones would pile up.
      if (this.#hasStalled) this.#groupWindow.shrink(count);
      this.#hasStalled = true;
      group.entries = entries.filter((entry) => !maySendAgain(entry));
      this.#endGroup(group, entries.filter(maySendAgain));
    };
    const sentAtMs = (this.#groupSentAtMs = performance.now());
    await this.#transport
      .attempts(this.#target, kind, limits, onStall, (send, node) => this.#attempt(group, send, node))
      .catch((error: SynodError) => {
        if (count > 0 && group.served === 0 && this.#groupWindow.onFailure(error, sentAtMs, limits, first))
          if (isUnknown(error)) this.#groupWindow.shrink(count);
        if (runBytes > 0 && !group.hasServedRun) this.#runWindow.onFailure(error, sentAtMs, limits, first);
        // The pool ends such a request at its first unknown outcome, which need not be that of every write in it.
        const isCutShort = kind === 'write' && isUnknown(error);
        for (const entry of group.entries)
          if (!isCutShort || !maySendAgain(entry))
            this.#fail(entry, entry.doubts > 0 ? (despiteOtherCopy(error) as SynodError) : error);
      });
    const last = entries[entries.length - 1].batch;
    if (group.served > 0) this.#groupWindow.onAnswer(group.served, sentAtMs, last);
    if (group.hasServedRun) this.#runWindow.onAnswer(runBytes, sentAtMs, last);
    if (group.isOvertaken) {
      for (const entry of group.entries) if (isOpen(entry)) this.#fail(entry, timedOutUnsent());
    } else {
      this.#hasStalled = false;
      this.#endGroup(group, entries);
    }
  }

  /** Lets the next request leave. The open ones of `entries` return to the head of the queue. */
  #endGroup(group: Group, entries: Waiting[]): void {
    const left = entries.filter(isOpen);
    group.isOvertaken = true;
    this.#waiting.splice(this.#head, 0, ...left);
    for (const entry of left) this.#guard(entry);
    this.#hasOpenGroup = false;
    this.#advance();
  }

  /** Sends the open commands to one node. It throws if some of them must be sent again. */
  async #attempt(group: Group, send: (commands: Uint8Array[]) => Promise<Result[]>, countMax: number): Promise<void> {
    // A node's handshake can outlast the group.
    if (group.isOvertaken) return;
    const sent: Sent[] = [];
    const carried: Waiting[] = [];
    for (const [at, entry] of group.entries.entries()) {
      if (!isOpen(entry) || sent.length === countMax) continue;
      const end = entry.next + Math.min(recordsOf(entry), countMax - sent.length);
      // Plain HTTP takes one command at a time. The others must neither stay with a silent node nor share its doubt.
      if (!isRepeatable(entry) && end < entry.end) group.entries.splice(at + 1, 0, this.#split(entry, end));
      for (let index = entry.next; index < end; index++) sent.push({ entry, index });
      this.#noteAttempt(entry, end);
      carried.push(entry);
    }
    if (sent.length === 0) return;
    for (const entry of carried) entry.doubts += 1;
    const records = sent.map(({ entry, index }) => entry.sealed?.bytes ?? entry.batch.payloads[index]);
    const results = await send(records).catch((error: SynodError) => sent.map(() => error));
    for (const entry of carried) entry.doubts -= 1;
    // The pool awaits the other copies. If they are refused too, the commands can be routed by the new shard count.
    if (results.every(isMisrouted) && carried.some(({ doubts }) => doubts > 0)) throw results[0];
    // Repeating a command after a later one has been applied would change their order.
    const lastFinal = results.findLastIndex(isFinal);
    const lastLost = sent.findLastIndex(({ entry }, i) => !isRepeatable(entry) && isUnknown(results[i]));
    let failure: SynodError | undefined;
    for (const [i, record] of sent.entries()) {
      const { entry } = record;
      let result = results[i];
      let isOver = i <= lastFinal;
      if (entry.sealed !== undefined) group.hasServedRun ||= isServed(result);
      else if (isServed(result)) group.served += 1;
      if (entry.sealed !== undefined && (result as SynodError).code === 'ERR_SYNOD_REPLY_EVICTED') {
        // The run has its place in the log, and a repeat only fetches its replies.
        result = runReplyLost(result as SynodError);
        isOver = false;
      } else if (isRepeatable(entry)) isOver ||= i < lastLost && !isUnknown(result);
      else isOver ||= i <= lastLost || group.isOvertaken;
      if (isOver) this.#deliver(record, result);
      else {
        entry.lastError = result as SynodError;
        if (isUnknown(result)) entry.doubts += 1;
        if (failure === undefined || isUnknown(result)) failure = entry.lastError;
      }
    }
    if (failure !== undefined && !group.isOvertaken) throw failure;
  }

  /** Notes an attempt with the commands up to `end`. It numbers only new ones, because all copies must be equal. */
  #noteAttempt(entry: Waiting, end: number): void {
    const { batch, sentEnd } = entry;
    if (batch.delivery === 'repeatable' && this.#target.routing.isPartitioned)
      for (const command of batch.payloads.slice(Math.max(entry.next, sentEnd), end))
        if (isRequest(command)) this.#numbers.stamp(command);
    entry.copiedEnd = Math.max(entry.copiedEnd, Math.min(sentEnd, end));
    entry.sentEnd = Math.max(sentEnd, end);
  }

  #deliver({ entry, index }: Sent, result: Result): void {
    if (!isOpen(entry) || entry.next !== index) return;
    const hasOtherCopy = entry.doubts > 0 && index < entry.copiedEnd;
    let outcome: Result | Result[] = result;
    if (result instanceof Uint8Array) {
      if (entry.sealed !== undefined) outcome = this.#runs.unseal(result);
      else if (hasOtherCopy && isRequest(entry.batch.payloads[index]) && leavesIdUnused(result))
        outcome = refusedForNow();
    }
    do {
      const own = Array.isArray(outcome) ? outcome[entry.next - index] : outcome;
      this.#answer(entry, hasOtherCopy ? despiteOtherCopy(own) : own);
    } while (entry.sealed !== undefined && isOpen(entry));
  }
}

const refusedForNow = (): SynodError =>
  new SynodError(
    'ERR_SYNOD_OUTCOME_UNKNOWN',
    'The shard refused one copy of the command, but another may still be applied. Repeat the call with the same id.',
  );

/** One node's rejection does not mean that a command was not applied, if another copy of it is unaccounted for. */
function despiteOtherCopy(result: Result): Result {
  if (result instanceof Uint8Array || result.code === 'ERR_SYNOD_REPLY_EVICTED' || isUnknown(result)) return result;
  const message = `A retry of the command failed with ${result.code}, but an earlier attempt may have been applied.`;
  return new SynodError('ERR_SYNOD_OUTCOME_UNKNOWN', message, { cause: result });
}
