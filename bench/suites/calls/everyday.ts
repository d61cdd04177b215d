/**
 * Benchmarks what an application meets first: an in-process cluster with the default four shards and few callers, and
 * its start.
 */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import * as synod from '../../../src/index.ts';
import { type Measure, middle } from '../../harness/compare.ts';
import type { Context } from '../../harness/harness.ts';
import type { Figures } from '../../harness/row.ts';
import { closedLoop } from './load.ts';
import { type Closers, inRounds, keysOf, textOf, warmUp } from './setup.ts';

const ROUNDS = 5;
/** The time in which the leaders gather. */
const GATHERING_MS = 3000;
const SECTOR_BYTES = 512;

/** Compares the puts of four shards with those of one, in alternating rounds. */
export function fourShards(callers: number) {
  return async ({ settings, scratch }: Context, stack: Closers): Promise<Figures> => {
    const [keys, value] = [keysOf(settings.keys), textOf(settings.payload)];
    const measures: Measure[] = [];
    for (const shards of [1, 4]) {
      const cluster = await synod.openCluster({ directory: scratch(), shards });
      stack.push(() => cluster.close());
      const store = synod.kv(cluster);
      measures.push((ms) => closedLoop((n) => store.put(keys.at(n), value), callers, ms));
    }
    const [oneShard, own] = measures;
    await warmUp(settings, [oneShard]);
    if (!settings.smoke) await own(GATHERING_MS);
    return { shards: 4, inFlight: callers, ...(await inRounds(settings, [own], { oneShard })) };
  };
}

/** Times a first and a second start until their first put, and measures the directory that holds that one key. */
export async function starts({ settings, scratch }: Context): Promise<Figures> {
  const rounds: number[][] = [];
  let directoryMb = 0;
  for (let round = 0; round < (settings.smoke ? 1 : ROUNDS); round++) {
    const directory = scratch();
    const start = async (): Promise<number> => {
      const began = performance.now();
      await using cluster = await synod.openCluster({ directory });
      await synod.kv(cluster).put('key', 'value');
      directoryMb = Math.max(directoryMb, bytesIn(directory) / 1e6);
      return performance.now() - began;
    };
    rounds.push([await start(), await start()]);
  }
  return {
    firstStartMs: middle(rounds.map(([first]) => first)),
    secondStartMs: middle(rounds.map(([, second]) => second)),
    secondTimes: middle(rounds.map(([first, second]) => second / first)),
    directoryMb,
  };
}

function bytesIn(directory: string): number {
  const names = readdirSync(directory, { recursive: true }) as string[];
  const sectors = names.map((name) => statSync(join(directory, name), { throwIfNoEntry: false })?.blocks ?? 0);
  return SECTOR_BYTES * sectors.reduce((sum, count) => sum + count, 0);
}
