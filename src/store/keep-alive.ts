/**
 * Renews the keys of a hold, which is a lease, a lock or a claim on a job. The first key represents the hold itself. A
 * key is renewed only while it has the revision that the holder wrote, so a key that another writer replaced is left
 * alone.
 *
 *   put ──── renewed ──── renewed ─ ✕ ─ ✕ ── lost
 *            │◀──────── ttlMs ────────────▶│
 *
 * The holder measures the time to live from before it sends a renewal, and the kv machine from when it applies the
 * renewal. The holder therefore learns of a loss before another process can acquire the hold.
 */

import { urgent } from '../api/calls.ts';
import type { CallOptions } from '../api/options.ts';
import { keysOfShards, type Routing, shardOf } from '../api/routing.ts';
import { SynodError } from '../base/errors.ts';
import { TIMER_MS_MAX } from '../base/limits.ts';
import { item } from '../wire/kv/encode.ts';
import { leaseKey, newLeaseId } from '../wire/kv/reserved-keys.ts';
import { KV_OK } from '../wire/kv/single-key.ts';
import type { KvCalls } from './kv-calls.ts';
import { onEveryShard } from './rerouting.ts';
import { isPassing, retry } from './retrying.ts';
import type { Lease, Lock } from './types.ts';

export interface HeldKey {
  /** The routing key that selects the shard in which `key` is stored. */
  route: string;
  key: Uint8Array;
  revision: number;
  /** True for a lease's record while the write that creates it has no answer. Renewals overtake that write. */
  isAwaited?: boolean;
  hasMissed?: boolean;
}

/**
 * The number of renewals per time to live. Renewals run on the application's event loop on purpose, because a separate
 * thread would keep renewing for a program that is stuck. Given this value and VALID_TTL_FRACTION, a lock or lease
 * survives an event loop that is blocked for half the time to live.
 */
const RENEWALS = 3;
const RETRY_MS = 200;
/** The timeout of each further attempt at a release. A process that has nothing else to do waits for one. */
const LATE_DROP_MS = 2000;
/**
 * Extra time before a lock or lease is declared lost. If the event loop was blocked, a renewal's reply may have arrived
 * but not been read yet.
 */
const ARRIVED_MS = 5;
/**
 * The fraction of the time to live during which the holder assumes that it still has the lock or lease. The remaining
 * time allows for clock drift and for the holder to stop its work.
 */
const VALID_TTL_FRACTION = 0.9;

/** A revision value that disables the revision check. It is used for lease records, which only their holder writes. */
const ANY_REVISION = 0;

/** A hold is handed out with at least this fraction of its time to live left, so it survives the same blocking. */
const FRESH_TTL_FRACTION = 0.5;
const CONFIRMATIONS_MAX = 3;
/** A bundler may load a second copy of this module, whose holds `instanceof` would not recognize. */
const BRAND = Symbol.for('synod.KeepAlive');

/** Each handle's releases that have failed in an outage. They take turns, so that the process can exit between two. */
const lateReleases = new WeakMap<KvCalls, Promise<unknown>>();

export const isKeepAlive = (value: unknown): value is KeepAlive => (value as KeepAlive | null)?.[BRAND] === true;

export class KeepAlive implements Lease, Lock {
  readonly name: string;
  readonly ttlMs: number;
  readonly #calls: KvCalls;
  readonly #first: HeldKey;
  /** The lease's record in each shard, by shard number. Locks and claims have none. */
  #records: Map<number, HeldKey> | undefined;
  #controller: AbortController | undefined;
  #validUntil: number;
  #timer: NodeJS.Timeout | undefined;
  #isOver = false;
  #isReleased = false;
  #id: number | undefined;
  /**
   * The key-to-shard mapping that was in effect when this lease wrote its per-shard records. It is kept to detect a
   * change of the shard count.
   */
  #recordRouting: Routing | undefined;

  /**
   * `first` is the key that represents the lock, lease or claim. `since` is the value of `performance.now()` from just
   * before that key was written; the time to live is measured from then.
   */
  constructor(calls: KvCalls, name: string, first: HeldKey, ttlMs: number, since: number) {
    this.#calls = calls;
    this.name = name;
    this.ttlMs = ttlMs;
    this.#first = first;
    this.#validUntil = since + ttlMs * VALID_TTL_FRACTION;
    this.#schedule(since + ttlMs / RENEWALS - performance.now());
  }

