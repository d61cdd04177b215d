/**
 * Programs with concurrent callers that use only the public API, so that they run on any release since 0.5. The seed
 * decides which calls they make, but not how those interleave. Their pauses are part of the workload.
 */
import { setTimeout as pause, setImmediate as turn } from 'node:timers/promises';
import type { Prng } from '../../../src/base/prng.ts';
import type { Client } from '../../../src/client/index.ts';
import type { Node, openNode, Store } from '../../../src/index.ts';
import { AppendHistory, type Result } from '../../support/append-history.ts';
import { FaultProxy } from '../../support/fault-proxy.ts';
import { until } from '../../support/until.ts';
import type { Observation } from './observation.ts';
import type { ReleaseApi } from './release-api.ts';

export const TIMEOUT_MS = 120_000;
export const PAYLOAD_BYTES_MAX = 1 << 17;

export interface Stage {
  api: ReleaseApi & { openNode: typeof openNode };
  url: string;
  /** An embedded handle and a remote one, or three nodes, and a store on each. */
  hosts: (Node | Client)[];
  stores: Store[];
  prng: Prng;
  seen: Observation;
}

export const many = <Value>(length: number, call: (at: number) => Promise<Value>): Promise<Value[]> =>
  Promise.all(Array.from({ length }, (_, at) => call(at)));
export const refusal = (): Error => Object.assign(new Error('refused'), { code: 'REFUSED' });
export const plusOne = (text = '0'): string => `${Number(text) + 1}`;
export const stored = async (store: Store, key: string): Promise<string> => (await store.get(key))?.value ?? '';

const counted =
  (seen: Observation) =>
  (old?: string): string => {
    seen.runs += 1;
    return plusOne(old);
  };

/** Repeats `background` until `work` has ended. */
export async function during(background: () => Promise<unknown>, work: () => Promise<unknown>): Promise<void> {
  let isOver = false;
  const repeat = async (): Promise<void> => {
    while (!isOver) await background();
  };
  await Promise.all([
    repeat(),
    work().finally(() => {
      isOver = true;
    }),
  ]);
}

export function transact(
  store: Store,
  key: string,
  change: (old?: string) => string | Promise<string>,
): Promise<Result> {
  return store.transaction(async (tx) => {
    const value = await change((await tx.get(key))?.value);
    tx.put(key, value);
    return { value };
  });
}

/** Appends an item by an update or a transaction, whose function may be slow or throw. Resolves with the outcome. */
export async function append(
  { prng, seen }: Stage,
  store: Store,
  key: string,
  history: AppendHistory,
  kind = prng.pick(['update', 'update', 'transaction', 'transaction', 'slow']),
  throws = prng.chance(0.15),
): Promise<string> {
  const item = history.size.toString(36);
  const change = (old = ''): string => {
    seen.runs += 1;
    if (throws) throw refusal();
    return `${old}${item},`;
  };
  const slowChange = (old?: string): Promise<string> => pause(30, old).then(change);
  history.begin(item);
  const outcome = await seen.call(async () => {
    const result =
      kind === 'update' ? store.update(key, change) : transact(store, key, kind === 'slow' ? slowChange : change);
    history.acknowledge(item, await result);
  });
  if (outcome !== 'done' && outcome !== 'ERR_SYNOD_OUTCOME_UNKNOWN') history.refuse(item);
  return outcome;
}

export async function checkAppends({ stores, seen }: Stage, key: string, history: AppendHistory): Promise<void> {
  const violation = history.violation(await stored(stores[0], key));
  if (violation !== undefined) seen.require(false, violation);
}

