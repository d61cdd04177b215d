/**
 * Repeats a transaction until it commits. The transactions of one handle that compete for a key take turns: one that
 * loses waits in the key's queue, and a new one that would write the key joins the queue instead of committing.
 *
 *   attempt ─ conflict ─▶ the key's queue ─▶ attempt ─ conflicts with other handles ─▶ the key's turn (key-turn.ts)
 *
 * A transaction is in at most one queue, so two of them never wait for each other.
 */
import type { Field } from '../../api/staging-buffer.ts';
import { ProcessWarnings } from '../../base/process-warnings.ts';
import { KV_OK } from '../../machine/kv/protocol/single-key.ts';
import { Attempts } from './attempts.ts';
import type { StoreContext } from './context.ts';
import { KeyTurn, LOSSES_BEFORE_CLAIM, turnIsFree } from './key-turn.ts';
import { idOfKey } from './keyspace.ts';
import type { KvCalls } from './kv-calls.ts';
import { BufferedTransaction, TransactionAttempt } from './transaction.ts';
import type { ReadCheck } from './transaction-reads.ts';
import { TurnQueue } from './turn-queue.ts';
import type { GuardOptions } from './types.ts';

/**
 * A transaction that only reads the contended key starts a queue after this many conflicts. Until then it just pauses,
 * because the readers of a key do not conflict with each other.
 */
const READER_CONFLICTS_MAX = 4;
/** A queue passes its claim of the key's turn from one transaction to the next for this long. */
const TURN_SHARED_MS = 20;
/** A writer that loses among more admitted transactions than this returns to the end of the queue. */
const RIVALS_MAX = 4;
const CONFLICTS_BEFORE_WARNING = 50;
const OWN_WRITES =
  'A function that reads a key with tx.get and writes it with store.put conflicts with itself, and repeats that write in every attempt. Use tx.put.';

const warnings = new ProcessWarnings();

interface ContendedKey {
  readonly id: string;
  readonly route: string;
  readonly queue: TurnQueue;
  readonly turn: KeyTurn;
  members: number;
}

const keysOfHandles = new WeakMap<KvCalls, Map<string, ContendedKey>>();

/** One transaction's place in the queue of a contended key. */
class Place {
  readonly key: ContendedKey;
  readonly #keys: Map<string, ContendedKey>;
  readonly #name: Field;
  /** True if the latest attempt since the transaction joined the queue has written the key. */
  #isWriter = false;
  /** The conflicts since the transaction was admitted. */
  losses = 0;

  constructor(calls: KvCalls, { key, route }: ReadCheck) {
    this.#keys = keysOfHandles.get(calls) ?? new Map();
    keysOfHandles.set(calls, this.#keys);
    this.#name = key;
    const id = idOfKey(key);
    this.key = this.#keys.get(id) ?? { id, route, queue: new TurnQueue(), turn: new KeyTurn(calls, route), members: 0 };
    this.#keys.set(id, this.key);
    this.key.members += 1;
  }

  record(attempt: TransactionAttempt): void {
    this.#isWriter = attempt.hasWritten(this.#name);
  }

  /** Waits until another attempt is worthwhile. `isTurnTaken` is true if another handle has the key's turn. */
  async afterLoss(attempts: Attempts, isTurnTaken: boolean): Promise<void> {
    const { queue } = this.key;
    if (this.#isWriter && queue.admittedCount > RIVALS_MAX) {
      queue.leave(this);
      await queue.enter(this, attempts.limits);
      return attempts.resume();
    }
    this.losses += 1;
    if (this.losses > LOSSES_BEFORE_CLAIM) await attempts.backOff(this.losses - LOSSES_BEFORE_CLAIM);
    if (isTurnTaken || this.losses >= LOSSES_BEFORE_CLAIM) await this.key.turn.claim(attempts);
  }

  leave(): void {
    const { key } = this;
    key.members -= 1;
    if (key.members === 0) this.#keys.delete(key.id);
    if (key.members === 0 || key.turn.heldMs > TURN_SHARED_MS) key.turn.release();
    key.queue.leave(this, this.#isWriter);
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

export async function runTransaction<Result>(
  store: StoreContext,
  work: (tx: BufferedTransaction) => Promise<Result> | Result,
  options?: GuardOptions,
): Promise<Result> {
  const { calls } = store;
  const held = options?.held;
  const attempts = new Attempts(calls, options);
  let place: Place | undefined;
  try {
    for (;;) {
      const attempt = new TransactionAttempt(store, attempts);
      const { reads } = attempt;
      let isTurnTaken = false;
      try {
        const result = await work(new BufferedTransaction(attempt));
        do await attempt.finish();
        while (!attempt.isIdle);
        if (place === undefined) reads.outdated ??= queuedKeyOf(calls, attempt);
        if (reads.outdated === undefined) {
          const turnCheck = place?.key.turn.isHeld === false ? turnIsFree(calls, place.key.route) : undefined;
          const answer = await attempt.commit(held, turnCheck);
          if (answer === undefined || answer.status === KV_OK) return result;
          reads.outdated = causeOf(attempt, answer.failed);
          isTurnTaken = answer.failed.includes(reads.checks.length);
        }
      } catch (error) {
        if (reads.outdated === undefined) throw error;
      } finally {
        attempt.close();
        place?.record(attempt);
      }
      attempts.conflicts += 1;
      if (attempts.conflicts === CONFLICTS_BEFORE_WARNING)
        warnings.emit(`A transaction has had ${attempts.conflicts} conflicts in a row. ${OWN_WRITES}`);
      attempts.resume();
      const { outdated } = reads;
      if (place !== undefined) {
        await place.afterLoss(attempts, isTurnTaken);
        if (place.losses <= LOSSES_BEFORE_CLAIM || outdated === undefined || idOfKey(outdated.key) === place.key.id)
          continue;
        place.leave();
        place = undefined;
      }
      if (outdated !== undefined && shouldQueue(calls, attempt, outdated, attempts.conflicts)) {
        place = new Place(calls, outdated);
        await place.key.queue.enter(place, attempts.limits);
        attempts.resume();
      } else if (attempts.conflicts > 1) await attempts.backOff(attempts.conflicts);
    }
  } catch (error) {
    throw attempts.explain(error, `The transaction wrote nothing. ${OWN_WRITES}`);
  } finally {
    place?.leave();
  }
}

function shouldQueue(calls: KvCalls, attempt: TransactionAttempt, { key }: ReadCheck, conflicts: number): boolean {
  if (attempt.hasWritten(key) || conflicts >= READER_CONFLICTS_MAX) return true;
  return keysOfHandles.get(calls)?.has(idOfKey(key)) === true;
}