  get [BRAND](): true {
    return true;
  }

  /** False if a slow reply or a blocked thread has used up so much of the hold's time that it needs `confirm`. */
  get isFresh(): boolean {
    return !this.#isOver && this.#validUntil - performance.now() >= this.ttlMs * FRESH_TTL_FRACTION;
  }

  /**
   * Makes sure that the hold is valid before it is handed out, by renewing it if it is not fresh. Resolves with false if
   * it is lost, and stops the renewals if it rejects. `next` gives the options of each renewal.
   */
  async confirm(next: () => CallOptions | undefined): Promise<boolean> {
    for (let count = 0; !this.#isOver && !this.isFresh && count < CONFIRMATIONS_MAX; count++) {
      clearTimeout(this.#timer);
      const { route, key, revision } = this.#first;
      const sentAt = performance.now();
      try {
        const operations = [item.touch(key, this.ttlMs, revision)];
        const { results } = await this.#calls.atomic(route, { operations }, urgent(next()));
        if (this.#isOver) break;
        if (results[0]?.status === KV_OK) this.#extend(sentAt);
        else this.#lose('its key is gone');
      } catch (error) {
        this.#end();
        throw error;
      }
    }
    if (!this.#isOver && performance.now() >= this.#validUntil) this.#lose('the cluster answers too slowly');
    return !this.#isOver;
  }

  #extend(sentAt: number): void {
    this.#validUntil = Math.max(this.#validUntil, sentAt + this.ttlMs * VALID_TTL_FRACTION);
    this.#schedule(sentAt + this.ttlMs / RENEWALS - performance.now());
  }

  get token(): number {
    return this.#first.revision;
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    return this.#controller.signal;
  }

  /** True once the lock, lease or claim has been lost or released. */
  get isOver(): boolean {
    return this.#isOver;
  }

  /** The key that represents the lock, lease or claim. It exists for as long as that is held. */
  get heldKey(): HeldKey {
    return this.#first;
  }

  /** The id that identifies this lease in the kv machine of each shard. */
  get id(): number {
    this.#id ??= newLeaseId();
    return this.#id;
  }

  /**
   * Starts renewing this lease's record in the shard of `route`. Renewing the record keeps alive all keys of that shard
   * that are bound to the lease.
   */
  addShard(route: string, isAwaited: boolean): void {
    const routing = this.#calls.knownRouting as Routing;
    this.#followRouting(routing);
    this.#addRecord(route, routing, isAwaited);
  }

  #addRecord(route: string, routing: Routing, isAwaited = false): void {
    this.#records ??= new Map();
    this.#records.set(shardOf(route, routing), { route, key: leaseKey(this.id), revision: ANY_REVISION, isAwaited });
  }

  /** After a change of the shard count, any shard may hold keys of this lease. */
  #followRouting(routing: Routing): void {
    const { shards } = this.#recordRouting ?? routing;
    this.#recordRouting = routing;
    if (shards === routing.shards) return;
    this.#records?.clear();
    for (const route of keysOfShards(routing)) this.#addRecord(route, routing);
  }

