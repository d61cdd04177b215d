/**
 * Shared setup for the calls benchmark: loading the Synod builds under test, opening prefilled stores, starting other
 * engines for comparison, and running the measurement rounds.
 */
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import * as synod from '../../../src/index.ts';
import { compare, type Measure, type Others, type Rounds } from '../../harness/compare.ts';
import type { Settings } from '../../harness/flags.ts';
import type { Context } from '../../harness/harness.ts';
import { ROUNDS, windowMs } from '../../harness/rounds.ts';
import type { Figures } from '../../harness/row.ts';
import { warmUp as untilCompiled } from '../../harness/thread-time.ts';
import { buildRaft, type PeerLoad, type PeerRun, runRaft } from '../../peers/c-raft.ts';
import { missingRedis, runRedis } from '../../peers/redis.ts';

export type Build = typeof synod;

const FILL_CALLS = 4096;

/**
 * Returns a string of `bytes` characters. `String.repeat` is avoided because V8 would store its result as a rope, which
 * is slower to encode.
 */
export const textOf = (bytes: number): string => Buffer.alloc(bytes, 'v').toString();

/** Returns `count` keys. `at(n)` cycles through all of them in a scattered order, so that CPU caches do not help. */
export function keysOf(count: number, prefix = 'key-'): { all: string[]; at(n: number): string } {
  const all = Array.from({ length: count }, (_, n) => `${prefix}${n}`);
  return { all, at: (n) => all[(n * 7919) % count] };
}

/** Returns the Synod builds to measure: the current one, followed by the earlier one that `--base` names, if any. */
export async function buildsOf({ base }: Settings): Promise<Build[]> {
  if (base === '') return [synod];
  return [synod, await import(pathToFileURL(resolve(base, 'dist/src/index.js')).href)];
}

/** A build of Synod, and the URL of its `dist` folder. */
export interface Version {
  build: Build;
  dist: URL;
}

/** Returns the `dist` folders of the current build and of `--base`. */
export function distsOf({ base }: Settings): URL[] {
  return [new URL('../../../', import.meta.url), pathToFileURL(`${resolve(base, 'dist')}/`)];
}

/** Returns the builds of `buildsOf` with their folders. */
export async function versionsOf(settings: Settings): Promise<Version[]> {
  const folders = distsOf(settings);
  return (await buildsOf(settings)).map((build, index) => ({ build, dist: folders[index] }));
}

/** Opens a cluster and prefills every key through the kv store API. */
export async function openStore(
  { settings, scratch }: Context,
  stack: Closers,
  build: Build,
  options: synod.ClusterOptions = {},
): Promise<synod.Store> {
  const { replicas, shards, workers, durability } = settings;
  const directory = durability === 'memory' ? {} : { directory: scratch() };
  const cluster = await build.openCluster({
    ...directory,
    replicas,
    shards,
    workers,
    durability: durability as 'auto',
    ...settings.options,
    ...options,
  });
  stack.push(() => cluster.close());
  const store = build.kv(cluster);
  await fillStore(store, keysOf(settings.keys).all, textOf(settings.payload));
  return store;
}

export async function fillStore(store: synod.Store, keys: readonly string[], value: string): Promise<void> {
  for (let n = 0; n < keys.length; n += FILL_CALLS)
    await Promise.all(keys.slice(n, n + FILL_CALLS).map((key) => store.put(key, value)));
}

export type Closers = (() => unknown)[];

/** Runs a benchmark case, and then calls the cleanup functions that the case pushed onto `stack`, in reverse order. */
export async function closing<T>(run: (stack: Closers) => Promise<T>): Promise<T> {
  const stack: Closers = [];
  try {
    return await run(stack);
  } finally {
    for (const close of stack.reverse()) await close();
  }
}

/**
 * Returns measurements of the engines that Synod is compared with, C raft and Redis. A smoke run gets none, because
 * they take seconds to start and the peers suite already runs them.
 */
export function peersOf(
  { settings, scratch }: Context,
  load: Omit<PeerLoad, 'seconds'>,
  figure: keyof PeerRun,
): Others {
  if (settings.smoke) return {};
  const raft = buildRaft(scratch());
  const loadOf = (ms: number): PeerLoad => ({ ...load, seconds: ms / 1000 });
  return {
    cRaft:
      'missing' in raft ? raft.missing : async (ms) => (await runRaft(raft.program, scratch(), loadOf(ms)))[figure],
    redis: missingRedis() ?? (async (ms) => (await runRedis(scratch(), loadOf(ms)))[figure]),
  };
}

/**
 * Runs each load for the measured time, in which the leaders settle, and then for at most four times as long until V8
 * has optimized every thread.
 */
export async function warmUp({ smoke, seconds }: Settings, measures: readonly Measure[]): Promise<void> {
  for (const measure of smoke ? [] : measures) {
    await measure(1000 * seconds);
    await untilCompiled(measure, seconds / 2);
  }
}

/**
 * Warms up, and then measures `builds` and `others` in alternating rounds. The first entry of `builds` is the current
 * Synod build, and the optional second is an earlier build to compare with. The builds' windows are `stretch` times as
 * long as those of the others.
 */
export async function inRounds(
  settings: Settings,
  builds: readonly Measure[],
  others: Others,
  unit: Rounds['unit'] = 'PerSecond',
  stretch = 1,
): Promise<Figures> {
  await warmUp(settings, builds);
  const rounds = settings.smoke ? 1 : ROUNDS;
  const [own, base] = builds.map((build) => (ms: number) => build(stretch * ms));
  return compare(own, { base, ...others }, { rounds, ms: windowMs(settings), unit });
}
