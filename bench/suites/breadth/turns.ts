/** Times two sides by CPU time. They take turns in both orders, and the ratio is the median of the rounds. */
import { middle } from '../../harness/compare.ts';
import type { Settings } from '../../harness/flags.ts';
import type { Figures } from '../../harness/row.ts';
import { sampleRate } from '../../harness/sampling.ts';
import { range, type Side } from './feature.ts';

const [WARM_ROUNDS, ROUNDS] = [4, 6];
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
  const turns = sides.map((side) => ({ round: roundsOf(side), us: [] as number[] }));
  const ms = (1000 * seconds) / (WARM_ROUNDS + ROUNDS) / turns.length;
  for (let round = smoke ? ROUNDS - 1 : -WARM_ROUNDS; round < ROUNDS; round++)
    for (const turn of round % 2 === 0 ? turns : turns.toReversed()) {
      const us = await turn.round(ms);
      if (round >= 0) turn.us.push(us);
    }
  const [own, other] = turns.map(({ us }) => us);
  return { cpuUs: middle(own), otherCpuUs: middle(other), times: middle(own.map((us, round) => us / other[round])) };
}
