/**
 * The workers of a queue in one process. Each looks for the first job that nobody has and that is not for later, takes it by one command, and holds it
 * while it works; where there is none it waits until something changes in the queue.
 */
import { withRetries } from '../store/change-feed.ts';
import { KeepAlive } from '../store/keep-alive.ts';
import type { Entry, HoldOptions } from '../store/types.ts';
import { type RecipeStore, ttlOf } from './namespace.ts';

export interface TakenJob<Job> {
  readonly id: string;
  readonly value: Job;
  /** From 1. */
  readonly attempt: number;
  /** As that of a lock: higher for each worker that gets the job. */
  readonly token: number;
  /** Aborted when another worker may get it. */
  readonly signal: AbortSignal;
}

interface Limits {
  name: string;
  attemptsMax: number;
  idsKeptMs: number;
}

interface Waiting {
  id: string;
  attempt: number;
}

/** A job that this worker has, read or not. */
interface Held {
  place: string;
  job: Omit<TakenJob<unknown>, 'value'>;
  hold: KeepAlive;
}

interface Taken<Job> extends Held {
  job: TakenJob<Job>;
}

const messageOf = (error: unknown): string => (error instanceof Error ? error.message : String(error));

/** Jobs looked at in one go. */
const PAGE = 100;
const WAIT = 'wait/';
/** Behind every place that begins so. */
const END = '\x7f';
/** Pause before a job comes again after its first failure, doubled each time. */
const AGAIN_MS = 500;
const AGAIN_MS_MAX = 600_000;
const VANISHED = 'its workers vanished';

export class QueueWorkers<Job> {
  readonly #line: RecipeStore<unknown>;
  readonly #limits: Limits;
  readonly #work: (job: TakenJob<Job>) => Promise<void>;
  readonly #ttlMs: number;
  readonly #signal: AbortSignal | undefined;
  /** Changes that may have brought a job, and who waits for the next one. */
  #changes = 0;
  #waiting: (() => void)[] = [];

  constructor(
    line: RecipeStore<unknown>,
    limits: Limits,
    work: (job: TakenJob<Job>) => Promise<void>,
    holding: Partial<HoldOptions>,
  ) {
    this.#line = line;
    this.#limits = limits;
    this.#work = work;
    this.#ttlMs = ttlOf(holding);
    this.#signal = holding.signal;
  }

