/**
 * The workers of a queue in one process. One dispatcher hands each free slot the oldest ready job, which is claimed by
 * one command and renewed while the work runs. The command that ends a job travels together with the next claim.
 */
import { json } from '../../api/codecs.ts';
import { type Item, item } from '../../machine/kv/protocol/encode.ts';
import { KV_OK } from '../../machine/kv/protocol/single-key.ts';
import { withRetries } from '../store/change-feed.ts';
import { KeepAlive } from '../store/keep-alive.ts';
import type { HoldOptions } from '../store/types.ts';
import { type RecipeStore, ttlOf } from './namespace.ts';
import { type Candidate, ReadyJobs, type Waiting } from './ready-jobs.ts';

/** A job, as the work function receives it. */
export interface TakenJob<Job> {
  readonly id: string;
  readonly value: Job;
  /** The number of this attempt, from 1. */
  readonly attempt: number;
  /** A fencing token: it is higher for each worker that gets the job. */
  readonly token: number;
  /** Aborted when the claim is lost and another worker may get the job. */
  readonly signal: AbortSignal;
}

interface Settings<Job> {
  attemptsMax: number;
  idsKeptMs: number;
  decode(value: Uint8Array): Job;
}

interface Claim extends Waiting {
  place: string;
  payload: Uint8Array;
  hold: KeepAlive;
}

/** The delay after a job's first failure. It doubles with each further one. */
const BACKOFF_MS = 500;
const BACKOFF_MS_MAX = 600_000;
/** An error message is cut to this length, so that the command that stores it fits. */
const ERROR_CHARACTERS_MAX = 1000;
const VANISHED = 'its workers vanished';

function messageOf(error: unknown): string {
  try {
    return String(error instanceof Error ? error.message : error).slice(0, ERROR_CHARACTERS_MAX);
  } catch {
    return 'an error that cannot be converted to a string';
  }
}

export class QueueWorkers<Job> {
  readonly #line: RecipeStore<unknown>;
  readonly #settings: Settings<Job>;
  readonly #work: (job: TakenJob<Job>) => Promise<void>;
  readonly #ttlMs: number;
  readonly #signal: AbortSignal | undefined;
  readonly #stop = new AbortController();
  readonly #ready: ReadyJobs;
  readonly #running = new Set<Promise<void>>();
  #freeSlots = 0;
  #isDispatchDue = false;
  #failure: { error: unknown } | undefined;

  constructor(
    line: RecipeStore<unknown>,
    settings: Settings<Job>,
    work: (job: TakenJob<Job>) => Promise<void>,
    holding: Partial<HoldOptions>,
  ) {
    this.#line = line;
    this.#settings = settings;
    this.#work = work;
    this.#ttlMs = ttlOf(holding);
    this.#signal = holding.signal;
    this.#ready = new ReadyJobs(line, this.#stop.signal, this.#dispatchSoon, this.#fail);
  }

