/**
 * Makes the calls of the simulated clients. A call and its outcome are plain data, so the same call can go to an
 * embedded handle, to a remote client, or to a node in another process.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { Codec } from '../../../../src/api/codecs/codecs.ts';
import { kv } from '../../../../src/store/open.ts';
import { lock } from '../../../../src/store/recipes/lock.ts';
import { queue } from '../../../../src/store/recipes/queue.ts';
import type { Expected, Store } from '../../../../src/store/types.ts';
import { appendByTransaction, appendByUpdate } from '../../../support/append-history.ts';
import { callTenant, type TenantCall } from '../tenants/tenant-calls.ts';
import { type BankCommand, WALLET } from './bank.ts';
import type { LedgerCommand } from './ledger.ts';

export const CALL_MS = 1000;
/** The time to live of locks, leases and claims. */
export const HOLD_MS = 800;
const WORK_MS = 200;
const timeout = CALL_MS;
export const NOT_APPLIED = /^ERR_SYNOD_(TIMEOUT|NO_LEADER|CLOSED|UPGRADING|ABORTED|UNREACHABLE)$/;
const MAYBE_APPLIED = /^(ERR_SYNOD_(OUTCOME_UNKNOWN|REPLY_EVICTED|LOST)|killed)$/;

/** True if the faults of a story can cause an error with this code. */
export const isExplained = (code: string): boolean => NOT_APPLIED.test(code) || MAYBE_APPLIED.test(code);

export interface Call {
  name: keyof typeof CALLS;
  keys: string[];
  values?: string[];
  options?: {
    if?: Expected<string>;
    ttlMs?: number;
    expiresAt?: number;
    id?: string;
    consistency?: 'linearizable' | 'lease' | 'session' | 'stale';
    reverse?: boolean;
    timeout?: number;
  };
  /** The codec returns the same buffer for every value. That buffer, or the command, is overwritten after the call. */
  reusesBuffer?: boolean;
  /** A watch collects `count` changes after revision `after`. */
  after?: number;
  count?: number;
  command?: LedgerCommand | BankCommand;
  isRaw?: boolean;
  tenant?: TenantCall;
}

/** Either the result of a call, or its error. A batch that failed has the outcomes of its entries. */
export interface Outcome {
  result?: unknown;
  code?: string;
  message?: string;
  entries?: Outcome[];
}

/** A node, a cluster or a remote client. */
export type Handle = Parameters<typeof lock>[0];

interface MachineHandle {
  propose(key: string, command: unknown, options: object): Promise<unknown>;
  read(key: string, query: unknown, options: object): Promise<unknown>;
}

interface Context
  extends Required<Pick<Call, 'keys' | 'values'>>,
    Pick<Call, 'after' | 'count' | 'command' | 'isRaw' | 'reusesBuffer' | 'tenant'> {
  handle: Handle;
  store: Store;
  key: string;
  value: string;
  // biome-ignore lint/suspicious/noExplicitAny: reason: each call takes another part of the options
  options: any;
}

const shared = Buffer.alloc(1 << 12);
const REUSING_CODEC: Codec<string> = {
  encode: (value) => shared.subarray(0, shared.write(value)),
  decode: (bytes) => Buffer.from(bytes).toString(),
};

/** Runs `work` with a signal that is aborted after `ms`. */
async function within<T>(ms: number, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
  const controller = new AbortController();
  const timer = setTimeout(() => controller.abort(), ms);
  try {
    return await work(controller.signal);
  } finally {
    clearTimeout(timer);
  }
}

async function callMachine(
  method: keyof MachineHandle,
  value: unknown,
  { handle, key, options, isRaw, reusesBuffer }: Context,
) {
  const sent = isRaw === true ? Buffer.from(JSON.stringify(value)) : JSON.parse(JSON.stringify(value));
  const reply = (handle as unknown as MachineHandle)[method](key, sent, options);
  if (reusesBuffer === true && Buffer.isBuffer(sent)) sent.fill('!');
  else if (reusesBuffer === true && typeof sent === 'object') Object.assign(sent as object, { value: 'overwritten' });
  return isRaw === true ? JSON.parse(Buffer.from((await reply) as Uint8Array).toString()) : reply;
}

