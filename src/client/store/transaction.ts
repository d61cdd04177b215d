/**
 * Reads, decides and writes as if alone: reads are remembered with their revisions, writes wait, and one command does them all where nothing that was
 * read has changed.
 */

import { setTimeout as pause } from 'node:timers/promises';
import type { ProposeOptions } from '../../api/options.ts';
import { SynodError } from '../../base/errors.ts';
import { type Item, item } from '../../machine/kv/protocol/encode.ts';
import { KV_OK } from '../../machine/kv/protocol/single-key.ts';
import { checkNames, PART } from './check-options.ts';
import type { StoreContext } from './context.ts';
import type { AnyKey } from './keyspace.ts';
import { attach, calling, putOf, sameShard } from './operations.ts';
import type { Entry, GuardOptions, Lease, PutOptions } from './types.ts';

interface Write {
  key: AnyKey;
  item: Item;
  /** Undefined for a deletion. */
  entry: Entry<unknown> | undefined;
  lease?: Lease | undefined;
}

const nameOf = (key: AnyKey): string => (typeof key === 'string' ? key : Buffer.from(key).toString('latin1'));

export class BufferedTransaction {
  readonly #store: StoreContext;
  readonly #options: GuardOptions | undefined;
  readonly #reads = new Map<string, { key: AnyKey; entry: Promise<Entry<unknown> | undefined> }>();
  readonly #writes = new Map<string, Write>();
  #route: string | undefined;

  constructor(store: StoreContext, options: GuardOptions | undefined) {
    this.#store = store;
    this.#options = options;
  }

  async get(key: AnyKey): Promise<Entry<unknown> | undefined> {
    const written = this.#writes.get(nameOf(key));
    if (written !== undefined) return written.entry;
    const known = this.#reads.get(nameOf(key));
    if (known !== undefined) return known.entry;
    const entry = this.#read(key);
    this.#reads.set(nameOf(key), { key, entry });
    return entry;
  }

  async #read(key: AnyKey): Promise<Entry<unknown> | undefined> {
    await this.#meet(key);
    return this.#store.get(key, { ...calling(this.#options), consistency: 'linearizable' });
  }

  /** Throws where the key lies in another shard than those before it. */
  async #meet(key: AnyKey): Promise<void> {
    const route = this.#store.keys.route(key);
    this.#route ??= route;
    sameShard(await this.#store.calls.host.routing, this.#route, route);
  }

  put(key: AnyKey, value: unknown, options: Pick<PutOptions, 'ttlMs' | 'lease'> = {}): void {
    checkNames(options, PART);
    const operation = putOf(this.#store, key, value, options);
    this.#writes.set(nameOf(key), { key, item: operation, entry: { value, revision: 0 }, lease: options.lease });
  }

  delete(key: AnyKey): void {
    this.#writes.set(nameOf(key), { key, item: item.delete(this.#store.keys.encode(key)), entry: undefined });
  }

  /** False where somebody else wrote what was read. */
  async commit(): Promise<boolean> {
    const writes = [...this.#writes.values()];
    for (const { key } of writes) await this.#meet(key);
    if (this.#route === undefined || (writes.length === 0 && this.#reads.size <= 1)) return true;
    const checks: Item[] = [];
    for (const { key, entry } of this.#reads.values())
      checks.push(item.revision(this.#store.keys.encode(key), (await entry)?.revision ?? 0));
    const items = { checks, operations: writes.map((write) => write.item) };
    const { status, revision } = await this.#store.guarded(this.#route, items, this.#options);
    if (status !== KV_OK) return false;
    for (const { key, lease } of writes)
      attach(lease, { route: this.#store.keys.route(key), key: this.#store.keys.encode(key), revision });
    return true;
  }
}

export async function runTransaction<Result>(
  store: StoreContext,
  work: (tx: BufferedTransaction) => Promise<Result> | Result,
  options?: GuardOptions,
): Promise<Result> {
  for await (const _attempt of attempts(options)) {
    const tx = new BufferedTransaction(store, options);
    const result = await work(tx);
    if (await tx.commit()) return result;
  }
  throw new Error('attempts end with an error');
}

const PAUSE_MS_MAX = 64;

/** Tries again where somebody else was faster, with growing pauses. Gives the number of each attempt; ends with ERR_SYNOD_TIMEOUT or ERR_SYNOD_ABORTED. */
export async function* attempts({ timeout, signal }: ProposeOptions = {}): AsyncGenerator<number> {
  const deadline = performance.now() + (timeout || Number.POSITIVE_INFINITY);
  for (let attempt = 1; ; attempt++) {
    yield attempt;
    await pause(Math.random() * Math.min(2 ** attempt, PAUSE_MS_MAX));
    if (signal?.aborted)
      throw new SynodError('ERR_SYNOD_ABORTED', 'Aborted between two attempts: nothing was written.');
    if (performance.now() >= deadline)
      throw new SynodError(
        'ERR_SYNOD_TIMEOUT',
        `Others wrote the same keys ${attempt} times meanwhile: nothing was written.`,
      );
  }
}
