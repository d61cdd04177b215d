/**
 * Applies kv commands to one shard exactly once, and in order. Commands are sent in batches called runs. A run carries
 * the client's id, a slot (one per concurrent run of the client; not a Paxos slot), a sequence number, and a deadline in
 * log time. The kv machine keeps one record per slot until that deadline. A duplicate that arrives late, even by days,
 * is therefore either recognized by the record or rejected as expired. If the client estimates the log time wrongly, a
 * run may expire, but it is never applied twice.
 *
 * A run that is sent while others are in flight names its predecessor, and the shard skips it unless that one has been
 * applied. It is then sent again once all earlier runs have ended.
 *
 * A sealed run is sent by its caller instead, between other commands. Its bytes are fixed, so it can be repeated like a
 * command with an id.
 */
import { randomBytes } from 'node:crypto';
import { type Limits, waitWithin } from '../api/deadline.ts';
import { align } from '../base/bits.ts';
import { returnBuffer } from '../base/buffer-pool.ts';
import { SynodError } from '../base/errors.ts';
import { TIMER_MS_MAX } from '../base/limits.ts';
import { rejectedAsMalformed } from '../store/kv-calls.ts';
import { encodeOnce, mayGrow } from '../wire/kv/encode.ts';
import {
  KV_EXPIRED,
  KV_IDEMPOTENT,
  KV_ONCE,
  KV_REPLY_EVICTED,
  KV_SKIPPED,
  ONCE_ID_BYTES,
  RUN_HEADER_BYTES,
  sidecarPrefix,
} from '../wire/kv/layout.ts';
import { encodeRun, type RunHeader, readRun } from '../wire/kv/run.ts';
import { KV_MALFORMED, KV_OK } from '../wire/kv/single-key.ts';
import { Stopwatch } from './stopwatch.ts';
import type { Result, Target, Transport } from './transport.ts';

const SLOTS = 256;
/** Added to the deadline of a run, to allow for error in the client's estimate of the log time. */
const MARGIN_MS = 10_000;
/**
 * An older estimate of the log time is renewed before it is used. A run that expires because of a wrong estimate has an
 * unknown outcome if it was sent twice.
 */
const ESTIMATE_MS_MAX = 30_000;
/** The longest deadline of a run. It bounds how long the shard keeps the records of a client that has no timeout. */
const LIFETIME_MS_MAX = 3_600_000;
/** How long after a call's deadline the shard keeps the reply to a command that is too large for a run. */
const KEPT_MS = 60_000;
const MARK = sidecarPrefix();

export const withMark = ({ routing }: Target, bytes: Uint8Array): Uint8Array =>
  routing.isKvBeside === true ? Buffer.concat([MARK, bytes]) : bytes;

interface Run {
  slot: number;
  number: number;
  /** The slot of the predecessor, or undefined once all earlier runs have ended. */
  after: number | undefined;
  /** Resolves when all earlier runs have ended. */
  earlier: Promise<unknown>;
  limits: Limits;
}

export interface SealedRun {
  readonly bytes: Uint8Array;
  readonly slot: number;
}

export class RunWriter {
  readonly #transport: Transport;
  readonly #target: Target;
  readonly #client = randomBytes(16);
  /** Reusing slots before taking new ones limits the shard's records to the client's peak number of concurrent runs. */
  readonly #freeSlots: number[] = [];
  #usedSlots = 0;
  #number = 0;
  #lastSlot = 0;
  #allEnded: Promise<unknown> = Promise.resolve();
  /** True from a gap in the chain until all runs have ended. A new run would only be skipped too. */
  #isDraining = false;
  /** The offset to add to `performance.now()` to estimate the log time. */
  #clockOffset = 0;
  /** True while the shard is known to accept runs. */
  #isPrepared = false;
  readonly #estimated = new Stopwatch();
  readonly #onRoundTrip: (ms: number) => void;

  /** `onRoundTrip` receives the latency of a small write, before the first run is sent. */
  constructor(transport: Transport, target: Target, onRoundTrip: (ms: number) => void) {
    this.#onRoundTrip = onRoundTrip;
    this.#transport = transport;
    this.#target = target;
  }

