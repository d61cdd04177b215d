/** One trial of `synod tune`: it opens a scratch cluster, warms it up, and measures the calls of this thread. */
import { rm } from 'node:fs/promises';
import { setTimeout as pause } from 'node:timers/promises';
import { SynodError } from '../../base/errors.ts';
import { Histogram } from '../../base/histogram.ts';
import { type Cluster, type ClusterOptions, kv, openCluster } from '../../index.ts';
import { FlagError } from '../args/flags.ts';
import { KEY_BYTES, keyName } from '../load/key-table.ts';
import { watchChanges } from '../load/store-changes.ts';
import {
  acceptedKeys,
  acceptedList,
  type CommandAt,
  commandError,
  isNumbered,
  KEYS_TRIED,
  type KeyAt,
  textAt,
} from '../load/user-commands.ts';
import type { BackupData } from './backup-data.ts';
import type { Layout } from './search.ts';
import { KEY_MEMORY_BYTES } from './sizing.ts';

export interface Load {
  /** The settings of the cluster, apart from its directory, shards and workers. */
  options: ClusterOptions;
  /** The size of a put's key and value together, in bytes. */
  payload: number;
  keys: number;
  /** The number of commands in flight, over all shards. */
  inFlight: number;
  /** The flag `--command` and its commands. Without them, the load puts values into the store. */
  commands?: { text: string; at: CommandAt } | undefined;
  /** The flag `--key`, and the number of keys after which they repeat, which may be infinite. */
  key?: { text: string; count: number } | undefined;
  /** The data with which each trial begins. */
  backup?: BackupData | undefined;
}

export interface TrialPlan {
  directory: string;
  /** Every trial has new threads, which run slowly until V8 has optimized their code. */
  warmMs: number;
  measureMs: number;
  /** If set, the result includes `bytesPerKey`. */
  measuresState?: boolean;
  /** Ends the trial early, which then rejects. */
  signal?: AbortSignal;
}

export interface Measured {
  perSecond: number;
  /** The latency of a call, which may be a batch. */
  p50Ms: number;
  p99Ms: number;
  /** The share of the calls that the user's machine rejected. They count, because they were replicated and applied. */
  rejectedShare: number;
  /** The least share of a store-backed machine's commands that wrote nothing. It is null for other loads. */
  unchangedShare: number | null;
  /** The size of the state per key without its indexes, or null if it was not measured or that took too long. */
  bytesPerKey: number | null;
  /** The part of the state that was on disk in the end, and how often the trial has read from it, over all replicas. */
  coldBytes: number;
  coldReads: number;
  device: string;
  durable: boolean;
}

/** With more commands in flight than this, an application is assumed to send batches. */
export const CALLERS_MAX = 4096;
const BATCH = 256;
/** Among many calls only one in this many is timed, because reading the clock would add much to their cost. */
const TIMED_EACH = 8;
const US_PER_MS = 1000;
const SNAPSHOT_MS_MAX = 5000;
const POLL_MS = 20;
/** The size of a key is measured on this many, unless they take too long to write. */
const SAMPLE = { keys: 4096, atOnce: 64, msMax: 5000 };

/** Returns the number of commands in each call. */
export function batchSize(inFlight: number): number {
  return inFlight > CALLERS_MAX ? BATCH : 1;
}

/** Throws FlagError if the machine fails on the first command, or cannot keep up with the commands in flight. */
export async function runTrial(layout: Layout, load: Load, plan: TrialPlan): Promise<Measured> {
  const { directory } = plan;
  const place = load.options.durability === 'memory' ? {} : { directory };
  let cluster: Cluster | undefined;
  try {
    await load.backup?.restoreInto(directory, layout.shards, load.options);
    cluster = (await openCluster({ ...load.options, ...place, ...layout })) as Cluster;
    const stored = await load.backup?.keysIn(cluster, String(load.options.machine ?? 'kv'), load.keys, plan.signal);
    const call = await callsOf(cluster, load, stored?.byKind ?? []);
    const sizeAfter = async (sent: number): Promise<number | null> =>
      plan.measuresState === true ? stateBytes(cluster as Cluster, await fillSample(call, sent, load)) : null;
    // Commands that create records make the state grow for as long as the trial runs.
    const sizeAtFirst = isGrowing(load) ? await sizeAfter(0) : undefined;
    const unchangedShare = await watchChanges(cluster);
    const { sent, ...figures } = await runCallers(call, load.inFlight, plan);
    const { workers, memory } = cluster.status();
    const [worker] = workers;
    return {
      ...figures,
      coldBytes: memory.coldBytes,
      coldReads: memory.coldReads,
      unchangedShare: await unchangedShare(sent),
      bytesPerKey: sizeAtFirst === undefined ? await sizeAfter(sent) : sizeAtFirst,
      device: worker?.device ?? 'unknown',
      durable: worker?.durable ?? false,
    };
  } finally {
    await cluster?.close();
    await rm(directory, { recursive: true, force: true });
  }
}