export const PROGRAMS: Readonly<Record<string, (stage: Stage) => Promise<void>>> = {
  async 'short lists during transfers'({ stores, prng, seen }) {
    const account = (at: number): string => `account/{acme}/${at}`;
    await many(10, (at) => stores[0].put(account(at), '100'));
    const transfer = () =>
      stores[0]
        .atomic()
        .increment(account(prng.range(0, 2)), -1)
        .increment(account(9), 1)
        .commit();
    const sum = async (store: Store, isIterated: boolean): Promise<void> => {
      const list = store.list('account/', { limit: 10 });
      let total = 0;
      for await (const { value } of isIterated ? list : await list.toArray()) total += Number(value);
      seen.require(total === 1000, 'a list had a total that never existed');
    };
    await during(transfer, () =>
      many(4, async (at) => {
        for (let i = 0; i < 40; i++, await turn()) await seen.call(() => sum(stores[at % 2], at < 2));
      }),
    );
  },

  async 'appends that are slow or throw'(stage) {
    const history = new AppendHistory();
    const outcomes = await many(60, (at) => append(stage, stage.stores[at % 2], 'log', history));
    for (const code of outcomes)
      stage.seen.require(code === 'done' || code === 'REFUSED', `an append failed with ${code}`);
    await checkAppends(stage, 'log', history);
  },

  async 'updates beside increments'({ stores: [store], seen }) {
    const increments: Promise<unknown>[] = [];
    const change = (old = '0'): string => {
      // Each increment follows as soon as a function has seen the previous one.
      if (increments.length < 40 && Number(old) >= 1000 * increments.length)
        increments.push(store.increment('total', 1000));
      return counted(seen)(old);
    };
    await many(100, () => seen.call(() => store.update('total', change)));
    await Promise.all(increments);
    seen.require(
      Number(await stored(store, 'total')) === 1000 * increments.length + 100,
      'an update or increment was lost',
    );
  },

  async 'updates with an expiry that has passed'({ stores, seen }) {
    const expiresAt = Date.now() - 60_000;
    const outcomes = await many(100, () => seen.call(() => stores[0].update('window', counted(seen), { expiresAt })));
    seen.require(
      outcomes.every((code) => code === 'done'),
      'an update failed',
    );
    seen.require(seen.runsPerCall <= 15, 'the runs grew with the square of the calls');
  },

  async 'a transaction beside a slow one, and one inside it'({ stores, seen }) {
    for (const [at, store] of stores.entries()) {
      const key = `slow/${at}`;
      const add = () => seen.call(() => transact(store, key, counted(seen)));
      let runs = 0;
      await transact(store, key, async (old) => {
        if (++runs === 1) await store.increment(key);
        if (runs === 2) await (at === 0 ? add() : Promise.all([add(), pause(600)]));
        return plusOne(old);
      });
      seen.require((await stored(store, key)) === '3', 'a transaction was lost');
    }
  },

  async 'the largest transactions'({ stores: [store], seen }) {
    const write = (length: number) => transact(store, 'page', () => 'x'.repeat(length));
    let length = PAYLOAD_BYTES_MAX;
    while (length > PAYLOAD_BYTES_MAX - 1024 && !(await write(length).catch(() => false))) length -= 4;
    const outcomes = await many(3, () => seen.call(() => write(length)));
    seen.require(
      outcomes.every((code) => code === 'done'),
      'a commit that fits alone failed after a conflict',
    );
  },

  async 'an update after another client has closed'({ api, url, stores: [store], seen }) {
    const client = api.openClient({ url, timeoutMs: TIMEOUT_MS });
    const increments: Promise<unknown>[] = [];
    await api.kv(client).update('left', (old) => {
      if (increments.length < 2) increments.push(api.kv(client).increment('left'));
      return plusOne(old);
    });
    await client.close();
    await Promise.all(increments);
    await seen.call(() => store.update('left', counted(seen)));
    seen.require((await stored(store, 'left')) === '4', 'an update was lost');
  },

  async 'updates during an outage'(stage) {
    const { api, url, seen } = stage;
    const proxy = await FaultProxy.open(Number(new URL(url).port));
    try {
      await using client = api.openClient({ url: `http://127.0.0.1:${proxy.port}`, timeoutMs: 1000 });
      const [store, history] = [api.kv(client), new AppendHistory()];
      await store.put('outage', '', { timeout: TIMEOUT_MS });
      const cut = (old = ''): string => {
        proxy.block();
        return old;
      };
      const stop = new AbortController();
      const first = seen.call(() => store.update('outage', cut, { timeout: TIMEOUT_MS, signal: stop.signal }));
      await until(() => proxy.forward.isBlocked);
      // A chain counts silence in runs of a timer, of which one long pause may allow only one on a busy host.
      for (let i = 0; i < 4; i++) await pause(50);
      await many(20, () => append(stage, store, 'outage', history, 'update', false));
      stop.abort();
      await first;
      proxy.heal();
      const outcome = await append(stage, api.kv(client, { timeout: TIMEOUT_MS }), 'outage', history, 'update', false);
      seen.require(outcome === 'done', `an update after the outage failed with ${outcome}`);
      await checkAppends(stage, 'outage', history);
    } finally {
      await proxy.close();
    }
  },

  async locks({ api, hosts, stores, prng, seen }) {
    let [holders, token] = [0, 0];
    const hold = async (at: number): Promise<void> => {
      await using held = await api.lock(hosts[at], 'guarded', { ttlMs: TIMEOUT_MS });
      seen.require(++holders === 1 && held.token > token, 'two callers held a lock, or its token did not rise');
      ({ token } = held);
      await stores[at].put('guarded', plusOne(await stored(stores[at], 'guarded')), { held });
      holders -= 1;
    };
    await many(12, () => seen.call(() => hold(prng.pick([0, 1]))));
    seen.require((await stored(stores[0], 'guarded')) === '12', 'a write under a lock was lost');
  },

  async queues({ api, hosts, prng, seen }) {
    const queues = hosts.map((host) => api.queue<number>(host, 'mail'));
    const stop = new AbortController();
    const done: number[] = [];
    const workers = queues.map((jobs) =>
      jobs.process(
        async (job) => {
          const outcome = await seen.call(async () => new Proxy(job, {}).signal.aborted);
          seen.require(outcome === 'done', 'a wrapped job has no signal');
          done.push(job.value);
        },
        { concurrency: 4, signal: stop.signal },
      ),
    );
    await many(30, (at) => seen.call(() => prng.pick(queues).add(at)));
    await until(() => new Set(done).size === 30).finally(() => stop.abort());
    await Promise.all(workers);
    seen.require(done.length === 30, 'a job ran twice');
  },

  async 'a machine with repeated and refused commands'({ hosts, prng, seen }) {
    const tickets = new Set<unknown>();
    const refusals = Array.from({ length: 30 }, () => prng.chance(0.2));
    const buy = async (host: Node | Client, at: number): Promise<void> => {
      tickets.add(await host.propose('show', { isRefused: refusals[at] } as never, { id: `order-${at}` }));
    };
    await many(60, (at) => seen.call(() => buy(hosts[at % 2], at >> 1)));
    const sold = refusals.filter((isRefused) => !isRefused).length;
    const total: unknown = await hosts[0].read('show', null as never);
    seen.require(tickets.size === sold && total === sold, 'a command was not applied exactly once');
  },
};
