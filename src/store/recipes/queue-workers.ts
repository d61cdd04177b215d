/**
 * Runs a queue's jobs in one process. A single loop claims jobs until the concurrency limit is reached. Each claim is
 * renewed while its job runs. Afterwards, a command records the job's outcome, provided that the claim is still held.
 *
 * A job that crashes or blocks its process costs all jobs beside it their claims, and they would be claimed together
 * again. A job that keeps losing its claim is therefore a suspect, and runs alone. Until its turn comes, it is put back
 * into the queue with its attempt refunded.
 *
 *   │◀────────── the suspects' turn ──────────▶│◀───────── at least as long ─────────▶│
 *   │ running jobs finish │ suspect │ suspect  │ other jobs start                     │
 */
import { setImmediate as nextTurn, setTimeout as pause } from 'node:timers/promises';
import { json } from '../../api/codecs/codecs.ts';
import { onAbort } from '../../api/deadline.ts';
import { SynodError } from '../../base/errors.ts';
import { TIMER_MS_MAX } from '../../base/limits.ts';
import { type Item, item } from '../../wire/kv/encode.ts';
import { PARKED_DELAYED } from '../../wire/kv/layout.ts';
import { ATTEMPTS_DEFAULT } from '../../wire/kv/queue-jobs.ts';
import { parkedKey } from '../../wire/kv/reserved-keys.ts';
import { show } from '../check-options.ts';
import { TTL_MS_MAX } from '../operations.ts';
import { isPassing, retry, retryDelayMs } from '../retrying.ts';
import type { HoldOptions } from '../types.ts';
import { summarize } from './callback-errors.ts';
import { type Claim, type Claims, JobClaims, type Waiting } from './job-claims.ts';
import { type RecipeStore, ttlOf } from './namespace.ts';

/** A job, as the work function receives it. */
export interface TakenJob<Job> {
  /** The id that `add` resolved with. It is the same in every attempt. */
  readonly id: string;
  /** The job as it was added. */
  readonly value: Job;
  /** The number of this attempt, from 1. */
  readonly attempt: number;
  /** A fencing token: it is higher for each worker that gets the job. */
  readonly token: number;
  /** Aborted when the claim is lost and another worker may get the job. */
  readonly signal: AbortSignal;
}

interface Settings<Job> {
  attemptsMax: number | undefined;
  idsKeptMs: number;
  decode(value: Uint8Array): Job;
  report(error: unknown, job: Pick<TakenJob<Job>, 'id' | 'attempt'>): void;
}

/** The delay before a job is retried after its first failure. It doubles with each further failure. */
const BACKOFF_MS = 500;
const BACKOFF_MS_MAX = 600_000;
/**
 * A failed job's error message is truncated to this length, so that the command that stores it stays within the size
 * limit.
 */
const ERROR_CHARACTERS_MAX = 1000;
/** The error of a stuck group is shorter, because even a full state stores it. */
const REPEATED_ERROR_CHARACTERS_MAX = 100;
/**
 * How long stopped workers wait for a claim that is in flight. The jobs of an abandoned claim lose an attempt and wait
 * for it to expire, which should happen only during an outage.
 */
const CLAIM_GRACE_MS = 1000;
/**
 * The number of claims that a job must lose in a row to become a suspect. One is too few, because every killed worker
 * would then have all its jobs repeated one at a time.
 */
const SUSPECT_LOSSES = 2;
/** A turn starts further suspects for this long, so that short ones share one wait for the running jobs. */
const SUSPECTS_TURN_MS = 1000;
/** The thread counts as blocked once the starts of jobs have taken this fraction of `ttlMs`. */
const BLOCKED_TTL_FRACTION = 0.05;
const VANISHED = 'no attempts are left, and the last worker stopped without reporting a result';

/** A private field could not be read through a proxy of the job, or an object that inherits from it. */
const GET_SIGNAL = Symbol('getSignal');