/** Makes the next call. The calls go through the keys in order, and then start again. */
type Call = () => Promise<unknown>;

const isGrowing = ({ commands, key }: Load): boolean =>
  commands !== undefined && (isNumbered(commands.text) || (key !== undefined && isNumbered(key.text)));

/** `stored` has the routing keys of a backup, by kind. */
async function callsOf(cluster: Cluster, load: Load, stored: readonly string[][]): Promise<Call> {
  const { payload, inFlight, commands } = load;
  const size = batchSize(inFlight);
  /** Prepares the entries of one pass over the keys, so that the measurement does not include their cost. */
  const repeating = <Value>(
    entries: [string, Value][],
    one: (key: string, value: Value) => Promise<unknown>,
    many: (entries: [string, Value][]) => Promise<unknown>,
  ): Call => {
    let calls = 0;
    if (size === 1)
      return () => {
        const entry = entries[calls++ % entries.length];
        return one(entry[0], entry[1]);
      };
    const batches = Array.from({ length: Math.ceil(entries.length / size) }, (_, batch) =>
      Array.from({ length: size }, (_, n) => entries[(batch * size + n) % entries.length]),
    );
    return () => many(batches[calls++ % batches.length]);
  };
  if (commands === undefined) {
    const [store, value] = [kv(cluster), 'x'.repeat(payload - KEY_BYTES)];
    return repeating(
      Array.from({ length: load.keys }, (_, n) => [keyName(n), value]),
      (key, text) => store.put(key, text),
      (entries) => store.putMany(entries),
    );
  }
  const commandAt = commands.at as (n: number) => Uint8Array;
  const keys = await keysFor(cluster, load, commands, stored);
  if (!isGrowing(load))
    return repeating(
      keys.map((key, n) => [key, commandAt(n)]),
      (key, command) => cluster.propose(key, command),
      (entries) => cluster.proposeMany(entries),
    );
  let number = KEYS_TRIED;
  const next = (): [string, Uint8Array] => {
    const n = number++;
    return [load.key === undefined ? keys[n % keys.length] : textAt(load.key.text, n % load.key.count), commandAt(n)];
  };
  return size === 1 ? () => cluster.propose(...next()) : () => cluster.proposeMany(Array.from({ length: size }, next));
}

/** Returns routing keys that accept the command, or the first ones of `--key`. Throws FlagError if it finds none. */
async function keysFor(
  cluster: Cluster,
  { keys, key, options, backup }: Load,
  { text, at }: NonNullable<Load['commands']>,
  stored: readonly string[][],
): Promise<string[]> {
  const propose = (tried: string, n: number): Promise<unknown> => cluster.propose(tried, at(n) as Uint8Array);
  const lists =
    key === undefined
      ? stored
      : [Array.from({ length: Math.min(key.count, KEYS_TRIED) }, (_, n) => textAt(key.text, n))];
  try {
    if (lists.length > 0) return await acceptedList(lists, propose);
    const keyAt = await acceptedKeys(String(options.machine), (tried: KeyAt) => propose(tried(keyName(0), 0), 0));
    return Array.from({ length: keys }, (_, n) => keyAt(keyName(n), n));
  } catch (error) {
    const withBackup = lists.length === 0 ? ' (name its routing keys with --key)' : '';
    throw commandError(text, error, backup === undefined ? ' (if it needs data, pass --from)' : withBackup);
  }
}

type Figures = Pick<Measured, 'perSecond' | 'p50Ms' | 'p99Ms' | 'rejectedShare'> & { sent: number };