const CALLS = {
  get: ({ store, key, options }: Context) => store.get(key, options),
  getMany: ({ store, keys, options }: Context) => store.getMany(keys, options),
  list: ({ store, key, options }: Context) => store.list(key, options).toArray(),
  /** Resolves with whether the key expires. */
  ttl: async ({ store, key, options }: Context) => store.ttl(key, options).then((ms) => ms && ms < Infinity),
  count: ({ store, key, options }: Context) => store.count(key, options),
  put: ({ store, key, value, options }: Context) => store.put(key, value, options),
  delete: ({ store, key, options }: Context) => store.delete(key, options),
  increment: ({ store, key, value, options }: Context) => store.increment(key, Number(value), options),
  touch: ({ store, key, options }: Context) => store.touch(key, options),
  clear: ({ store, key, options }: Context) => store.clear(key, options),
  deleteMany: ({ store, keys, options }: Context) => store.deleteMany(keys, options),
  putMany: ({ store, keys, values, options }: Context) =>
    store.putMany(
      keys.map((key, at) => [key, values[at % values.length]]),
      options,
    ),
  update: ({ store, key, value, options }: Context) =>
    store.update(key, (old) => `${Number(old ?? 0) + Number(value)}`, options),

  /** If the first key meets the condition, writes both keys. Otherwise reads the first. */
  async atomic({ store, keys, values, options: { if: expected, ...options } }: Context) {
    const writes = store.atomic().check(keys[0], expected).put(keys[0], values[0]).put(keys[1], values[1]);
    return writes.else((other) => other.get(keys[0])).commit(options);
  },

  /** Moves the value of the first key to the second, and returns it. */
  transaction: ({ store, keys, value, options }: Context) =>
    store.transaction(async (tx) => {
      const moved = (await tx.get(keys[0]))?.value;
      tx.put(keys[0], value);
      if (moved !== undefined) tx.put(keys[1], moved);
      return moved;
    }, options),

  appendByUpdate: ({ store, key, value, options }: Context) => appendByUpdate(store, key, value, options),
  appendByTransaction: ({ store, key, value, options }: Context) => appendByTransaction(store, key, value, options),

  watch: ({ store, key, after, count = 0 }: Context) =>
    within(CALL_MS, async (signal) => {
      const changes: unknown[] = [];
      for await (const change of store.watch(key, { after, signal })) if (changes.push(change) >= count) break;
      return changes;
    }),

  /** Writes a key under the lock of the same name. */
  async lock({ handle, store, key, value }: Context) {
    const held = await lock(handle, key, { ttlMs: HOLD_MS, timeout });
    const revision = await store.put(key, value, { held, timeout }).catch((error: { code: string }) => {
      if (!isExplained(error.code)) throw error;
    });
    await held.release();
    return { token: held.token, revision };
  },

  /** Writes a key under a lease, reads it after `count` milliseconds, and releases the lease. */
  async lease({ store, key, value, count }: Context) {
    const lease = await store.lease({ ttlMs: HOLD_MS, timeout });
    try {
      await store.put(key, value, { lease, timeout });
      await delay(count);
      const entry = await store.get(key, { timeout });
      // A paused process learns of a loss only when its timers run.
      await delay(1);
      return { isPresent: entry !== undefined, isHeld: !lease.signal.aborted };
    } finally {
      await lease.release();
    }
  },

  addJob: ({ handle, key, value, options }: Context) => queue<string>(handle, key).add(value, options),

  /**
   * Processes jobs for a moment. Each job writes the key that consists of the queue's name and its value. Resolves with
   * the values of the jobs that have done so.
   */
  async work({ handle, store, key }: Context) {
    const done: string[] = [];
    await within(WORK_MS, (signal) =>
      queue<string>(handle, key, { attemptsMax: 1000 }).process(
        async ({ value }) => {
          await store.put(key + value, '1', { timeout });
          done.push(value);
        },
        { ttlMs: HOLD_MS, concurrency: 4, signal, timeout, onError: () => {} },
      ),
    );
    return done;
  },

  async countJobs({ handle, key }: Context) {
    const { waiting, taken } = await queue(handle, key, { timeout }).status();
    return waiting + taken;
  },

  /** Processes jobs for a moment, and resolves with the value and the id of each. */
  async takeJobs({ handle, key }: Context) {
    const taken: [string, string][] = [];
    await within(WORK_MS, (signal) =>
      queue<string>(handle, key).process(async ({ value, id }) => void taken.push([value, id]), {
        ...{ ttlMs: HOLD_MS, concurrency: 64, signal, timeout },
        onError: () => {},
      }),
    );
    return taken;
  },

  wallet: (context: Context) => callMachine('read', WALLET, context),
  propose: (context: Context) => callMachine('propose', context.command, context),
  read: (context: Context) => callMachine('read', context.key, context),
  tenant: ({ handle, tenant, options }: Context) => callTenant(handle, tenant as TenantCall, options),
};

function failure(error: unknown): Outcome {
  const { code = 'no code', results } = error as { code?: string; results?: PromiseSettledResult<unknown>[] };
  const entries = results?.map((one) => (one.status === 'fulfilled' ? { result: one.value } : failure(one.reason)));
  return { code, message: String(error), ...(entries && { entries }) };
}

/** Starts the calls in order, without waiting for any of them, and resolves once all have settled. */
export function perform(handle: Handle, calls: readonly Call[]): Promise<Outcome[]> {
  return Promise.all(
    calls.map(async ({ name, keys, values = [], options, ...rest }) => {
      try {
        // Some calls read a machine's values. The workloads' own keys do not begin with '{', so that a machine can be added.
        const store = kv(handle, { machineValues: true, ...(rest.reusesBuffer === true && { codec: REUSING_CODEC }) });
        const context = { handle, store, keys, values, key: keys[0], value: values[0], ...rest };
        const result = CALLS[name]({ ...context, options: { timeout, ...options } });
        if (rest.reusesBuffer === true) shared.fill('!', 0, 64);
        return { result: await result };
      } catch (error) {
        return failure(error);
      }
    }),
  );
}