  async run(concurrency: number): Promise<void> {
    const failed = new AbortController();
    const signal = AbortSignal.any([failed.signal, ...(this.#signal === undefined ? [] : [this.#signal])]);
    signal.addEventListener('abort', () => this.#wake(), { once: true });
    const workers = Array.from({ length: concurrency }, () => this.#serve(signal));
    try {
      await Promise.all([this.#listen(signal), ...workers]);
    } finally {
      // Where one cannot go on the others finish what they have.
      failed.abort();
      await Promise.allSettled(workers);
    }
  }

  async #listen(signal: AbortSignal): Promise<void> {
    for await (const change of this.#line.store.watch('', { initial: true, signal })) {
      const isNews =
        change.type === 'ready' ||
        (change.type === 'put' && change.key.startsWith(WAIT)) ||
        (change.type === 'delete' && /^(?:taken|later)\//.test(change.key));
      if (isNews) this.#wake();
    }
  }

  #wake(): void {
    this.#changes += 1;
    for (const wake of this.#waiting.splice(0)) wake();
  }

  async #serve(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const seen = this.#changes;
      const taken = await this.#takePatiently(signal);
      if (taken !== undefined) await this.#do(taken);
      else if (seen === this.#changes && !signal.aborted)
        await new Promise<void>((resolve) => this.#waiting.push(resolve));
    }
  }

  /** Goes on where nobody answers for a while: what was taken by a command whose answer was lost comes again when its time is over. */
  async #takePatiently(signal: AbortSignal): Promise<Taken<Job> | undefined> {
    try {
      return await withRetries(
        () => this.#take(),
        () => signal.aborted,
      );
    } catch (error) {
      if (signal.aborted) return undefined;
      throw error;
    }
  }

  /** The first job that can be had. */
  async #take(): Promise<Taken<Job> | undefined> {
    const { store } = this.#line;
    for (let after: string | undefined; ; ) {
      const page = await store.list(WAIT, { limit: PAGE, after }).toArray();
      if (page.length === 0) return undefined;
      const busy = await this.#busy(page[0]?.key as string, page.at(-1)?.key as string);
      for (const { key, value, revision } of page) {
        const place = key.slice(WAIT.length);
        const taken = busy.has(place) ? undefined : await this.#claim(place, value as Waiting, revision);
        if (taken !== undefined) return taken;
      }
      if (page.length < PAGE) return undefined;
      after = page.at(-1)?.key;
    }
  }

  /** Places between two that somebody has, or that are for later. */
  async #busy(first: string, last: string): Promise<Set<string>> {
    const busy = new Set<string>();
    for (const kind of ['taken/', 'later/']) {
      const range = { from: first.replace(WAIT, kind), to: last.replace(WAIT, kind) + END };
      for await (const { key } of this.#line.store.list(range)) busy.add(key.slice(kind.length));
    }
    return busy;
  }

  /** Counts the attempt as it begins: a worker that dies has tried too. Undefined where another one was faster. */
  async #claim(place: string, { id, attempt: before }: Waiting, revision: number): Promise<Taken<Job> | undefined> {
    const { store, handle, calls } = this.#line;
    const since = performance.now();
    const attempt = before + 1;
    const answer = await store
      .atomic()
      .check(WAIT + place, revision)
      .check(`taken/${place}`, 'absent')
      .check(`later/${place}`, 'absent')
      .put(`taken/${place}`, id, { ttlMs: this.#ttlMs })
      .put(WAIT + place, { id, attempt })
      .get(`job/${place}`)
      .commit();
    if (!answer.ok) return undefined;
    const token = answer.revision;
    const key = { route: this.#limits.name, key: handle.keys.encode(`taken/${place}`), revision: token };
    const hold = new KeepAlive(calls, `${this.#limits.name}/${id}`, key, this.#ttlMs, since);
    const read = (answer.results[0] as Entry<() => Job>).value;
    const job = { id, attempt, token, signal: hold.signal };
    if (attempt > this.#limits.attemptsMax) await this.#again({ place, hold, job }, VANISHED);
    else {
      try {
        return { place, hold, job: { ...job, value: read() } };
      } catch (error) {
        await this.#again({ place, hold, job }, messageOf(error));
      }
    }
    return undefined;
  }

  async #do(taken: Taken<Job>): Promise<void> {
    try {
      await this.#work(taken.job);
    } catch (error) {
      await this.#again(taken, messageOf(error));
      return;
    }
    const { place, job } = taken;
    const command = this.#ending(taken)
      .delete(WAIT + place)
      .delete(`job/${place}`);
    await this.#end(taken, command.put(`id/${job.id}`, place, { ttlMs: this.#limits.idsKeptMs }));
  }

  /** Leaves the job to a later attempt, or puts it aside after the last one. */
  async #again(taken: Held, error: string): Promise<void> {
    const { place, job } = taken;
    const command = this.#ending(taken);
    if (job.attempt >= this.#limits.attemptsMax)
      await this.#end(taken, command.delete(WAIT + place).put(`failed/${place}`, { id: job.id, error }));
    else {
      const ttlMs = Math.min(AGAIN_MS * 2 ** (job.attempt - 1), AGAIN_MS_MAX);
      await this.#end(taken, command.put(`later/${place}`, 0, { ttlMs }));
    }
  }

  /** What is done with a job is done only while it is still this worker's. */
  #ending({ place, hold }: Held) {
    return this.#line.store.atomic().check(`taken/${place}`, hold.token).delete(`taken/${place}`);
  }

  async #end({ hold }: Held, command: { commit(): Promise<unknown> }): Promise<void> {
    try {
      await command.commit();
      hold.settle();
    } catch {
      // Nobody knows whether it was written: the job comes again, or is done.
      await hold.release();
    }
  }
}