class RunningJob<Job> implements TakenJob<Job> {
  /**
   * Creating an AbortSignal is costly, and most jobs never read it. The getter is an own property so that it survives
   * spreading, and all jobs share it so that they have one shape.
   */
  static readonly #SIGNAL: PropertyDescriptor = {
    enumerable: true,
    configurable: true,
    get(this: RunningJob<unknown>): AbortSignal {
      return this[GET_SIGNAL]();
    },
  };
  declare readonly [GET_SIGNAL]: () => AbortSignal;
  readonly id: string;
  readonly attempt: number;
  readonly token: number;
  readonly value: Job;
  declare readonly signal: AbortSignal;

  constructor(claim: Claim, value: Job) {
    Object.defineProperty(this, GET_SIGNAL, { value: () => claim.hold.signal, configurable: true });
    this.id = claim.id;
    this.attempt = claim.attempt;
    this.token = claim.hold.token;
    this.value = value;
    Object.defineProperty(this, 'signal', RunningJob.#SIGNAL);
  }
}

export class QueueWorkers<Job> {
  readonly #recipe: RecipeStore<unknown>;
  readonly #settings: Settings<Job>;
  readonly #work: (job: TakenJob<Job>) => unknown;
  readonly #signal: AbortSignal | undefined;
  readonly #stop = new AbortController();
  /** Ends a claim that is still in flight some time after the workers were stopped. */
  readonly #giveUp = new AbortController();
  readonly #claims: JobClaims;
  /** The end of each running job, with the time of its start. */
  readonly #running = new Map<Promise<void>, number>();
  readonly #ttlMs: number;
  /** The commands in flight that record outcomes. */
  readonly #ending = new Set<Promise<void>>();
  #isSuspectRunning = false;
  /** The time since the last turn that was spent on putting suspects back. */
  #skippingMs = 0;
  #nextTurnAtMs = 0;
  #freeSlots = 0;
  #onFreeSlot: (() => void) | undefined;

  constructor(
    recipe: RecipeStore<unknown>,
    settings: Settings<Job>,
    work: (job: TakenJob<Job>) => unknown,
    holding: Partial<HoldOptions>,
  ) {
    this.#recipe = recipe;
    this.#settings = settings;
    this.#work = work;
    this.#signal = holding.signal;
    this.#ttlMs = ttlOf(holding);
    this.#claims = new JobClaims(recipe, this.#ttlMs);
  }

