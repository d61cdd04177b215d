/** Times two sides by CPU time. They take turns in both orders, and the ratio is the median of the rounds. */
import { middle } from '../../harness/compare.ts';
import type { Settings } from '../../harness/flags.ts';
import type { Figures } from '../../harness/row.ts';
import { sampleRate } from '../../harness/sampling.ts';
import { range, type Side } from './feature.ts';

const [WARM_ROUNDS, ROUNDS] = [4, 6];
/** The compiler's threads count as CPU time, so the warm-up is repeated while a side's cost falls to this share. */
const SETTLING_SHARE = 0.8;
/** It is not repeated after this multiple of a case's time. */
const WARM_TIMES_MAX = 3;
/** A window grows until it takes this long, so that reading the CPU time costs little. */
const WINDOW_MS_MIN = 5;

export function ownCpuUs(): number {
  const { user, system } = process.cpuUsage();
  return user + system;
}

/** Makes the calls from number `from` to `to`. */
export async function makeCalls({ call, callers = 1 }: Side, from: number, to: number): Promise<void> {
  let next = from;
  const caller = async (): Promise<void> => {
    while (next < to) await call(next++);
  };
  await Promise.all(range(callers, caller));
}

/** Returns a function that runs a side for some milliseconds, and returns its CPU time per entry. */
function roundsOf(side: Side): (ms: number) => Promise<number> {
  const { before, cpuUs = ownCpuUs, entries = 1 } = side;
  let made = 0;
  let count = side.callers ?? 1;
  return async (ms) => {
    const first = made;
    let usedUs = 0;
    const window = async (): Promise<number> => {
      const from = made;
      made += count;
      await before?.(from);
      const [startMs, startUs] = [performance.now(), cpuUs()];
      await makeCalls(side, from, made);
      usedUs += cpuUs() - startUs;
      if (before === undefined && performance.now() - startMs < WINDOW_MS_MIN) count *= 2;
      return made - from;
    };
    await sampleRate(window, ms);
    return usedUs / (made - first) / entries;
  };
}

export async function compareSides(sides: readonly [Side, Side], { seconds, smoke }: Settings): Promise<Figures> {
  const rounds = sides.map(roundsOf);
  const ms = (1000 * seconds) / (WARM_ROUNDS + ROUNDS) / sides.length;
  /** Returns each side's cost in each round. */
  const takeTurns = async (count: number): Promise<number[][]> => {
    const costs = sides.map((): number[] => []);
    for (let round = 0; round < count; round++)
      for (const side of round % 2 === 0 ? [0, 1] : [1, 0]) costs[side].push(await rounds[side](ms));
    return costs;
  };
  const isSettling = ([a, b, c, d]: number[]): boolean => c + d < SETTLING_SHARE * (a + b);
  const warmEndMs = performance.now() + WARM_TIMES_MAX * 1000 * seconds;
  for (let isCold = !smoke; isCold && performance.now() < warmEndMs;)
    isCold = (await takeTurns(WARM_ROUNDS)).some(isSettling);
  const [own, other] = await takeTurns(smoke ? 1 : ROUNDS);
  return { cpuUs: middle(own), otherCpuUs: middle(other), times: middle(own.map((us, round) => us / other[round])) };
}
