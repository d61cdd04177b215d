/**
 * Tells watches over HTTP when there is something to fetch. One long poll covers all watched shards and is answered
 * when one of them changes. If the poll fails, the watches query their shards after a short pause.
 *
 *   watch ─ wait(shard 1, after 120) ─┐
 *   watch ─ wait(shard 3, after 33) ──┴▶ GET /news?after=1:120,3:33 ─▶ {"1":121} ─▶ the first one fetches its changes
 */
import { setTimeout as pause } from 'node:timers/promises';

/**
 * Sends one long poll. `after` lists `shard:revision` pairs. Resolves with the new revision of each listed shard that
 * has advanced, or with an empty object if the poll times out.
 */
export type PollRevisions = (after: string, signal: AbortSignal) => Promise<Record<string, number>>;

interface Waiting {
  shard: number;
  after: number;
  resolve(): void;
}

/** The pause after a failed poll. */
const RETRY_MS = 100;

export class WatchPoller {
  readonly #poll: PollRevisions;
  /** The newest revision reported for each shard. */
  readonly #revisions = new Map<number, number>();
  readonly #waiting = new Set<Waiting>();
  /** The shards that the current poll covers, each with the revision after which it waits. */
  #asked = new Map<number, number>();
  #request: AbortController | undefined;

  constructor(poll: PollRevisions) {
    this.#poll = poll;
  }

  /** Resolves once the shard may have changes after the revision `after`, or when `signal` is aborted. */
  wait(shard: number, after: number, signal: AbortSignal): Promise<void> {
    if (signal.aborted) return Promise.resolve();
    if ((this.#revisions.get(shard) ?? 0) > after) {
      // Delete the cached revision once it has woken a caller. If the cluster has since been recreated with lower
      // revisions, the stale value would otherwise make every later `wait` return immediately.
      this.#revisions.delete(shard);
      return Promise.resolve();
    }
    return new Promise((resolve) => {
      const waiting = { shard, after, resolve: () => this.#end(waiting, signal, leave, resolve) };
      const leave = (): void => waiting.resolve();
      signal.addEventListener('abort', leave, { once: true });
      this.#waiting.add(waiting);
      if (this.#request === undefined) void this.#listen();
      else if (after < (this.#asked.get(shard) ?? Number.POSITIVE_INFINITY)) this.#request.abort();
    });
  }

  #end(waiting: Waiting, signal: AbortSignal, leave: () => void, resolve: () => void): void {
    signal.removeEventListener('abort', leave);
    this.#waiting.delete(waiting);
    // End the poll when no caller waits, so that an idle process can exit.
    if (this.#waiting.size === 0) this.#request?.abort();
    resolve();
  }

  async #listen(): Promise<void> {
    /**
     * The shards that the last poll reported as changed. The next poll includes them even if no watch is waiting on
     * them, because their watches will soon wait again.
     */
    let moved: number[] = [];
    while (this.#waiting.size > 0) {
      const request = new AbortController();
      this.#request = request;
      const positions = this.#positions(moved);
      this.#asked = positions;
      try {
        const after = [...positions].map(([shard, revision]) => `${shard}:${revision}`).join();
        const revisions = await this.#poll(after, request.signal);
        moved = Object.keys(revisions).map(Number);
        for (const shard of moved) this.#revisions.set(shard, revisions[shard]);
        this.#wakeWaiters(({ shard, after }) => (this.#revisions.get(shard) ?? 0) > after);
      } catch {
        if (request.signal.aborted) continue;
        await pause(RETRY_MS);
        this.#wakeWaiters(() => true);
      }
    }
    this.#request = undefined;
  }

  /** Returns, for each shard to poll, the revision after which the poll waits for changes. */
  #positions(moved: readonly number[]): Map<number, number> {
    const positions = new Map(moved.map((shard) => [shard, this.#revisions.get(shard) ?? 0]));
    for (const { shard, after } of this.#waiting) positions.set(shard, Math.min(after, positions.get(shard) ?? after));
    return positions;
  }

  #wakeWaiters(shouldWake: (waiting: Waiting) => boolean): void {
    for (const waiting of [...this.#waiting]) if (shouldWake(waiting)) waiting.resolve();
  }
}
