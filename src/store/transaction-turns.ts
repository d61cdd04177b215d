/**
 * Repeats a transaction until it commits. The transactions of one handle that compete for a key take turns: one that
 * loses waits in the key's queue, and a new one that would write the key joins the queue instead of committing.
 *
 *   attempt ─ conflict ─▶ the key's queue ─▶ attempt ─ conflicts with other handles ─▶ the key's turn (key-turn.ts)
 *
 * A function that runs much longer than it last did loses its place and its turn. It may be waiting for a nested call that
 * needs them.
 */
import type { Field } from '../api/staging-buffer.ts';
import { SynodError } from '../base/errors.ts';
import { ProcessWarnings } from '../base/process-warnings.ts';
import type { InlineItem } from '../wire/kv/command-writer.ts';
import type { AtomicAnswer } from '../wire/kv/decode.ts';
import { KV_OK } from '../wire/kv/single-key.ts';
import { Attempts } from './attempts.ts';
import type { StoreContext } from './context.ts';
import { copyOfTurnCheck, KeyTurn, LOSSES_BEFORE_CLAIM, TURN_MS } from './key-turn.ts';
import { idOfKey } from './keyspace.ts';
import type { KvCalls } from './kv-calls.ts';
import { QueueProgress } from './queue-progress.ts';
import { BufferedTransaction, TransactionAttempt } from './transaction.ts';
import type { ReadCheck } from './transaction-reads.ts';
import { TurnQueue } from './turn-queue.ts';
import type { GuardOptions } from './types.ts';

/**
 * A transaction that only reads the contended key starts a queue after this many conflicts. Until then it just pauses,
 * because the readers of a key do not conflict with each other.
 */
const READER_CONFLICTS_MAX = 4;
/** Other calls wait for a function this much longer than twice its last run, and at most for `TURN_MS`. */
const GRACE_MS = 100;
/** A transaction whose function is faster than this stays at the head of its queue until it has had a turn. */
const QUICK_MS = 20;
/** After it has met another handle's turn, a queue pauses for up to 2^this ms, so that few commits need a claim. */
const YIELD_EXPONENT = 5;
const TURNS_MAX = 16;
/** A writer that loses among more admitted transactions than this returns to the end of the queue. */
const RIVALS_MAX = 4;
const CONFLICTS_BEFORE_WARNING = 50;
const CAUSES =
  'Other callers may change its keys faster than its function runs. Also, a function that reads a key with tx.get and writes it with store.put conflicts with itself, and repeats that write in every attempt. Use tx.put.';

const warnings = new ProcessWarnings();

interface ContendedKey {
  readonly id: string;
  readonly name: Field;
  readonly queue: TurnQueue;
  members: number;
  /** The attempts that its members have lost in a row. A long queue would time out if each had to earn its own turn. */
  losses: number;
}

const keysOfHandles = new WeakMap<KvCalls, Map<string, ContendedKey>>();
/** Unlike the queue of a key, its progress also counts the transactions that have lost their place and are running. */
const progressOfHandles = new WeakMap<KvCalls, Map<string, QueueProgress>>();

/** A transaction that has had a conflict: its place in a key's queue, and its turn among the handles. */
class Contender {
  /** The turn of the current attempt. */
  turn: KeyTurn | undefined;
  readonly #calls: KvCalls;
  readonly #attempts: Attempts;
  readonly #keys: Map<string, ContendedKey>;
  /** The routing keys of the keys on which it has lost. */
  readonly #routes = new Set<string>();
  #place: ContendedKey | undefined;
  /** The key for which it has waited last. */
  #followed: { id: string; progress: QueueProgress } | undefined;
  /** True if the latest attempt has written the key of `#place`. */
  #isWriter = false;
  /** The conflicts that the queue did not prevent. */
  #losses = 0;
  #wasAdmitted = false;
  #overrun: NodeJS.Timeout | undefined;

