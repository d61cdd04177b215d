/**
 * Runs random store calls against a map. After each step, the listing, the count and the events of a watch must agree
 * with the map.
 */
import * as fc from 'fast-check';
import * as assert from 'uvu/assert';
import type { Host } from '../../src/store/kv-calls.ts';
import { kv } from '../../src/store/open.ts';
import { lock } from '../../src/store/recipes/lock.ts';
import type { Change, Expected, Lease, Lock, PutOptions, Store, Watch } from '../../src/store/types.ts';
import { codeOf } from './code-of.ts';

const HOUR_MS = 3_600_000;
/** Time advances by whole hours, so the duration of the test itself does not matter. */
const TTL_MS = 1.5 * HOUR_MS;
const DATE_MS = 0.5 * HOUR_MS;
const HOLD = { ttlMs: 500 * HOUR_MS };
const KEYS = ['a', 'ab', 'b', 'c'];
const WRITES = ['put', 'put', 'delete', 'increment', 'touch', 'update', 'atomic', 'transaction', 'clear'] as const;

const BURST_CALLS = [
  'put',
  'put',
  'put',
  'date',
  'lease',
  'swap',
  'atomic',
  'many',
  'increment',
  'delete',
  'clear',
  'watch',
] as const;

const burstCall = fc.record({
  call: fc.constantFrom(...BURST_CALLS),
  key: fc.constantFrom(...KEYS),
  number: fc.nat(3),
});
type BurstCall = typeof burstCall extends fc.Arbitrary<infer Value> ? Value : never;

const step = fc.record({
  burst: fc.array(burstCall, { minLength: 4, maxLength: 12 }),
  call: fc.constantFrom(
    ...WRITES,
    ...(['batch', 'burst', 'burst', 'advance', 'release', 'failover', 'resume'] as const),
  ),
  keys: fc.shuffledSubarray(KEYS, { minLength: 2, maxLength: 2 }),
  number: fc.nat(3),
  condition: fc.constantFrom('none', 'none', 'absent', 'present', 'value', 'revision', 'stale revision'),
  expiry: fc.constantFrom('none', 'ttl', 'lease', 'date'),
  lock: fc.constantFrom('none', 'none', 'none', 'held', 'held', 'released'),
  id: fc.constantFrom('none', 'repeated', 'reused'),
  isReverse: fc.boolean(),
});
type Step = typeof step extends fc.Arbitrary<infer Value> ? Value : never;

export const storeSteps = fc.array(step, { minLength: 20, maxLength: 40 });

export interface ModelCluster {
  host: Host;
  advance(ms: number): unknown;
  failOver?(): Promise<void>;
}

type Expiry = number | 'lease';

interface Modeled {
  value: string;
  expiry: Expiry;
  /** Undefined from a write until the next listing. */
  revision?: number;
}

export class StoreModel {
  readonly #cluster: ModelCluster;
  readonly #prefix: string;
  readonly #store: Store;
  readonly #entries = new Map<string, Modeled>();
  readonly #expectedEvents: string[] = [];
  #nowMs = 0;
  #watch!: Watch<Change>;
  #lease!: Lease;
  #locks!: Record<'held' | 'released', Lock>;

  constructor(cluster: ModelCluster, prefix: string) {
    this.#cluster = cluster;
    this.#prefix = prefix;
    this.#store = kv(cluster.host, { prefix });
  }