  get #openRuns(): number {
    return this.#usedSlots - this.#freeSlots.length;
  }

  get #knowsLogTime(): boolean {
    return this.#isPrepared && !this.#estimated.mayExceed(ESTIMATE_MS_MAX);
  }

  /** False if only one run may be in flight. HTTP requests overtake each other, so most chained runs would be skipped. */
  get isPipelined(): boolean {
    return this.#transport.protocol !== 'http';
  }

  /** True if `write` may be called while earlier runs are in flight. */
  get canOverlap(): boolean {
    return this.isPipelined && this.#knowsLogTime && !this.#isDraining && this.#openRuns < SLOTS;
  }

  /**
   * Returns the end of the commands from `from` on that one sealed run can hold, which is `from` if there is none. Such a
   * run cannot be divided once later commands have been applied, so a node must have no reason to refuse only a part.
   */
  sealableEnd(commands: readonly Uint8Array[], from: number, to: number): number {
    if (!this.#knowsLogTime) return from;
    let room = this.#transport.payloadBytesMax - MARK.length - RUN_HEADER_BYTES;
    for (let at = from; at < to; at++) {
      room -= 4 + align(commands[at].length, 4);
      if (room < 0 || (at > from && mayGrow(commands[at]) !== mayGrow(commands[from]))) return at;
    }
    return to;
  }

  /** Encodes a run, whose slot is taken until `release`. At most SLOTS runs may be sealed, and none may be in `write`. */
  seal(commands: readonly Uint8Array[], limits: Limits): SealedRun {
    const slot = this.#freeSlots.pop() ?? this.#usedSlots++;
    const header = { client: this.#client, slot, number: ++this.#number, deadlineMs: this.#deadlineOf(limits) };
    return { slot, bytes: this.#encode(header, commands) };
  }

  release({ slot }: SealedRun): void {
    this.#freeSlots.push(slot);
  }

  /** Returns a result for each command of a sealed run, or one error for all. */
  unseal(reply: Uint8Array): Result[] | SynodError {
    const { status, logTimeMs, replies } = readRun(reply);
    if (status === KV_MALFORMED) this.#isPrepared = false;
    else this.#noteLogTime(logTimeMs);
    if (status === KV_OK) return replies.map((one) => one ?? replyEvicted());
    if (status === KV_REPLY_EVICTED) return replyEvicted();
    const message =
      'The write has expired, or the cluster was restored since the last one. Nothing was done; call again.';
    return new SynodError('ERR_SYNOD_TIMEOUT', message);
  }

  #encode(header: RunHeader, commands: readonly Uint8Array[]): Uint8Array {
    return encodeRun(header, commands, this.#target.routing.isKvBeside === true ? MARK : undefined);
  }

  #deadlineOf({ deadline }: Limits): number {
    const until = Math.min(deadline, performance.now() + LIFETIME_MS_MAX);
    return Math.ceil(this.#clockOffset + until + MARGIN_MS);
  }

  /** Sends the commands as one run, and resolves with a result per command. It never rejects. */
  write(commands: readonly Uint8Array[], limits: Limits): Promise<Result[]> {
    const after = this.#openRuns === 0 ? undefined : this.#lastSlot;
    const slot = this.#freeSlots.pop() ?? this.#usedSlots++;
    const run = { slot, number: ++this.#number, after, earlier: this.#allEnded, limits };
    const results = this.#write(run, commands)
      .catch((error: SynodError) => commands.map(() => error))
      .finally(() => {
        this.#freeSlots.push(slot);
        this.#isDraining &&= this.#openRuns > 0;
      });
    this.#lastSlot = slot;
    const { earlier } = run;
    this.#allEnded = results.then(() => earlier);
    return results;
  }

  async #write(run: Run, commands: readonly Uint8Array[]): Promise<Result[]> {
    if (!this.#knowsLogTime) await this.#learnLogTime(run.limits);
    try {
      return await this.#send(run, commands);
    } catch (error) {
      // These errors reject the whole run and apply nothing. Some of its commands may be acceptable on their own.
      const { code } = error as SynodError;
      if (code === 'ERR_SYNOD_STATE_FULL' && commands.some(mayGrow))
        return this.#writeWithoutGrowth(run, commands, error as SynodError);
      const isTooLarge = code === 'ERR_SYNOD_PAYLOAD_TOO_LARGE';
      if (!isTooLarge && (code !== 'ERR_SYNOD_STATE_FULL' || commands.length === 1)) throw error;
    }
    await this.#awaitEarlier(run);
    if (commands.length === 1) return [await this.#sendWithId(commands[0], run.limits)];
    const results: Result[] = [];
    for (const command of commands) {
      const part = this.#write({ ...run, number: ++this.#number }, [command]);
      results.push(...(await part.catch((error: SynodError) => [error])));
    }
    return results;
  }

  /** Rejects the commands that a full state refuses, and sends the others as one run, so that they do not wait long. */
  async #writeWithoutGrowth(run: Run, commands: readonly Uint8Array[], refusal: SynodError): Promise<Result[]> {
    const isRefused = commands.map(mayGrow);
    const rest = commands.filter((_, at) => !isRefused[at]);
    const sendRest = async (): Promise<Result[]> => {
      await this.#awaitEarlier(run);
      return this.#write({ ...run, number: ++this.#number }, rest);
    };
    const results = rest.length === 0 ? [] : await sendRest().catch((error: SynodError) => rest.map(() => error));
    let next = 0;
    return isRefused.map((is) => (is ? refusal : results[next++]));
  }

  async #awaitEarlier(run: Run): Promise<void> {
    this.#isDraining = true;
    if (run.after !== undefined) await waitWithin(run.earlier, run.limits);
    run.after = undefined;
  }

  /** A command that is too large for a run may still fit with the shorter header of an idempotency id. */
  #sendWithId(command: Uint8Array, limits: Limits): Promise<Uint8Array> {
    const keptMs = Math.min(KEPT_MS + Math.ceil(limits.deadline - performance.now()), TIMER_MS_MAX);
    const hasId = command[0] === KV_ONCE || command[0] === KV_IDEMPOTENT;
    const once = hasId ? command : encodeOnce(randomBytes(ONCE_ID_BYTES), keptMs, command);
    return this.#transport.write(this.#target, withMark(this.#target, once), 'idempotent', limits);
  }

  async #send(run: Run, commands: readonly Uint8Array[]): Promise<Result[]> {
    const { slot, number, limits } = run;
    // A refusal answers one copy of the run. If there were several, another may have been applied, or may still be.
    let isInDoubt = false;
    try {
      for (;;) {
        const deadlineMs = this.#deadlineOf(limits);
        const bytes = this.#encode({ client: this.#client, slot, number, deadlineMs, after: run.after }, commands);
        let copies = 0;
        const reply = await this.#transport.write(this.#target, bytes, 'idempotent', limits, () => copies++);
        // The node has read the copy that it answers. Another may still wait in a socket.
        if (copies === 1) returnBuffer(bytes);
        const { status, logTimeMs, replies } = readRun(reply);
        if (status === KV_MALFORMED) throw rejectedAsMalformed();
        this.#noteLogTime(logTimeMs);
        if (status === KV_OK) return replies.map((one) => one ?? replyEvicted());
        if (status === KV_REPLY_EVICTED) throw replyEvicted();
        isInDoubt ||= copies > 1;
        if (status !== KV_SKIPPED && (status !== KV_EXPIRED || isInDoubt)) throw inDoubt();
        await this.#awaitEarlier(run);
      }
    } catch (error) {
      const { code } = error as SynodError;
      const isDefinite = code !== 'ERR_SYNOD_OUTCOME_UNKNOWN' && code !== 'ERR_SYNOD_REPLY_EVICTED';
      throw isInDoubt && isDefinite ? inDoubt(error) : error;
    }
  }

  /** Learns the log time from the reply to an empty run that has already expired. */
  async #learnLogTime(limits: Limits): Promise<void> {
    const askedAtMs = performance.now();
    const probe = encodeRun({ client: this.#client, slot: 0, number: 1, deadlineMs: 0 }, []);
    const { status, logTimeMs } = readRun(await this.#ask(probe, limits));
    if (status === KV_MALFORMED) throw rejectedAsMalformed();
    if (!this.#isPrepared) this.#onRoundTrip(performance.now() - askedAtMs);
    this.#noteLogTime(logTimeMs);
  }

  #noteLogTime(logTimeMs: number): void {
    this.#clockOffset = logTimeMs - performance.now();
    this.#isPrepared = true;
    this.#estimated.restart();
  }

  /** Sends a command of the writer's own. The caller's commands have not been sent, so their outcome is not unknown. */
  #ask(command: Uint8Array, limits: Limits): Promise<Uint8Array> {
    return this.#transport.write(this.#target, withMark(this.#target, command), 'read', limits).catch((cause) => {
      if (cause.code !== 'ERR_SYNOD_OUTCOME_UNKNOWN') throw cause;
      throw new SynodError('ERR_SYNOD_TIMEOUT', 'The shard did not answer in time. Nothing was done.', { cause });
    });
  }
}

const replyEvicted = (): SynodError =>
  new SynodError(
    'ERR_SYNOD_REPLY_EVICTED',
    'The command was applied, but its reply was too long to keep. Do not repeat it; read the keys to see its ' +
      'effect.',
  );

const inDoubt = (cause?: unknown): SynodError =>
  new SynodError(
    'ERR_SYNOD_OUTCOME_UNKNOWN',
    'The shard rejected a retry of the command, but an earlier attempt may have been applied.',
    { cause },
  );