/** Runs callers that each await one call at a time, without a pause between the warm-up and the measurement. */
async function runCallers(call: Call, inFlight: number, { warmMs, measureMs, signal }: TrialPlan): Promise<Figures> {
  const size = batchSize(inFlight);
  const callers = Math.round(inFlight / size);
  const timedEach = callers > BATCH ? TIMED_EACH : 1;
  const latency = new Histogram();
  const warmAt = performance.now() + warmMs;
  let [started, completed, rejected] = [0, 0, 0];
  let from: { ms: number; completed: number } | undefined;
  let perSecond: number | undefined;
  let failure: unknown;
  // The callers watch the clock, because a load that never leaves the microtask queue would starve a timer. The window
  // lasts until every caller could have been answered twice, because a slow machine answers in bursts.
  const observe = (start: number): void => {
    const now = performance.now();
    if (now < warmAt || perSecond !== undefined) return;
    from ??= { ms: now, completed };
    latency.record(US_PER_MS * (now - start));
    const calls = completed - from.completed;
    if (now - from.ms >= measureMs && calls >= 2 * callers) perSecond = (1000 * size * calls) / (now - from.ms);
  };
  const loop = async (): Promise<void> => {
    while (perSecond === undefined && failure === undefined && signal?.aborted !== true) {
      const start = started++ % timedEach === 0 ? performance.now() : undefined;
      try {
        await call();
      } catch (error) {
        if (error instanceof SynodError && /^ERR_SYNOD_(REJECTED|MACHINE_BUG)$/.test(error.code)) rejected += 1;
        else failure ??= error;
      }
      completed += 1;
      if (start !== undefined) observe(start);
    }
  };
  await Promise.all(Array.from({ length: callers }, loop));
  signal?.throwIfAborted();
  if (perSecond === undefined) throw explained(failure, inFlight);
  const [p50Ms, p99Ms] = [latency.quantile(0.5) / US_PER_MS, latency.quantile(0.99) / US_PER_MS];
  return { perSecond, p50Ms, p99Ms, rejectedShare: rejected / completed, sent: size * completed };
}

const OVERLOAD_CODES: readonly string[] = ['ERR_SYNOD_TIMEOUT', 'ERR_SYNOD_OUTCOME_UNKNOWN', 'ERR_SYNOD_FULL'];

function explained(error: unknown, inFlight: number): unknown {
  if (!(error instanceof SynodError) || !OVERLOAD_CODES.includes(error.code)) return error;
  const problem = `the cluster could not keep up with ${inFlight} commands in flight (${error.code})`;
  return new FlagError('--in-flight', `${problem}; pass fewer, or use an idle host`);
}

/**
 * Writes further keys if the `sent` commands were few, because a shard's fixed memory would then count as theirs. Returns
 * the number of keys.
 */
async function fillSample(call: Call, sent: number, { keys, inFlight }: Load): Promise<number> {
  const size = batchSize(inFlight);
  const calls = Math.ceil(SAMPLE.atOnce / size);
  const end = performance.now() + SAMPLE.msMax;
  let written = sent;
  for (; written < Math.min(keys, SAMPLE.keys) && performance.now() < end; written += calls * size)
    await Promise.allSettled(Array.from({ length: calls }, call));
  return Math.min(written, keys);
}

/** A store reports its size. Its snapshots would overstate it, because they also hold the history of changes. */
async function stateBytes(cluster: Cluster, keys: number): Promise<number | null> {
  const stores = cluster.status().shards.flatMap(({ replicas }) => replicas.slice(0, 1));
  const { memory, shards } = cluster.status();
  const coldBytes = memory.coldBytes / shards[0].replicas.length;
  if (stores.some((store) => store.keys > 0))
    return Math.max(0, stores.reduce((sum, store) => sum + store.stateBytes, coldBytes) / keys - KEY_MEMORY_BYTES);
  const sizes = (): number[] => cluster.status().shards.map(({ replicas }) => replicas[0]?.snapshot.bytes ?? 0);
  for (const { shard } of cluster.status().shards) cluster.snapshot(shard);
  const end = performance.now() + SNAPSHOT_MS_MAX;
  while (sizes().includes(0)) {
    if (performance.now() > end) return null;
    await pause(POLL_MS);
  }
  return sizes().reduce((sum, bytes) => sum + bytes, 0) / keys;
}
