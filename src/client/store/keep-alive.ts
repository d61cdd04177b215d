/**
 * What is held for a while and renewed by itself: keys with a time to live, the first of which is the lease or lock itself. Only keys that still have the
 * revision that they were put with are renewed: one that somebody else wrote over is let go.
 *
 *   put ──── renewed ──── renewed ─ ✕ ─ ✕ ── lost        counted here from before each renewal was sent, in log time from when it was applied:
 *            │◀──────── ttlMs ────────────▶│             so the holder knows before anybody else can have it
 */
import { SynodError } from '../../base/errors.ts';
import { item } from '../../machine/kv/protocol/encode.ts';
import { KV_OK } from '../../machine/kv/protocol/single-key.ts';
import type { KvCalls } from './kv-calls.ts';
import type { Lease, Lock } from './types.ts';

export interface HeldKey {
  /** Any key of its shard. */
  route: string;
  key: Uint8Array;
  revision: number;
}

/**
 * Renewals until it would run out. They need the program's event loop: a thread of their own would hold for a program that is stuck. With the share below,
 * a block of half the time to live comes between two renewals and loses nothing.
 */
const RENEWALS = 3;
/** Keys renewed by one command. */
const KEYS_MAX = 1000;
const RETRY_MS = 200;
/** What timers take: one that lasts longer comes early, and finds nothing lost. */
const TIMER_MS_MAX = 2 ** 31 - 1;
/** After a time in which the event loop was blocked what has arrived is read first. */
const ARRIVED_MS = 5;
/** Of the time to live: the rest is for the drift of clocks, and for the holder to stop what it does. */
const SHARE_SURE = 0.9;

const nameOf = (key: Uint8Array): string => Buffer.from(key).toString('latin1');

export class KeepAlive implements Lease, Lock {
  readonly name: string;
  readonly ttlMs: number;
  readonly #calls: KvCalls;
  readonly #first: HeldKey;
  readonly #keys = new Map<string, HeldKey>();
  readonly #controller = new AbortController();
  #sureUntil: number;
  #timer: NodeJS.Timeout | undefined;
  #isOver = false;

  /** `since`: `performance.now()` before the first key was put. */
  constructor(calls: KvCalls, name: string, first: HeldKey, ttlMs: number, since: number) {
    this.#calls = calls;
    this.name = name;
    this.ttlMs = ttlMs;
    this.#first = first;
    this.#sureUntil = since + ttlMs * SHARE_SURE;
    this.add(first);
    this.#schedule(ttlMs / RENEWALS);
  }

  get token(): number {
    return this.#first.revision;
  }

  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  /** Lost or given back: nothing is renewed any more. */
  get isOver(): boolean {
    return this.#isOver;
  }

  /** The key that is there as long as it is held. */
  get heldKey(): HeldKey {
    return this.#first;
  }

  /** A key that was put with the time to live of the lease is renewed with it from now on. */
  add(key: HeldKey): void {
    this.#keys.set(nameOf(key.key), key);
  }

  #schedule(afterMs: number): void {
    const leftMs = this.#sureUntil - performance.now();
    this.#after(Math.min(afterMs, leftMs), () => void this.#renew());
  }

  /** In the place of what was to happen before. */
  #after(ms: number, call: () => void): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(call, Math.min(Math.max(0, ms), TIMER_MS_MAX));
    this.#timer.unref();
  }

  async #renew(): Promise<void> {
    const sentAt = performance.now();
    if (this.#isOver) return;
    if (sentAt >= this.#sureUntil) {
      this.#lose(`it was not renewed within ${this.ttlMs} ms`);
      return;
    }
    // The deadline holds while the answer is out, too.
    this.#after(this.#sureUntil - sentAt, () => this.#after(ARRIVED_MS, () => void this.#renew()));
    try {
      const isThere = await this.#touchAll();
      if (this.#isOver) return;
      if (!isThere) {
        this.#lose('its key is gone');
        return;
      }
      this.#sureUntil = sentAt + this.ttlMs * SHARE_SURE;
      this.#schedule(this.ttlMs / RENEWALS);
    } catch {
      if (!this.#isOver) this.#schedule(Math.min(RETRY_MS, this.ttlMs / RENEWALS));
    }
  }

  /** False where the first key is not what it was. */
  async #touchAll(): Promise<boolean> {
    const byRoute = new Map<string, HeldKey[][]>();
    for (const key of this.#keys.values()) {
      const commands = byRoute.get(key.route) ?? [[]];
      if (commands.at(-1)?.length === KEYS_MAX) commands.push([]);
      commands.at(-1)?.push(key);
      byRoute.set(key.route, commands);
    }
    await Promise.all(
      [...byRoute.values()].flat().map(async (keys) => {
        const operations = keys.map(({ key, revision }) => item.touch(key, this.ttlMs, revision));
        const { results } = await this.#calls.atomic(keys[0]?.route as string, { operations }, { timeout: this.ttlMs });
        for (const [i, { key }] of keys.entries()) if (results[i]?.status !== KV_OK) this.#keys.delete(nameOf(key));
      }),
    );
    return this.#keys.has(nameOf(this.#first.key));
  }

  #lose(why: string): void {
    this.#end();
    this.#controller.abort(lost(this.name, why));
  }

  #end(): void {
    this.#isOver = true;
    clearTimeout(this.#timer);
  }

  /** Its keys went by a command of the holder: nothing is left to renew or to give back. */
  settle(): void {
    this.#end();
  }

  async release(): Promise<void> {
    if (this.#isOver) return;
    this.#end();
    const timeout = Math.max(1, this.#sureUntil - performance.now());
    const keys = [...this.#keys.values()].reverse();
    // Where it cannot be told the keys go by themselves, within the time that is waited here.
    await Promise.allSettled(keys.map((key) => this.#drop(key, timeout)));
  }

  #drop({ route, key, revision }: HeldKey, timeout: number): Promise<unknown> {
    const items = { checks: [item.revision(key, revision)], operations: [item.delete(key)] };
    return this.#calls.atomic(route, items, { timeout });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.release();
  }
}

export function lost(name: string, why: string): SynodError {
  return new SynodError('ERR_SYNOD_LOST', `'${name}' is not held any more: ${why}.`);
}
