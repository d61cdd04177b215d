/**
 * Measures what a returning member costs a cluster of four shards under the full load of 16 callers.
 *
 *   catch-up*         one member is away for `--seconds` ─▶ the lowest rate of any second until it is ready again
 *   rolling-restart   each node in turn is stopped, started and awaited ─▶ failed calls, and the longest call
 */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { VOTING_LAG_SLOTS_MAX } from '../../../src/base/limits.ts';
import { openClient } from '../../../src/client/index.ts';
import { kv, openCluster, type Store } from '../../../src/index.ts';
import { packageRoot } from '../../../src/platform/module-url.ts';
import type { BenchCase, Context } from '../../harness/harness.ts';
import type { Figures } from '../../harness/row.ts';
import { CommandNodes } from '../../loads/command-nodes.ts';
import { keysOf, textOf } from '../calls/setup.ts';

const SHARDS = 4;
const CALLERS = 16;
/** The time in which the leaders gather and V8 optimizes. */
const WARM_UP_MS = 5000;
const SECOND_MS = 1000;
const ABSENT = 2;

export function returnCases(): BenchCase[] {
  const cases: Record<string, BenchCase['run']> = {
    'catch-up-nodes': (context) => catchUpAtNodes(context, {}),
    'catch-up-slow-reads': async (context) => {
      const library = join(context.scratch(), 'slow-reads.so');
      const source = join(packageRoot(), 'bench', 'suites', 'nodes', 'slow-reads.c');
      const isBuilt =
        process.platform === 'linux' && spawnSync('cc', ['-shared', '-fPIC', source, '-o', library]).status === 0;
      return isBuilt ? catchUpAtNodes(context, { LD_PRELOAD: library }) : { skipped: 'it needs Linux and cc' };
    },
    'catch-up-one-process': catchUpInProcess,
    'rolling-restart': rollingRestart,
  };
  return Object.entries(cases).map(([name, run]) => ({ suite: 'nodes', name, run }));
}

/** Callers that put without a pause, until they are disposed of. */
class Load implements AsyncDisposable {
  done = 0;
  failed = 0;
  longestMs = 0;
  #isOver = false;
  readonly #callers: Promise<void>[];

  constructor(store: Store, { settings }: Context) {
    const [keys, value] = [keysOf(settings.keys), textOf(settings.payload)];
    let started = 0;
    this.#callers = Array.from({ length: CALLERS }, async () => {
      while (!this.#isOver) {
        const start = performance.now();
        await store.put(keys.at(started++), value).then(
          () => this.done++,
          () => this.failed++,
        );
        this.longestMs = Math.max(this.longestMs, performance.now() - start);
      }
    });
  }

  /** Returns the puts per second of the next `ms`. */
  async rate(ms: number): Promise<number> {
    const [done, start] = [this.done, performance.now()];
    await pause(ms);
    return (SECOND_MS * (this.done - done)) / (performance.now() - start);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#callers);
  }
}

interface Absence {
  leave(): Promise<void> | void;
  /** Resolves when the member is ready again. */
  comeBack(): Promise<void>;
  /** Returns each shard's ballot and commit watermark at a member that stays. */
  shards(): Promise<{ ballot: number; commitWatermark: number }[]>;
}

async function measureReturn(load: Load, { settings }: Context, absence: Absence): Promise<Figures> {
  const warmUpMs = settings.smoke ? 0 : WARM_UP_MS;
  await pause(warmUpMs);
  const usualPerSecond = await load.rate(warmUpMs / 2 + 100);
  await absence.leave();
  const left = await absence.shards();
  const awayMs = SECOND_MS * settings.seconds;
  await pause(awayMs);
  const before = await absence.shards();
  const start = performance.now();
  let readyMs: number | undefined;
  const back = absence.comeBack().finally(() => {
    readyMs = performance.now() - start;
  });
  back.catch(() => {});
  let lowestPerSecond = Number.POSITIVE_INFINITY;
  do lowestPerSecond = Math.min(lowestPerSecond, await load.rate(SECOND_MS));
  while (readyMs === undefined);
  await back;
  const after = await absence.shards();
  return {
    ...{ shards: SHARDS, inFlight: CALLERS, awayMs, readyMs, usualPerSecond, lowestPerSecond },
    lowestShare: lowestPerSecond / usualPerSecond,
    missedSlots: before.reduce(
      (sum, { commitWatermark }, shard) => sum + commitWatermark - left[shard].commitWatermark,
      0,
    ),
    leaderChanges: after.filter(({ ballot }, shard) => ballot !== before[shard].ballot).length,
    failed: load.failed,
  };
}

async function catchUpAtNodes(context: Context, environment: NodeJS.ProcessEnv): Promise<Figures> {
  await using nodes = await CommandNodes.start(context.scratch(), SHARDS, environment);
  await using client = openClient({ url: nodes.urls });
  await using load = new Load(kv(client), context);
  return await measureReturn(load, context, {
    leave: () => nodes.stop(ABSENT),
    comeBack: () => nodes.start(ABSENT),
    shards: async () => (await nodes.status(0)).shards,
  });
}

async function catchUpInProcess(context: Context): Promise<Figures> {
  await using cluster = await openCluster({ directory: context.scratch(), shards: SHARDS });
  await using load = new Load(kv(cluster), context);
  const link = (isUp: boolean): void => {
    for (const other of [0, 1]) cluster.setLink(ABSENT, other, isUp);
  };
  const isBehind = (): boolean =>
    cluster
      .status()
      .shards.some(
        ({ replicas }) => replicas[0].commitWatermark - replicas[ABSENT].appliedWatermark > VOTING_LAG_SLOTS_MAX,
      );
  return await measureReturn(load, context, {
    leave: () => link(false),
    comeBack: async () => {
      for (link(true); isBehind();) await pause(20);
    },
    shards: async () => cluster.status().shards.map(({ replicas }) => replicas[0]),
  });
}

async function rollingRestart(context: Context): Promise<Figures> {
  await using nodes = await CommandNodes.start(context.scratch(), SHARDS);
  await using client = openClient({ url: nodes.urls });
  await using load = new Load(kv(client), context);
  await pause(context.settings.smoke ? 0 : WARM_UP_MS);
  load.longestMs = 0;
  const start = performance.now();
  for (const index of nodes.urls.keys()) {
    await nodes.stop(index);
    await nodes.start(index);
  }
  const restartMs = performance.now() - start;
  await pause(SECOND_MS);
  return {
    shards: SHARDS,
    inFlight: CALLERS,
    acknowledged: load.done,
    failed: load.failed,
    longestCallMs: load.longestMs,
    restartMs,
  };
}
