/**
 * The jobs of a queue that a worker process can claim next, in log order. A scan loads them and a watch keeps them
 * current, so a claim never searches past delayed or taken jobs. At most a window of jobs is held in memory; the rest
 * is scanned when the window runs low.
 *
 * The set may contain a job that is no longer free, because the claim checks that. It must never miss a free one.
 */

import { RANGE_COUNT } from '../../machine/kv/protocol/layout.ts';
import { withRetries } from '../store/change-feed.ts';
import type { Change } from '../store/types.ts';
import { currentRevision, isHistoryLost, type RecipeStore } from './namespace.ts';

/** The value of a `wait/` key. */
export interface Waiting {
  id: string;
  attempt: number;
}

export interface Candidate {
  place: string;
  /** The revision of the `wait/` key; without `waiting`, the revision at which the job became free. */
  revision: number;
  waiting?: Waiting;
}

const WINDOW = 10_000;
const PAGE = 500;
/** Sorts after every place. */
const END = '\x7f';

export class ReadyJobs {
  readonly #line: RecipeStore<unknown>;
  readonly #signal: AbortSignal;
  readonly #onReady: () => void;
  readonly #onError: (error: unknown) => void;
  #jobs = new Map<string, Candidate>();
  /** The first place that is not scanned yet; undefined if all are. */
  #scanFrom: string | undefined;
  #scanning: Promise<void> | undefined;
  /** The last place that was taken or delayed. The `wait/` put of the same command does not make it free. */
  #blocked = { place: '', revision: 0 };

  constructor(line: RecipeStore<unknown>, signal: AbortSignal, onReady: () => void, onError: (error: unknown) => void) {
    this.#line = line;
    this.#signal = signal;
    this.#onReady = onReady;
    this.#onError = onError;
  }

  /** Removes and returns the oldest candidate. */
  take(): Candidate | undefined {
    if (this.#scanning !== undefined) return undefined;
    const first: Candidate | undefined = this.#jobs.values().next().value;
    if (first !== undefined) this.#jobs.delete(first.place);
    if (this.#scanFrom !== undefined && this.#jobs.size < WINDOW / 2) this.#startScan();
    return first;
  }

  /** Follows the queue until the signal is aborted. */
  async follow(): Promise<void> {
    const signal = this.#signal;
    while (!signal.aborted) {
      try {
        const after = await withRetries(
          () => currentRevision(this.#line),
          () => signal.aborted,
        );
        await this.#scanning;
        this.#scanFrom = '';
        this.#startScan();
        // The range covers later/, taken/ and wait/, and leaves out the payloads.
        for await (const change of this.#line.store.watch({ from: 'later/' }, { after, signal })) {
          // A change is compared with the scan position, which must not move past it unseen.
          while (this.#scanning !== undefined) await this.#scanning;
          this.#apply(change);
        }
      } catch (error) {
        if (!isHistoryLost(error)) throw error;
      }
    }
  }

  #apply(change: Change<{ [key: string]: unknown }>): void {
    const { key, revision } = change;
    const place = key.slice(key.indexOf('/') + 1);
    const isWait = key.startsWith('wait/');
    if (change.type === 'delete') {
      if (isWait) this.#jobs.delete(place);
      else this.#offer({ place, revision });
    } else if (!isWait) {
      this.#blocked = { place, revision };
      this.#jobs.delete(place);
    } else if (this.#blocked.place !== place || this.#blocked.revision !== revision)
      this.#offer({ place, revision, waiting: change.value as Waiting });
  }

  #offer(job: Candidate): void {
    if (this.#scanFrom !== undefined && job.place >= this.#scanFrom) return;
    if (this.#jobs.size >= 2 * WINDOW) this.#scanFrom = job.place;
    else this.#jobs.set(job.place, job);
    this.#onReady();
  }

  #startScan(): void {
    this.#scanning = withRetries(
      () => this.#scan(),
      () => this.#signal.aborted,
    )
      .catch(this.#onError)
      .then(() => {
        this.#jobs = new Map([...this.#jobs].sort(([, a], [, b]) => a.revision - b.revision));
        this.#scanning = undefined;
        this.#onReady();
      });
  }

  async #scan(): Promise<void> {
    const { store } = this.#line;
    let hasCounted = false;
    while (this.#scanFrom !== undefined && this.#jobs.size < WINDOW && !this.#signal.aborted) {
      const from = this.#scanFrom;
      const page = await store.list({ from: `wait/${from}`, to: `wait/${END}` }, { limit: PAGE }).toArray();
      const last = page.at(-1)?.key.slice('wait/'.length) ?? from;
      const busy = await this.#busyPlaces(from, `${last}\0`);
      for (const { key, value, revision } of page) {
        const place = key.slice('wait/'.length);
        if (!busy.has(place)) this.#jobs.set(place, { place, revision, waiting: value as Waiting });
      }
      this.#scanFrom = page.length < PAGE ? undefined : `${last}\0`;
      if (this.#scanFrom === undefined || hasCounted || !busy.has(last)) continue;
      hasCounted = true;
      if (await this.#areAllDelayed(this.#scanFrom)) this.#scanFrom = undefined;
    }
  }

  async #busyPlaces(from: string, to: string): Promise<Set<string>> {
    const lists = ['taken/', 'later/'].map((kind) =>
      this.#line.store.list({ from: kind + from, to: kind + to }, { keysOnly: true }).toArray(),
    );
    return new Set((await Promise.all(lists)).flat().map(({ key }) => key.slice(key.indexOf('/') + 1)));
  }

  /** Every `later/` key has a `wait/` key, so equal counts at one revision mean that no job from `from` on is free. */
  async #areAllDelayed(from: string): Promise<boolean> {
    const { calls, handle, name } = this.#line;
    const count = (kind: string) =>
      calls.range(name, {
        from: handle.keys.encode(kind + from),
        to: handle.keys.encode(kind + END),
        flags: RANGE_COUNT,
      });
    const [waiting, delayed] = await Promise.all([count('wait/'), count('later/')]);
    return waiting.revision === delayed.revision && waiting.count === delayed.count;
  }
}
