/** A real in-memory cluster for application tests. It is quick to open and close, and its log time can be advanced. */

import { SynodError } from '../base/errors.ts';
import type { ClusterOptions } from '../config/index.ts';
import type { Cluster } from '../handles/cluster.ts';
import type { Opened } from '../handles/typed-handle.ts';
import { ON_TEST_THREAD } from '../machine/environment/mistakes.ts';
import { machineValueOf, type WithMachine } from '../open/machine-option.ts';
import { openClusterWith } from '../open/open-cluster.ts';
import { realWallClock } from '../platform/realm.ts';
import { type ByteHost, KvCalls, keysOfShards } from '../store/kv-calls.ts';
import { encodeAtomic, item } from '../wire/kv/encode.ts';
import { encodeSummary, readSummary } from '../wire/kv/message-commands.ts';
import { DUE_RANGE } from '../wire/kv/reserved-keys.ts';
import { KV_OK } from '../wire/kv/single-key.ts';

/** The methods that `openTestCluster` adds to a cluster, to control its time and to wait for its messages. */
export interface TimeMachine {
  /**
   * Advances log time by `ms` milliseconds without sleeping, so that TTLs and leases expire and timers fire. The holder
   * of a lock or lease notices this as it would after a long pause. A key with `expiresAt` expires if its date is at
   * most `ms` away. `Date.now()` inside the machine moves ahead by `ms` too.
   */
  advance(ms: number): Promise<void>;
  /** Returns what `Date.now()` gives inside the machine: the real time plus all advances. */
  now(): number;
  /**
   * Resolves when all messages of a store-backed machine have been applied or returned, including those that they have
   * caused, and all its jobs are in their queues.
   *
   * @throws {SynodError} `ERR_SYNOD_TIMEOUT`: messages are still pending after `timeoutMs`, as in an endless loop.
   */
  delivered(): Promise<void>;
}

/**
 * Opens an in-memory cluster whose log time a test can advance. It reports a query that changes a plain state.
 * A result of `defineMachine` runs on the calling thread, so it may be defined anywhere, and mocks, breakpoints and
 * coverage reach it. Only a machine that is passed as a path runs on worker threads.
 *
 * @param options Those of `openCluster`. The default is one replica and one shard, and `durability` is always 'memory'.
 * @example
 * await using cluster = await openTestCluster();
 * await kv(cluster).put('session', 'ann', { ttlMs: 60_000 });
 * await cluster.advance(60_000); // the key has expired
 */
export async function openTestCluster<M = unknown>(
  options: WithMachine<ClusterOptions, M> = {},
): Promise<Opened<Cluster, M> & TimeMachine> {
  // A caller that spins would only delay a machine on its own thread.
  const isOnThisThread = (options.machine ?? 'kv') === 'kv' || machineValueOf(options) !== undefined;
  const defaults = { replicas: 1, shards: 1, ...(isOnThisThread && { spinUs: 0 }) };
  const cluster = await openClusterWith<M>({ ...defaults, ...options, durability: 'memory', coldBytesMax: 0 }, true);
  const { inBytes = cluster } = cluster as { inBytes?: Cluster };
  const { coordinator } = inBytes as Cluster;
  const machine = coordinator.parts.machine?.machine;
  const definition = machine?.definition as { onTimer?: unknown; state?: unknown } | undefined;
  coordinator.calls.router.quotesMachine = true;
  if (machine?.given !== undefined) {
    coordinator.calls.router.divergenceRemedy = ON_TEST_THREAD;
    coordinator.reporter.divergenceNote = ` ${ON_TEST_THREAD}`;
  }
  const realNow = realWallClock();
  let advancedMs = 0;
  const advance = async (ms: number): Promise<void> => {
    if (!Number.isSafeInteger(ms) || ms < 0)
      throw new SynodError(
        'ERR_SYNOD_CONFIG',
        `advance needs a whole, non-negative number of milliseconds, not ${ms}.`,
      );
    // A date timer needs the calendar of the keys to stay ahead. Without timers, that calendar returns to the real time.
    // A test may have derived its keys' dates from a faked date that is ahead.
    const keysNow = (): number =>
      Math.max(realNow(), Date.now()) + (definition?.onTimer === undefined ? 0 : advancedMs);
    await onEachShard(inBytes as Cluster, (calls, key) => setCalendar(calls, key, keysNow()));
    const { shards } = await (inBytes as Cluster).routing;
    await Promise.all(Array.from({ length: shards }, (_, shard) => (inBytes as Cluster).advanceLogTime(shard, ms)));
    advancedMs += ms;
    await onEachShard(inBytes as Cluster, async (calls, key) => {
      await applyDue(calls, key, definition?.onTimer !== undefined, (inBytes as Cluster).timeoutMs);
      await setCalendar(calls, key, keysNow());
    });
  };
  const now = (): number => realNow() + advancedMs;
  const delivered = async (): Promise<void> => {
    if (definition?.state === 'store') await awaitDelivery(inBytes as Cluster);
  };
  return Object.assign(cluster as object, { advance, now, delivered }) as Opened<Cluster, M> & TimeMachine;
}

/** The shards are read at different moments, so they must be empty twice, without having sent anything in between. */
async function awaitDelivery(cluster: Cluster): Promise<void> {
  const keys = keysOfShards(await cluster.routing);
  const deadline = performance.now() + (cluster.timeoutMs || Number.POSITIVE_INFINITY);
  for (let sentBefore = -1; ;) {
    const shards = await Promise.all(keys.map(async (key) => readSummary(await cluster.read(key, encodeSummary()))));
    const sum = (figure: 'sent' | 'pending'): number => shards.reduce((total, shard) => total + shard[figure], 0);
    if (sum('pending') === 0 && sum('sent') === sentBefore) return;
    sentBefore = sum('sent');
    if (performance.now() < deadline) continue;
    const text = `After ${cluster.timeoutMs} ms, ${sum('pending')} of ${sentBefore} messages are still pending.`;
    throw new SynodError('ERR_SYNOD_TIMEOUT', `${text} Check that the machine does not send in an endless loop.`);
  }
}

async function onEachShard(cluster: Cluster, run: (calls: KvCalls, key: string) => Promise<unknown>): Promise<void> {
  const calls = KvCalls.of(cluster as ByteHost);
  await Promise.all(keysOfShards(await cluster.routing).map((key) => run(calls, key)));
}

const setCalendar = (calls: KvCalls, key: string, unixMs: number): Promise<unknown> =>
  calls.propose(key, encodeAtomic([], [item.clock(unixMs)]));

/**
 * Sends transactions that change nothing. Each carries the advanced time to every replica, where keys expire and a
 * limited number of timers fire before it is applied.
 */
async function applyDue(calls: KvCalls, key: string, hasTimers: boolean, timeoutMs: number): Promise<void> {
  const operations = hasTimers ? [item.first(DUE_RANGE.from, DUE_RANGE.to)] : [];
  for (let waiting = { revision: 0, sinceMs: 0 }; ;) {
    const [first] = (await calls.atomic(key, { operations })).results;
    if (first?.status !== KV_OK) return;
    if (first.revision !== waiting.revision) waiting = { revision: first.revision, sinceMs: performance.now() };
    if (timeoutMs === 0 || performance.now() < waiting.sinceMs + timeoutMs) continue;
    const text = `A timer has waited for ${timeoutMs} ms, because the backlog of its shard is full.`;
    throw new SynodError('ERR_SYNOD_TIMEOUT', `${text} Check for failed messages, and for an endless loop of sends.`);
  }
}