  constructor(calls: KvCalls, attempts: Attempts) {
    this.#calls = calls;
    this.#attempts = attempts;
    this.#keys = keysOfHandles.get(calls) ?? new Map();
    keysOfHandles.set(calls, this.#keys);
  }

  /** Waits until another attempt is worthwhile. The last one has lost on the key `cause`, and ran for `runMs`. */
  async prepare(cause: ReadCheck, isTurnTaken: boolean, runMs: number): Promise<void> {
    const attempts = this.#attempts;
    const isCrowded = this.#isWriter && (this.#place?.queue.admittedCount ?? 0) > RIVALS_MAX;
    if (this.#wasAdmitted && !isCrowded) this.#losses += 1;
    if (this.#place !== undefined && !isCrowded) this.#place.losses += 1;
    if (this.#routes.size < TURNS_MAX) this.#routes.add(cause.route);
    if (isCrowded || this.turn !== undefined || runMs > QUICK_MS) this.leave();
    this.turn = undefined;
    if (this.#losses > LOSSES_BEFORE_CLAIM) await attempts.backOff(this.#losses - LOSSES_BEFORE_CLAIM);
    // A turn that a first attempt has met is over by the time that the queue admits the next.
    const isDisplaced = isTurnTaken && this.#wasAdmitted;
    if (this.#place === undefined) await this.#enter(cause.key);
    else if (isDisplaced) await attempts.backOff(YIELD_EXPONENT);
    const fitsTurn = runMs < TURN_MS;
    const place = this.#place as ContendedKey;
    if (fitsTurn && (isDisplaced || Math.max(this.#losses, place.losses) >= LOSSES_BEFORE_CLAIM)) {
      place.losses = 0;
      this.turn = new KeyTurn(this.#calls, attempts, [...this.#routes]);
      await this.turn.claim();
    }
    const allowedMs = fitsTurn ? Math.min(Math.ceil(2 * runMs) + GRACE_MS, TURN_MS) : GRACE_MS;
    this.#isWriter = false;
    this.#overrun = setTimeout(() => this.leave(), allowedMs);
  }

  async #enter(name: Field): Promise<void> {
    const id = idOfKey(name);
    const place = this.#keys.get(id) ?? { id, name, queue: new TurnQueue(), members: 0, losses: 0 };
    this.#keys.set(id, place);
    place.members += 1;
    this.#place = place;
    this.#attempts.follow(this.#follow(id));
    await place.queue.enter(this, this.#attempts);
    this.#wasAdmitted = true;
    this.#attempts.resume();
  }

  #follow(id: string): QueueProgress {
    if (this.#followed?.id === id) return this.#followed.progress;
    this.#unfollow();
    const all = progressOfHandles.get(this.#calls) ?? new Map<string, QueueProgress>();
    const progress = all.get(id) ?? new QueueProgress();
    progressOfHandles.set(this.#calls, all.set(id, progress));
    progress.calls += 1;
    this.#followed = { id, progress };
    return progress;
  }

  #unfollow(): void {
    const followed = this.#followed;
    if (followed !== undefined && --followed.progress.calls === 0)
      progressOfHandles.get(this.#calls)?.delete(followed.id);
  }

  /** Call it as soon as the function has returned or thrown. */
  endRun(attempt: TransactionAttempt): void {
    clearTimeout(this.#overrun);
    this.#isWriter = this.#place !== undefined && attempt.hasWritten(this.#place.name);
  }

  /** Call it when the transaction has ended. `isServed` is false if the cluster or its limits have failed it. */
  end(isServed: boolean): void {
    if (isServed) this.#followed?.progress.noteServed();
    this.#unfollow();
    if (this.#place !== undefined) this.#place.losses = 0;
    this.leave();
  }

  leave(): void {
    void this.turn?.end();
    const place = this.#place;
    if (place === undefined) return;
    this.#place = undefined;
    place.members -= 1;
    if (place.members === 0) this.#keys.delete(place.id);
    place.queue.leave(this, this.#isWriter);
  }
}

/** Returns a key that the attempt has read and written, and for which other transactions are queued. */
function queuedKeyOf(calls: KvCalls, attempt: TransactionAttempt): ReadCheck | undefined {
  const keys = keysOfHandles.get(calls);
  if (keys === undefined || keys.size === 0) return undefined;
  return attempt.reads.checks.find(({ key }) => keys.has(idOfKey(key)) && attempt.hasWritten(key));
}

/** Picks one of the reads whose checks failed, if possible of a key that the attempt has written. */
function causeOf(attempt: TransactionAttempt, failed: readonly number[]): ReadCheck | undefined {
  const outdated = failed.flatMap((index) => attempt.reads.checks[index] ?? []);
  return outdated.find(({ key }) => attempt.hasWritten(key)) ?? outdated[0];
}

/** The routing keys whose turns an attempt had when it committed. */
type OwnTurns = readonly string[] | undefined;

function needsFreeTurn(attempt: TransactionAttempt, own: OwnTurns, { key, route }: ReadCheck): boolean {
  return attempt.hasWritten(key) && !own?.includes(route);
}

/** Returns the checks of the reads, followed by those of the turns. */
function checksOf(calls: KvCalls, attempt: TransactionAttempt, own: OwnTurns): InlineItem[] {
  const checks: InlineItem[] = attempt.reads.checks.slice();
  for (const read of attempt.reads.checks)
    if (needsFreeTurn(attempt, own, read)) checks.push(copyOfTurnCheck(calls, read.route));
  return checks;
}

/** Returns a read of a key whose turn another call has. `failed` holds indexes into the result of `checksOf`. */
function takenTurnOf(attempt: TransactionAttempt, own: OwnTurns, failed: readonly number[]): ReadCheck | undefined {
  const { checks } = attempt.reads;
  const taken = failed.find((index) => index >= checks.length);
  if (taken === undefined) return undefined;
  return checks.filter((read) => needsFreeTurn(attempt, own, read))[taken - checks.length];
}

export async function runTransaction<Result>(
  store: StoreContext,
  work: (tx: BufferedTransaction) => Promise<Result> | Result,
  options?: GuardOptions,
): Promise<Result> {
  const { calls } = store;
  const held = options?.held;
  const attempts = new Attempts(calls, options);
  let contender: Contender | undefined;
  let isServed = true;
  try {
    for (;;) {
      const attempt = new TransactionAttempt(store, attempts);
      const { reads } = attempt;
      const turn = contender?.turn;
      const startMs = performance.now();
      let runMs = 0;
      let isTurnTaken = false;
      try {
        let result: Result;
        try {
          result = await work(new BufferedTransaction(attempt));
          do await attempt.finish();
          while (!attempt.isIdle);
        } finally {
          runMs = performance.now() - startMs;
          attempts.recordRun(runMs);
          contender?.endRun(attempt);
        }
        // A slow function is not run again for the sake of the queue alone.
        if (contender === undefined && runMs < TURN_MS) reads.outdated ??= queuedKeyOf(calls, attempt);
        if (reads.outdated === undefined) {
          const ownTurns = turn?.heldRoutes;
          const committed = attempt.commit(held, checksOf(calls, attempt, ownTurns));
          void turn?.end();
          let answer: AtomicAnswer | undefined;
          try {
            answer = await committed;
          } catch (error) {
            if ((error as SynodError)?.code !== 'ERR_SYNOD_PAYLOAD_TOO_LARGE') throw error;
            answer = await attempt.commit(held, reads.checks);
          }
          if (answer === undefined || answer.status === KV_OK) return result;
          const taken = takenTurnOf(attempt, ownTurns, answer.failed);
          isTurnTaken = taken !== undefined;
          reads.outdated = taken ?? causeOf(attempt, answer.failed);
        }
      } catch (error) {
        if (reads.outdated === undefined) throw error;
      } finally {
        attempt.close();
        if (turn !== undefined) await turn.end();
      }
      attempts.conflicts += 1;
      if (attempts.conflicts === CONFLICTS_BEFORE_WARNING)
        warnings.emit(`A transaction has had ${attempts.conflicts} conflicts in a row. ${CAUSES}`);
      attempts.resume();
      const { outdated } = reads;
      if (
        outdated !== undefined &&
        (contender !== undefined || shouldQueue(calls, attempt, outdated, attempts.conflicts))
      ) {
        contender ??= new Contender(calls, attempts);
        await contender.prepare(outdated, isTurnTaken, runMs);
      } else if (attempts.conflicts > 1) {
        contender?.leave();
        await attempts.backOff(attempts.conflicts);
      }
    }
  } catch (error) {
    isServed = !(error instanceof SynodError);
    throw attempts.explain(error, `The transaction wrote nothing. ${CAUSES}`);
  } finally {
    contender?.end(isServed);
  }
}

function shouldQueue(calls: KvCalls, attempt: TransactionAttempt, { key }: ReadCheck, conflicts: number): boolean {
  if (attempt.hasWritten(key) || conflicts >= READER_CONFLICTS_MAX) return true;
  return keysOfHandles.get(calls)?.has(idOfKey(key)) === true;
}
