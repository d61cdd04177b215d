/**
 * Runs loads that report latencies as well as rates in alternating rounds, so that a slow period of the host affects all
 * of them, and turns their readings into figures.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { failureOf, middle } from './compare.ts';
import type { Settings } from './flags.ts';
import { diskBytesOf } from './machine.ts';
import type { Figures } from './row.ts';
import { spreadPercent } from './statistics.ts';
import { durationText, type Progress } from './step.ts';

export const ROUNDS = 7;
/** A load runs this long before each of its rounds, so that the round does not begin with sleeping threads. */
export const SETTLE_MS = 100;

/** The disk is quiet once it takes fewer bytes than this in a look. A turn waits for that, but not for longer. */
const [QUIET_BYTES, LOOK_MS, QUIET_MS_MAX] = [1 << 18, 25, 500];

export const windowMs = ({ seconds }: Settings): number => (1000 * seconds) / ROUNDS;

/** The result of one round. */
export interface Reading {
  perSecond: number;
  p50Us?: number;
  p99Us?: number;
  /** The CPU time per call of all processes, and the rate of the slowest one, if several make calls. */
  cpuUs?: number;
  slowestPerSecond?: number;
  /** The share of the calls that a user's machine rejected. */
  rejectedShare?: number;
  /** The least share of the commands to a user's store-backed machine that wrote nothing. */
  unchangedShare?: number;
}

const DETAILS = ['cpuUs', 'slowestPerSecond', 'unchangedShare'] as const;

/** Runs a load for about `ms` milliseconds, and leaves nothing in flight. */
export type Round = (ms: number) => Promise<Reading>;

/** Anything that takes a turn in each round. */
export interface Contender {
  /** If it is undefined, the contender cannot run or has failed permanently. */
  round: Round | undefined;
  /** True if it starts afresh in each round, and so continues after a failure. */
  restarts?: boolean;
  /** The result of each round. A failed round leaves a hole. */
  readings: (Reading | undefined)[];
  missing?: string;
  failure?: string;
}

export async function runRounds(turns: readonly Contender[], settings: Settings, progress?: Progress): Promise<void> {
  const rounds = settings.smoke ? 1 : ROUNDS;
  const ms = windowMs(settings);
  const start = performance.now();
  for (let index = 0; index < rounds; index++) {
    const secondsLeft = ((rounds - index) * (performance.now() - start)) / (1000 * index);
    progress?.(`round ${index + 1} of ${rounds}${index === 0 ? '' : `, ${durationText(secondsLeft)} left`}`);
    for (const contender of turns) {
      if (!settings.smoke && contender.round !== undefined) await untilDiskIsQuiet(settings.directory);
      try {
        if (contender.restarts !== true) await contender.round?.(Math.min(ms, SETTLE_MS));
        contender.readings[index] = await contender.round?.(ms);
      } catch (error) {
        contender.failure = failureOf(error);
        if (contender.restarts !== true) contender.round = undefined;
      }
    }
  }
}

/** Keeps the snapshots and log rewrites that one turn has started from slowing the next contender. */
async function untilDiskIsQuiet(directory: string): Promise<void> {
  for (const end = performance.now() + QUIET_MS_MAX; performance.now() < end;) {
    const before = diskBytesOf(directory);
    if (before === null) return;
    await pause(LOOK_MS);
    if (Number(diskBytesOf(directory)) - before < QUIET_BYTES) return;
  }
}

export function valuesOf(contender: Contender | undefined, name: keyof Reading): number[] {
  return contender?.readings.flatMap((reading) => reading?.[name] ?? []) ?? [];
}

/** Returns the medians of `own`, and for each of `others` its medians and the ratio to it, with its key as a prefix. */
export function figuresBeside(own: Contender, others: Readonly<Record<string, Contender | undefined>>): Figures {
  const figures: Figures = {
    opsPerSecond: middle(valuesOf(own, 'perSecond')),
    spreadPercent: spreadPercent(valuesOf(own, 'perSecond')) ?? null,
    p50Us: middle(valuesOf(own, 'p50Us')),
    p99Us: middle(valuesOf(own, 'p99Us')),
    rejectedShare: Math.max(0, ...valuesOf(own, 'rejectedShare')),
  };
  for (const name of DETAILS) if (valuesOf(own, name).length > 0) figures[name] = middle(valuesOf(own, name));
  for (const [prefix, other] of Object.entries(others)) {
    if (other?.missing !== undefined) figures[`${prefix}Missing`] = other.missing;
    if (other?.failure !== undefined) figures[`${prefix}Failed`] = other.failure;
    const ratios = ratiosOf(own, other);
    if (ratios.length === 0) continue;
    figures[`${prefix}PerSecond`] = middle(valuesOf(other, 'perSecond'));
    for (const name of ['p50Us', 'p99Us', ...DETAILS] as const) {
      const values = valuesOf(other, name);
      if (values.length > 0) figures[prefix + name[0].toUpperCase() + name.slice(1)] = middle(values);
    }
    figures[`${prefix}Times`] = middle(ratios);
    figures[`${prefix}TimesSpreadPercent`] = spreadPercent(ratios) ?? null;
  }
  return figures;
}

/** Returns the rate of `own` divided by that of `other`, for each round that both completed. */
export function ratiosOf(own: Contender | undefined, other: Contender | undefined): number[] {
  return (other?.readings ?? []).flatMap((theirs, round) => {
    const ours = own?.readings[round];
    return theirs === undefined || ours === undefined ? [] : ours.perSecond / theirs.perSecond;
  });
}