  /**
   * Processes jobs until the signal is aborted or a call fails permanently, and then waits for the running jobs to
   * finish.
   */
  async run(concurrency: number): Promise<void> {
    if (this.#signal?.aborted) return;
    let timer: NodeJS.Timeout | undefined;
    const stop = (): void => {
      this.#stop.abort();
      timer = setTimeout(() => this.#giveUp.abort(), CLAIM_GRACE_MS);
    };
    const cancel = this.#signal && onAbort(this.#signal, stop);
    this.#freeSlots = concurrency;
    try {
      while (!this.#stop.signal.aborted) await this.#fillSlots();
    } catch (error) {
      if (!this.#stop.signal.aborted) throw error;
    } finally {
      cancel?.();
      clearTimeout(timer);
      this.#stop.abort();
      await Promise.all(this.#running.keys());
    }
  }

  /**
   * Claims and starts jobs up to the concurrency limit. It then waits until another claim could succeed: for a new job
   * if the queue is empty, or for a running job to finish if the limit is reached.
   */
  async #fillSlots(): Promise<void> {
    const startMs = performance.now();
    const { claims, emptyAt } = await this.#claim(this.#freeSlots);
    if (claims.some((claim) => this.#lacksCount(claim))) await this.#beginCounts(claims);
    else if (claims.some((claim) => this.#isSuspect(claim))) await this.#isolate(claims, startMs);
    else {
      await this.#startAll(claims);
      if (emptyAt !== undefined) return this.#claims.waitForJob(emptyAt, this.#stop.signal);
    }
    if (this.#freeSlots === 0) await this.#awaitFreeSlot();
  }

  async #awaitFreeSlot(): Promise<void> {
    await new Promise<void>((resolve) => {
      this.#onFreeSlot = resolve;
    });
    // Wait for the next event loop iteration, so that a single claim command can fetch replacements for all jobs that
    // finish in the current iteration.
    if (this.#running.size > 1) await nextTurn();
  }

  /**
   * Claims up to `count` jobs, and retries transient errors. If the reply to a claim is lost, the claimed jobs return to
   * the queue when the claim expires.
   */
  async #claim(count: number, reserved?: Claim): Promise<Claims> {
    try {
      const claim = () => this.#claims.claim(count, this.#giveUp.signal, reserved?.place);
      const taken = await retry(this.#recipe.calls, claim, { signal: this.#stop.signal });
      const late = taken.claims.filter(({ attempt }) => attempt >= ATTEMPTS_DEFAULT);
      if (late.length > 0 && this.#settings.attemptsMax === undefined) await this.#findEndless(late, taken.claims);
      // A claim that has waited behind other calls would count as lost at the next timer, although it has just begun.
      if (taken.claims[0]?.hold.isFresh === false) await this.#confirm(taken.claims);
      return taken;
    } catch (error) {
      if ((error as SynodError).code === 'ERR_SYNOD_REPLY_EVICTED') return { claims: [], emptyAt: undefined };
      throw error;
    }
  }

  /** Looks up which of the `late` jobs have a group. If that fails, all `claims` are left to expire. */
  async #findEndless(late: Claim[], claims: Claim[]): Promise<void> {
    const { calls, store } = this.#recipe;
    const { signal } = this.#giveUp;
    const lookUp = async (claim: Claim): Promise<void> => {
      const read = () => store.get(`group/${claim.place}`, { signal });
      claim.isEndless = (await retry(calls, read, { signal })) !== undefined;
    };
    await Promise.all(late.map(lookUp)).catch((error) => {
      for (const { hold } of claims) hold.settle();
      throw error;
    });
  }

  /** Returns the job's last attempt. For an endless job, only the claims that it has lost in a row count. */
  #lastAttempt({ isEndless, reported = 0 }: Claim): number {
    return this.#settings.attemptsMax ?? ATTEMPTS_DEFAULT + (isEndless === true ? reported : 0);
  }

  /** True if the job's earlier attempts were stored without `reported`, and so may be lost claims or failures. */
  #lacksCount(claim: Claim): boolean {
    return claim.reported === undefined && claim.attempt > 1 && claim.attempt < this.#lastAttempt(claim);
  }

  /** Records that such jobs have lost one claim. The others go back with them, which keeps the order. */
  async #beginCounts(claims: Claim[]): Promise<void> {
    const counted = claims.map((claim) =>
      this.#lacksCount(claim) ? { ...claim, reported: claim.attempt - 2 } : claim,
    );
    await this.#startAll(await this.#putAllBack(counted, 0));
  }

  /** Returns the claims that could not be put back. */
  async #putAllBack(claims: Claim[], delayMs: number): Promise<Claim[]> {
    const areBack = await Promise.all(claims.map((claim) => this.#putBack(claim, delayMs)));
    return claims.filter((_claim, at) => !areBack[at]);
  }

  /** Before its last attempt, one lost claim makes a job a suspect. A job without attempts does not run at all. */
  #isSuspect(claim: Claim): boolean {
    const { attempt, reported = 0 } = claim;
    const last = this.#lastAttempt(claim);
    return attempt <= last && attempt - 1 - reported >= (attempt === last ? 1 : SUSPECT_LOSSES);
  }

  /** Starts the jobs among `claims` that are not suspects. The suspects go back, and get a turn if one is due. */
  async #isolate(claims: Claim[], startMs: number): Promise<void> {
    const suspects = claims.filter((claim) => this.#isSuspect(claim));
    const others = claims.filter((claim) => !this.#isSuspect(claim));
    // The delay lets the claims reach the jobs behind the suspects.
    const delayMs = this.#isSuspectRunning ? this.#ttlMs : Math.ceil(this.#nextTurnAtMs - performance.now());
    if (delayMs > 0) {
      await this.#startAll([...others, ...(await this.#putAllBack(suspects, delayMs))]);
      this.#skippingMs += performance.now() - startMs;
      return;
    }
    // A delay that outlasts the wait for the running jobs reserves the first suspect, or another worker could take it
    // away each time. Its claim cannot be kept instead, because a crash would then cost it an attempt.
    const [first, ...rest] = suspects;
    const reserveMs = Math.min(2 * this.#ttlMs, TTL_MS_MAX);
    const kept = (await Promise.all([this.#putAllBack([first], reserveMs), this.#putAllBack(rest, 0)])).flat();
    await this.#startAll([...others, ...kept]);
    if (kept.includes(first)) return;
    await this.#runSuspects(first);
    if (this.#freeSlots === 0) await this.#awaitFreeSlot();
    // The other jobs get as much time as they have lost. Skipping counts twice, because it will recur within that time.
    // Only an outage, a blocked thread or a long job in the last slot exceeds the limit.
    const nowMs = performance.now();
    this.#nextTurnAtMs = nowMs + Math.min(nowMs - startMs + 2 * this.#skippingMs, 3 * this.#ttlMs + SUSPECTS_TURN_MS);
    this.#skippingMs = 0;
  }

  /** Lets the running jobs finish, and then runs the suspects at the head of the queue, one after another. */
  async #runSuspects(reserved: Claim | undefined): Promise<void> {
    await this.#drain();
    const endMs = performance.now() + SUSPECTS_TURN_MS;
    while (!this.#stop.signal.aborted && !this.#isSuspectRunning && performance.now() < endMs) {
      const { claims } = await this.#claim(1, reserved);
      reserved = undefined;
      if (claims.some((claim) => this.#lacksCount(claim))) return this.#beginCounts(claims);
      const { started } = await this.#startAll(claims);
      if (!claims.some((claim) => this.#isSuspect(claim))) return;
      this.#isSuspectRunning = true;
      void started[0].then(() => (this.#isSuspectRunning = false));
      await this.#drain();
    }
  }

  /**
   * Waits until each running job has finished or has run for `ttlMs`. A job may run for hours or wait for another, and
   * the limit on its age ensures that it is waited for only once.
   */
  async #drain(): Promise<void> {
    for (const [job, startMs] of this.#running) {
      const leftMs = Math.min(startMs + this.#ttlMs - performance.now(), TIMER_MS_MAX);
      if (leftMs <= 0) continue;
      let timer: NodeJS.Timeout | undefined;
      await Promise.race([job, new Promise((resolve) => (timer = setTimeout(resolve, leftMs)))]);
      clearTimeout(timer);
    }
  }

  /** Starts the jobs in order, and returns a promise for the end of each. */
  async #startAll(claims: Claim[]): Promise<{ started: Promise<void>[] }> {
    const started: Promise<void>[] = [];
    let turnedAtMs = performance.now();
    for (const [at, claim] of claims.entries()) {
      const { hold } = claim;
      if (!hold.isOver && (!hold.isFresh || performance.now() - turnedAtMs > BLOCKED_TTL_FRACTION * this.#ttlMs)) {
        await this.#catchUp(claims.slice(at));
        turnedAtMs = performance.now();
      }
      const served = hold.isOver ? this.#putBack(claim, 0) : this.#serve(claim);
      const running: Promise<void> = served.then(() => void this.#running.delete(running));
      this.#running.set(running, performance.now());
      started.push(running);
    }
    return { started };
  }

  /**
   * A slow reply or a job that blocked the thread has used up time. Before the next job can block it again, this lets the
   * due renewals and the outcomes reach the shard, and renews the claims that still wait.
   */
  async #catchUp(waiting: Claim[]): Promise<void> {
    await pause(1);
    await nextTurn();
    await Promise.all(this.#ending);
    await this.#confirm(waiting);
  }

  async #confirm(claims: Claim[]): Promise<void> {
    const options = () => ({ signal: this.#giveUp.signal });
    await Promise.allSettled(claims.map(({ hold }) => hold.confirm(options)));
  }

  async #serve(claim: Claim): Promise<void> {
    this.#freeSlots -= 1;
    const ended = this.#end(claim, await this.#attempt(claim));
    this.#ending.add(ended);
    this.#freeSlots += 1;
    this.#onFreeSlot?.();
    this.#onFreeSlot = undefined;
    await ended;
    this.#ending.delete(ended);
  }

  /** Returns a job that has not started to the queue. Resolves with false if a full state refuses that. */
  async #putBack(claim: Claim, delayMs: number): Promise<boolean> {
    try {
      await this.#record(claim, this.#requeue({ ...claim, attempt: claim.attempt - 1 }, delayMs));
    } catch (error) {
      // After any other error, the job returns when its claim expires.
      if ((error as SynodError).code === 'ERR_SYNOD_STATE_FULL') return false;
    }
    claim.hold.settle();
    return true;
  }

  /**
   * Runs the application's work function on one job. Returns the error message if the job failed, and undefined if it
   * succeeded.
   */
  async #attempt(claim: Claim): Promise<string | undefined> {
    const { id, attempt } = claim;
    if (attempt > this.#lastAttempt(claim)) {
      this.#settings.report(new SynodError('ERR_SYNOD_LOST', `The job ${show(id)} has failed: ${VANISHED}.`), {
        id,
        attempt,
      });
      return VANISHED;
    }
    try {
      await this.#work(new RunningJob(claim, this.#settings.decode(claim.payload)));
      return undefined;
    } catch (error) {
      this.#settings.report(error, { id, attempt });
      return summarize(error).slice(0, ERROR_CHARACTERS_MAX);
    }
  }

  /**
   * Applies `operations`, provided that this worker still holds the claim, and resolves with false if it definitely did
   * not. That condition also makes the command safe to retry. Log time stops in an outage, so only the shard knows if the
   * claim has expired. Workers that were stopped give up according to their own clock.
   */
  async #record({ hold }: Claim, operations: Item[]): Promise<boolean> {
    const { calls, name } = this.#recipe;
    const checks = [item.revision(hold.heldKey.key, hold.token)];
    for (let mayBeApplied = false; ;) {
      try {
        const { failed } = await calls.atomic(name, { checks, operations });
        return failed.length === 0 || mayBeApplied;
      } catch (error) {
        if (!isPassing(error) || (this.#stop.signal.aborted && hold.isOver)) throw error;
        mayBeApplied ||= error.code === 'ERR_SYNOD_OUTCOME_UNKNOWN';
        await pause(retryDelayMs(error));
      }
    }
  }

  /** Records that a job succeeded or failed. */
  async #end(claim: Claim, error: string | undefined): Promise<void> {
    const { id, attempt, hold } = claim;
    try {
      if (error !== undefined) await this.#recordFailure(claim, error);
      else if (!(await this.#record(claim, this.#removal(claim)))) {
        const text = `The job ${show(id)} finished after its claim had expired, so this attempt counts as failed.`;
        const restored = 'That is expected if its partition has been restored.';
        const remedy = `If jobs block the thread, raise ttlMs (${this.#ttlMs}) or lower concurrency.`;
        this.#settings.report(new SynodError('ERR_SYNOD_LOST', `${text} ${restored} ${remedy}`), { id, attempt });
      }
    } catch {
      // Ignore the failure to record the job's outcome. Either the command was applied after all, or the job runs again
      // when its claim expires.
    }
    // Stop renewing the claim without releasing it. A release deletes the held key, which may be the job's only queue
    // entry, so the job would be lost.
    hold.settle();
  }

  async #recordFailure(claim: Claim, error: string): Promise<void> {
    const { place, id, isAuto, isEndless = false, attempt, hold } = claim;
    const held = hold.heldKey.key;
    const isLast = isEndless ? attempt > this.#lastAttempt(claim) : attempt >= this.#lastAttempt(claim);
    const delayMs = isLast ? 0 : Math.min(BACKOFF_MS * 2 ** (attempt - 1), BACKOFF_MS_MAX);
    const key = isLast ? this.#recipe.handle.keys.encode(`failed/${place}`) : this.#waitKey(place, delayMs);
    const operations = isLast
      ? [item.delete(held), item.put(key, json.encode({ id, isAuto, error }))]
      : this.#requeue(
          { ...claim, reported: attempt, error: isEndless ? error.slice(0, REPEATED_ERROR_CHARACTERS_MAX) : undefined },
          delayMs,
        );
    await this.#record(claim, operations).catch((refusal: SynodError) => {
      if (refusal.code !== 'ERR_SYNOD_STATE_FULL') throw refusal;
      // A full state has no space for a new value, but it still moves keys.
      return this.#record(claim, [item.move(held, key, delayMs)]);
    });
  }

  #waitKey(place: string, delayMs: number): Uint8Array {
    const key = this.#recipe.handle.keys.encode(`wait/${place}`);
    return delayMs === 0 ? key : parkedKey(PARKED_DELAYED, key);
  }

  #requeue({ place, id, isAuto, reported, error, attempt, hold }: Claim, delayMs: number): Item[] {
    const waiting = json.encode({ id, isAuto, reported, error, attempt } satisfies Waiting);
    return [item.delete(hold.heldKey.key), item.put(this.#waitKey(place, delayMs), waiting, delayMs)];
  }

  #removal({ place, id, isAuto, hold }: Claim): Item[] {
    const { keys } = this.#recipe.handle;
    const idKey = keys.encode(`id/${id}`);
    const forgetId = isAuto ? item.delete(idKey) : item.touch(idKey, this.#settings.idsKeptMs);
    return [item.delete(hold.heldKey.key), item.delete(keys.encode(`job/${place}`)), forgetId];
  }
}