  #schedule(afterMs: number): void {
    const leftMs = this.#validUntil - performance.now();
    this.#after(Math.min(afterMs, leftMs), () => void this.#renew());
  }

  /** Sets the timer, replacing the previous one. */
  #after(ms: number, call: () => void): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(call, Math.min(Math.max(0, ms), TIMER_MS_MAX));
    this.#timer.unref();
  }

  async #renew(): Promise<void> {
    const sentAt = performance.now();
    if (this.#isOver) return;
    if (sentAt >= this.#validUntil) {
      this.#lose(`it was not renewed within ${this.ttlMs} ms`);
      return;
    }
    // Set the expiry timer now, so that the loss is detected even if the renewal's reply never arrives.
    this.#after(this.#validUntil - sentAt, () => this.#after(ARRIVED_MS, () => void this.#renew()));
    try {
      const isThere = await onEveryShard(this.#calls, () => this.#touchAll());
      if (this.#isOver) return;
      if (isThere) this.#extend(sentAt);
      else this.#lose('its key is gone');
    } catch {
      if (!this.#isOver) this.#schedule(Math.min(RETRY_MS, this.ttlMs / RENEWALS));
    }
  }

  /**
   * Renews all keys. Returns false if the key that represents the lock, lease or claim itself has expired or was
   * replaced.
   */
  async #touchAll(): Promise<boolean> {
    let isHeld = true;
    const renew = async (keys: HeldKey[]): Promise<void> => {
      const operations = keys.map(({ key, revision }) => item.touch(key, this.ttlMs, revision));
      // A renewal is conditional, so it may overtake its holder's other calls. Behind a burst of them it would be late.
      const { results } = await this.#calls.atomic(keys[0].route, { operations }, urgent({ timeout: this.ttlMs }));
      for (const [i, held] of keys.entries()) {
        if (results[i]?.status === KV_OK) continue;
        if (held === this.#first) isHeld = false;
        if (held.isAwaited) continue;
        // A write whose outcome is unknown may still create the record, so only a second miss ends its renewals.
        const name = this.#calls.shardOf(held.route);
        if (held.hasMissed && this.#records?.get(name) === held) this.#records.delete(name);
        held.hasMissed = true;
      }
    };
    await Promise.all((await this.#batches()).map(renew));
    return isHeld;
  }

  /** Splits the renewed keys into batches. The keys of a batch are in the same shard and fit into one command. */
  async #batches(): Promise<HeldKey[][]> {
    const records = this.#records;
    if (records === undefined || records.size === 0) return [[this.#first]];
    const routing = await this.#calls.host.routing;
    this.#followRouting(routing);
    const batches = new Map<number, HeldKey[]>();
    for (const held of [this.#first, ...records.values()]) {
      const shard = shardOf(held.route, routing);
      batches.set(shard, [...(batches.get(shard) ?? []), held]);
    }
    return [...batches.values()];
  }

  #lose(why: string): void {
    this.#end();
    this.#controller ??= new AbortController();
    this.#controller.abort(lost(this.name, why));
  }

  #end(): void {
    this.#isOver = true;
    clearTimeout(this.#timer);
  }

  /** Ends the renewals without deleting the keys. */
  settle(): void {
    this.#isReleased = true;
    this.#end();
  }

  release(): Promise<void> {
    if (this.#isReleased) return Promise.resolve();
    this.#isReleased = true;
    // The keys of a hold that counts as lost may still exist and keep others waiting, so they are deleted too.
    if (this.#isOver) return Promise.resolve(void this.#dropAll(this.ttlMs));
    this.#end();
    return this.#dropAll(Math.max(1, Math.floor(this.#validUntil - performance.now())));
  }

  /** Never rejects, because keys that cannot be deleted expire by themselves. */
  #dropAll(timeout: number): Promise<void> {
    const drop = (keys: HeldKey[]) => this.#drop(keys, timeout).catch((error) => this.#dropLater(keys, error));
    if (this.#records === undefined) return drop([this.#first]);
    const dropBatches = async () => void (await Promise.all((await this.#batches()).map(drop)));
    return onEveryShard(this.#calls, dropBatches).catch(() => {});
  }

  /** Log time stops in an outage, so afterwards the keys would keep others waiting for their whole time to live. */
  #dropLater(keys: readonly HeldKey[], error: unknown): void {
    if (!isPassing(error)) return;
    const calls = this.#calls;
    const drop = () => retry(calls, () => this.#drop(keys, LATE_DROP_MS), { isBackground: true }).catch(() => {});
    lateReleases.set(calls, (lateReleases.get(calls) ?? Promise.resolve()).then(drop));
  }

  /** Deletes the given keys, except for any that another writer has replaced. */
  #drop(keys: readonly HeldKey[], timeout: number): Promise<void> {
    const checks = keys.map(({ key, revision }) =>
      revision === ANY_REVISION ? item.present(key) : item.revision(key, revision),
    );
    const operations = keys.map(({ key }) => item.delete(key));
    return this.#calls.atomic(keys[0].route, { checks, operations }, { timeout }).then(({ failed }) => {
      if (failed.length === 0 || failed.length === keys.length) return undefined;
      const rest = keys.filter((_, at) => !failed.includes(at));
      return this.#drop(rest, timeout);
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.release();
  }
}

export function lost(name: string, why: string): SynodError {
  return new SynodError('ERR_SYNOD_LOST', `'${name}' is no longer held: ${why}.`);
}