  /** Works until the signal is aborted or a call fails permanently, then finishes the jobs that it has. */
  async run(concurrency: number): Promise<void> {
    if (this.#signal?.aborted) return;
    const stop = (): void => this.#stop.abort();
    this.#signal?.addEventListener('abort', stop);
    this.#freeSlots = concurrency;
    await this.#ready.follow().catch(this.#fail);
    this.#signal?.removeEventListener('abort', stop);
    await Promise.all(this.#running);
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  readonly #fail = (error: unknown): void => {
    if (!this.#stop.signal.aborted) this.#failure = { error };
    this.#stop.abort();
  };

  /** Waits for the remaining changes of the same command, which may take the job away again. */
  readonly #dispatchSoon = (): void => {
    if (this.#isDispatchDue || this.#freeSlots === 0) return;
    this.#isDispatchDue = true;
    setImmediate(() => {
      this.#isDispatchDue = false;
      this.#dispatch();
    });
  };

  #dispatch(): void {
    while (this.#freeSlots > 0 && !this.#stop.signal.aborted) {
      const candidate = this.#ready.take();
      if (candidate === undefined) return;
      this.#freeSlots -= 1;
      const running: Promise<void> = this.#serve(candidate)
        .catch(this.#fail)
        .then(() => void this.#running.delete(running));
      this.#running.add(running);
    }
  }

  async #serve(candidate: Candidate): Promise<void> {
    // A claim whose answer was lost fails when it is repeated, and the job returns when that claim expires.
    const claim = await withRetries(
      () => this.#claim(candidate),
      () => this.#stop.signal.aborted,
    );
    const ended = claim && this.#end(claim, await this.#attempt(claim));
    this.#freeSlots += 1;
    this.#dispatch();
    await ended;
  }

  #key(kind: string, place: string): Uint8Array {
    return this.#line.handle.keys.encode(kind + place);
  }

  /** Counts the attempt as it begins, so that a worker that dies has tried too. Undefined if the job is not free. */
  async #claim({ place, revision, waiting }: Candidate): Promise<Claim | undefined> {
    const { calls, name } = this.#line;
    if (waiting === undefined) return this.#claimCurrent(place);
    const [wait, taken] = [this.#key('wait/', place), this.#key('taken/', place)];
    const { id } = waiting;
    const attempt = waiting.attempt + 1;
    const checks = [
      item.revision(wait, revision),
      item.revision(taken, 0),
      item.revision(this.#key('later/', place), 0),
    ];
    const operations = [
      item.put(taken, json.encode(id), this.#ttlMs),
      item.put(wait, json.encode({ id, attempt })),
      item.get(this.#key('job/', place)),
    ];
    const since = performance.now();
    const answer = await calls.atomic(name, { checks, operations });
    // If only the first check failed, the job is free or gone, and the candidate was out of date.
    if (answer.status !== KV_OK) return answer.failed.every((at) => at === 0) ? this.#claimCurrent(place) : undefined;
    const key = { route: name, key: taken, revision: answer.revision };
    const hold = new KeepAlive(calls, `${name}/${id}`, key, this.#ttlMs, since);
    return { place, id, attempt, hold, payload: answer.results[2].value };
  }

  async #claimCurrent(place: string): Promise<Claim | undefined> {
    const entry = await this.#line.store.get(`wait/${place}`);
    return entry && this.#claim({ place, revision: entry.revision, waiting: entry.value as Waiting });
  }

  /** Runs the work. Returns the error message if it failed. */
  async #attempt({ id, attempt, hold, payload }: Claim): Promise<string | undefined> {
    if (attempt > this.#settings.attemptsMax) return VANISHED;
    try {
      await this.#work({ id, attempt, token: hold.token, signal: hold.signal, value: this.#settings.decode(payload) });
      return undefined;
    } catch (error) {
      return messageOf(error);
    }
  }

  /** Records the outcome, provided that the job is still this worker's. */
  async #end(claim: Claim, error: string | undefined): Promise<void> {
    const { key, revision } = claim.hold.heldKey;
    try {
      const operations = [item.delete(key), ...this.#outcome(claim, error)];
      await this.#line.calls.atomic(this.#line.name, { checks: [item.revision(key, revision)], operations });
      claim.hold.settle();
    } catch {
      // The outcome is unknown: the job is either done or runs again.
      await claim.hold.release();
    }
  }

  #outcome({ place, id, attempt }: Claim, error: string | undefined): Item[] {
    const leave = item.delete(this.#key('wait/', place));
    if (error === undefined) {
      const remember = item.put(this.#key('id/', id), json.encode(place), this.#settings.idsKeptMs);
      return [leave, item.delete(this.#key('job/', place)), remember];
    }
    if (attempt >= this.#settings.attemptsMax)
      return [leave, item.put(this.#key('failed/', place), json.encode({ id, error }))];
    const delayMs = Math.min(BACKOFF_MS * 2 ** (attempt - 1), BACKOFF_MS_MAX);
    return [item.put(this.#key('later/', place), json.encode(0), delayMs)];
  }
}