  async run(steps: readonly Step[]): Promise<void> {
    const acquire = (): Promise<Lock> => lock(this.#cluster.host, this.#prefix + KEYS[0], HOLD);
    const released = await acquire();
    await released.release();
    this.#locks = { released, held: await acquire() };
    this.#lease = await this.#store.lease(HOLD);
    this.#watch = this.#store.watch('');
    try {
      for (const one of steps) {
        await this.#step(one);
        await this.#compare(one);
      }
    } finally {
      await Promise.all([this.#watch[Symbol.asyncDispose](), this.#lease.release(), this.#locks.held.release()]);
    }
  }

  #set(key: string, value: number, expiry: Expiry): void {
    this.#entries.set(key, { value: `${value}`, expiry });
    this.#expectedEvents.push(`put ${key} ${value}`);
  }

  #drop(isExpired: boolean, isGone: (key: string, expiry: Expiry) => boolean): number {
    const gone = [...this.#entries].filter(([key, { expiry }]) => isGone(key, expiry));
    for (const [key] of gone) {
      this.#entries.delete(key);
      this.#expectedEvents.push(`delete ${key} ${isExpired}`);
    }
    return gone.length;
  }

  async #step(step: Step): Promise<void> {
    const { call, keys, number } = step;
    if (call === 'failover') await this.#cluster.failOver?.();
    else if (call === 'advance') {
      this.#nowMs += HOUR_MS;
      await this.#cluster.advance(HOUR_MS);
      this.#drop(true, (_, expiry) => expiry !== 'lease' && expiry <= this.#nowMs);
    } else if (call === 'release') {
      await this.#lease.release();
      this.#drop(true, (_, expiry) => expiry === 'lease');
      this.#lease = await this.#store.lease(HOLD);
    } else if (call === 'resume') {
      const after = this.#watch.cursor;
      await this.#watch[Symbol.asyncDispose]();
      if (after === 'begin') this.#watch = this.#store.watch('');
      assert.equal(
        await this.#store.deleteMany(keys),
        keys.map((key) => this.#drop(false, (name) => name === key) > 0),
      );
      if (after !== 'begin') this.#watch = this.#store.watch('', { after });
    } else if (call === 'batch') {
      await this.#store.putMany(
        keys.map((key) => [key, `${number}`]),
        { ttlMs: TTL_MS },
      );
      for (const key of keys) this.#set(key, number, this.#nowMs + TTL_MS);
    } else if (call === 'burst') await this.#burst(step.burst);
    else await this.#write(step);
  }

  /** Makes calls without awaiting them. They share one buffer for keys and one for values, which are overwritten at once. */
  async #burst(calls: readonly BurstCall[]): Promise<void> {
    const [keyBuffer, valueBuffer] = [Buffer.alloc(2), Buffer.alloc(1)];
    const codec = {
      encode: (value: number) => valueBuffer.fill(`${value}`),
      decode: (bytes: Uint8Array) => Number(Buffer.from(bytes)),
    };
    const options = { prefix: this.#prefix, codec };
    const stores = [kv(this.#cluster.host, options), kv(this.#cluster.host, { ...options, keys: 'bytes' })];
    const watches: Watch<unknown>[] = [];
    const expected: unknown[] = [];
    const results = calls.map((one, i) => {
      const isBytes = (i + one.number) % 3 === 0;
      const key = isBytes ? keyBuffer.subarray(0, keyBuffer.write(one.key)) : one.key;
      const store = stores[isBytes ? 1 : 0] as unknown as Store<{ [key: string]: number }>;
      if (one.call === 'watch') watches.push(store.watch({ key: key as string }));
      const [result, predicted] = one.call === 'watch' ? [] : this.#startCall(store, key as string, one);
      keyBuffer.fill('?');
      valueBuffer.fill('9');
      expected.push(predicted);
      return result;
    });
    assert.equal(await Promise.all(results), expected);
    for (const watch of watches) await watch[Symbol.asyncDispose]();
  }

  /** Starts a call with `given` as its key, applies it to the model, and returns its promise and its expected result. */
  #startCall(store: Store<{ [key: string]: number }>, given: string, { call, key, number }: BurstCall): unknown[] {
    const old = this.#entries.get(key);
    const isWritten = (write: Promise<unknown>) => write.then((result) => result !== undefined);
    const setting = (write: Promise<unknown>, expiry: Expiry): unknown[] => {
      this.#set(key, number, expiry);
      return [isWritten(write), true];
    };
    const drop = (): number => this.#drop(false, (name) => name === key);
    if (call === 'put') return setting(store.put(given, number), Infinity);
    if (call === 'many') return setting(store.putMany([[given, number]]), Infinity);
    if (call === 'atomic') return setting(store.atomic().put(given, number).commit(), Infinity);
    if (call === 'lease') return setting(store.put(given, number, { lease: this.#lease }), 'lease');
    if (call === 'date')
      return setting(store.put(given, number, { expiresAt: Date.now() + DATE_MS }), this.#nowMs + DATE_MS);
    if (call === 'delete') return [store.delete(given), drop() > 0];
    if (call === 'clear') return [store.clear({ key: given }), drop()];
    if (call === 'swap') {
      const swap = store.put(given, number, { if: { value: 1 } });
      return old?.value === '1' ? setting(swap, Infinity) : [isWritten(swap), false];
    }
    const sum = Number(old?.value ?? 0) + number;
    this.#set(key, sum, old?.expiry ?? Infinity);
    return [store.increment(given, number), sum];
  }

  /** The `if` option of a step, and whether it holds. */
  #condition({ condition, keys: [key] }: Step): [Expected<string> | undefined, boolean] {
    const old = this.#entries.get(key);
    if (condition === 'absent' || condition === 'present')
      return [condition, condition === (old ? 'present' : 'absent')];
    if (condition === 'value') return [{ value: '1' }, old?.value === '1'];
    if (condition === 'none') return [undefined, true];
    return condition === 'revision' ? [old?.revision ?? 0, true] : [1e9, false];
  }

  /** The expiry option of a step, and its value in the model. */
  #expiry({ expiry }: Step): [Pick<PutOptions, 'ttlMs' | 'lease' | 'expiresAt'>, Expiry | undefined] {
    if (expiry === 'none') return [{}, undefined];
    if (expiry === 'lease') return [{ lease: this.#lease }, 'lease'];
    if (expiry === 'date') return [{ expiresAt: Date.now() + DATE_MS }, this.#nowMs + DATE_MS];
    return [{ ttlMs: TTL_MS }, this.#nowMs + TTL_MS];
  }

  /** The error with which a write must be rejected, if any. */
  #expectedError({ call, keys, lock: state }: Step): string | undefined {
    const used = call === 'atomic' || call === 'transaction' ? keys : keys.slice(0, 1);
    // Without a hash tag, a range spans all shards.
    const guarded = state === 'none' ? [] : call === 'clear' ? [...'abcdefghijklmnopqrstuvwxyz'] : [KEYS[0]];
    const shards = new Set([...used, ...guarded].map((key) => this.#store.shardOf(key)));
    if (shards.size > 1) return 'ERR_SYNOD_CROSS_SHARD';
    return state === 'released' ? 'ERR_SYNOD_LOST' : undefined;
  }

  async #write(step: Step): Promise<void> {
    const [key] = step.keys;
    const takesId = step.id !== 'none' && !['update', 'transaction', 'clear'].includes(step.call);
    const named = takesId ? { id: crypto.randomUUID() } : {};
    const guard = step.lock === 'none' ? {} : { held: this.#locks[step.lock] };
    const [send, predict] = this.#plan(step, { ...guard, ...named });
    const error = this.#expectedError(step);
    if (error !== undefined) return assert.is(await codeOf(send()), error);
    const result = await send();
    assert.equal(result, predict());
    if (takesId && step.id === 'repeated') assert.equal(await send(), result);
    if (takesId && step.id === 'reused')
      assert.is(await codeOf(this.#store.put(key, 'another write', named)), 'ERR_SYNOD_ID_USED');
  }

  /** Returns the call of a step, and a function that applies it to the model and returns the expected result. */
  #plan(step: Step, common: { held?: Lock; id?: string }): [() => Promise<unknown>, () => unknown] {
    const store = this.#store;
    const { call, number, keys } = step;
    const [key] = keys;
    const old = this.#entries.get(key);
    const sum = Number(old?.value ?? 0) + number;
    const [expected, holds] = this.#condition(step);
    const [expiring, expiry] = this.#expiry(step);
    const options = { ...common, ...(expected !== undefined && { if: expected as never }) };
    const ifHolds = (change: () => unknown, otherwise: unknown) => () => (holds ? change() : otherwise);
    const setting = (value: number, until: Expiry, result: unknown) => (): unknown => {
      this.#set(key, value, until);
      return result;
    };
    const ttlEnd = this.#nowMs + TTL_MS;
    if (call === 'put') {
      const put = async () => (await store.put(key, `${number}`, { ...options, ...expiring })) !== undefined;
      return [put, ifHolds(setting(number, expiry ?? Infinity, true), false)];
    }
    if (call === 'delete')
      return [() => store.delete(key, options), ifHolds(() => this.#drop(false, (name) => name === key) > 0, false)];
    if (call === 'increment') {
      const increment = () => store.increment(key, number, { ...options, ttlMs: TTL_MS });
      return [increment, ifHolds(setting(sum, old?.expiry ?? ttlEnd, sum), undefined)];
    }
    if (call === 'touch') {
      const { expiresAt } = expiring;
      const touch = () => store.touch(key, { ...options, ...(expiresAt ? { expiresAt } : { ttlMs: TTL_MS }) });
      const extend = () => old !== undefined && !!Object.assign(old, { expiry: expiresAt ? expiry : ttlEnd });
      return [touch, ifHolds(extend, false)];
    }
    if (call === 'update') {
      const add = (value?: string): string => `${Number(value ?? 0) + number}`;
      const update = async () => (await store.update(key, add, { ...common, ...expiring })).value;
      return [update, setting(sum, expiry ?? old?.expiry ?? Infinity, `${sum}`)];
    }
    if (call === 'clear')
      return [() => store.clear(key, common), () => this.#drop(false, (name) => name.startsWith(key))];
    return this.#planForTwoKeys(step, common);
  }

  #planForTwoKeys(step: Step, common: { held?: Lock; id?: string }): [() => Promise<unknown>, () => unknown] {
    const [key, other] = step.keys;
    const [expected, holds] = this.#condition(step);
    const [expiring, expiry = Infinity] = this.#expiry(step);
    const old = this.#entries.get(other);
    const sum = Number(old?.value ?? 0) + step.number;
    if (step.call === 'transaction') {
      const move = () =>
        this.#store.transaction(async (tx) => {
          const [from] = await Promise.all([tx.get(other), tx.get(key)]);
          tx.put(key, `${Number(from?.value ?? 0) + step.number}`, expiring);
          tx.delete(other);
          return from?.value;
        }, common);
      const predictMove = (): unknown => {
        this.#set(key, sum, expiry);
        this.#drop(false, (name) => name === other);
        return old?.value;
      };
      return [move, predictMove];
    }
    const commit = async (): Promise<unknown> => {
      const atomic = expected === undefined ? this.#store.atomic() : this.#store.atomic().check(key, expected);
      const { ok, results } = await atomic.put(key, '1', expiring).increment(other, step.number).commit(common);
      return [ok, results];
    };
    const predictCommit = (): unknown => {
      if (!holds) return [false, []];
      this.#set(key, 1, expiry);
      this.#set(other, sum, old?.expiry ?? Infinity);
      return [true, [sum]];
    };
    return [commit, predictCommit];
  }

  async #compare({ keys: [after], number, isReverse: reverse }: Step): Promise<void> {
    const store = this.#store;
    const listed = await store.list('').toArray();
    for (const { key, revision } of listed) (this.#entries.get(key) ?? ({} as Modeled)).revision ??= revision;
    const all = [...this.#entries].map(([key, { value, revision }]) => ({ key, value, revision }));
    assert.equal(
      listed,
      all.sort((a, b) => (a.key < b.key ? -1 : 1)),
    );
    const [page, count, entry] = await Promise.all([
      store.list('', { after, limit: number, reverse, keysOnly: true }).toArray(),
      store.count({ from: after }),
      store.get(after),
    ]);
    const rest = reverse ? all.filter(({ key }) => key < after).reverse() : all.filter(({ key }) => key > after);
    assert.equal(
      page,
      rest.slice(0, number).map(({ key, revision }) => ({ key, revision })),
    );
    assert.equal(
      [count, entry?.value],
      [all.filter(({ key }) => key >= after).length, this.#entries.get(after)?.value],
    );
    const expected = this.#expectedEvents.splice(0).sort();
    const changes = this.#watch[Symbol.asyncIterator]();
    const events: string[] = [];
    while (events.length < expected.length) {
      const change: Change = (await changes.next()).value;
      events.push(`${change.type} ${change.key} ${change.type === 'put' ? change.value : change.isExpired}`);
    }
    assert.equal(events.sort(), expected);
  }
}
