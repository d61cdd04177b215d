/**
 * Has a node's plain state compared before it is trusted: after a start, and before a backup or the snapshot at close.
 * Replicas also hash by themselves, but a large state only at long intervals.
 *
 *   ask all members ─▶ each hashes when idle, or in the next second of log time ─▶ machine-state-comparison ─▶ compared
 *
 * A request is repeated, because members that it reaches at different times may hash at different slots.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { ComparisonListener } from './machine-state-comparison.ts';

export interface StateCheckPorts {
  shards: number;
  /** False if a difference would stop no replica, or if the machine is still being added to kv data. */
  canCompare(): boolean;
  askLocally(shard: number): void;
  askOthers(shard: number): void;
}

/** The interval between requests doubles, because commands pause during each hash. */
const REPEAT_MS_MIN = 500;
const REPEAT_MS_MAX = 16_000;
const POLL_MS = 5;

const nextInterval = (ms: number): number => Math.min(2 * ms, REPEAT_MS_MAX);

export class StateChecks implements ComparisonListener {
  readonly #ports: StateCheckPorts;
  /** By shard, the highest watermark that was compared without stopping the replica, or -1. */
  readonly #comparedAt: number[];
  readonly #unconfirmed: Set<number>;
  #timer: NodeJS.Timeout | undefined;
  #isClosed = false;

  constructor(ports: StateCheckPorts) {
    this.#ports = ports;
    this.#comparedAt = new Array<number>(ports.shards).fill(-1);
    this.#unconfirmed = new Set(this.#comparedAt.keys());
  }

  /** The running shards that await their first comparison since the start. A shard never returns to this set. */
  get unconfirmed(): ReadonlySet<number> {
    if (this.#unconfirmed.size > 0 && !this.#ports.canCompare()) this.#unconfirmed.clear();
    return this.#unconfirmed;
  }

  /** Has the shard compared at `watermark` or later. Resolves to false after `timeoutMs`, or once `isFutile` is true. */
  async compare(shard: number, watermark: number, timeoutMs: number, isFutile: () => boolean): Promise<boolean> {
    const start = performance.now();
    let [askAtMs, repeatMs] = [0, REPEAT_MS_MIN];
    while (this.#comparedAt[shard] < watermark && this.#ports.canCompare()) {
      const elapsedMs = performance.now() - start;
      if (isFutile() || elapsedMs > timeoutMs) return false;
      if (elapsedMs >= askAtMs) {
        this.#ask(shard);
        [askAtMs, repeatMs] = [elapsedMs + repeatMs, nextInterval(repeatMs)];
      }
      await delay(POLL_MS);
    }
    return true;
  }

  onCompared(shard: number, watermark: number): void {
    this.#comparedAt[shard] = Math.max(watermark, this.#comparedAt[shard]);
    this.#unconfirmed.delete(shard);
  }

  /** A stopped replica gives no hash, and its error keeps the node from being ready. */
  onStopped(shard: number): void {
    this.#unconfirmed.delete(shard);
  }

  onRequest(shard: number): void {
    this.#ports.askLocally(shard);
  }

  /** A node that has connected may complete a majority. */
  onLink(): void {
    this.#askUnconfirmed(REPEAT_MS_MIN);
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
  }

  #ask(shard: number): void {
    this.#ports.askLocally(shard);
    this.#ports.askOthers(shard);
  }

  #askUnconfirmed(repeatMs: number): void {
    clearTimeout(this.#timer);
    if (this.#isClosed || this.unconfirmed.size === 0) return;
    for (const shard of this.unconfirmed) this.#ask(shard);
    this.#timer = setTimeout(() => this.#askUnconfirmed(nextInterval(repeatMs)), repeatMs).unref();
  }
}
