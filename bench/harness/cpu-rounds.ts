/** Compares loads by the CPU time of the whole process. They take turns in both orders, and a ratio is the median of its rounds. */
import type { Settings } from './flags.ts';
import type { Figures } from './row.ts';
import { sampleRate } from './sampling.ts';
import { median } from './statistics.ts';

const ROUNDS = 16;

/** The names of two loads, whose ratio is reported as `oneToOther`. */
export type Pair = [one: string, other: string];

/** A load returns the number of its operations. It is undefined if its contender is missing. */
export type Loads = Record<string, (() => number | Promise<number>) | undefined>;

/** Returns the CPU time per operation of each load, and the ratio of each of `pairs`. */
export async function compareCpuTimes(
  loads: Loads,
  pairs: Pair[],
  settings: Settings,
  rounds = ROUNDS,
): Promise<Figures> {
  const turns = Object.entries(loads).flatMap(([name, load]) => (load ? [{ name, load, us: [] as number[] }] : []));
  const order = [...turns];
  // The rounds before 0 warm up.
  for (let round = settings.smoke ? rounds - 1 : -rounds / 4; round < rounds; round++) {
    for (const { load, us } of order.reverse()) {
      let operations = 0;
      const window = async (): Promise<number> => {
        const count = await load();
        operations += count;
        return count;
      };
      const before = process.cpuUsage();
      await sampleRate(window, (1000 * settings.seconds) / ROUNDS);
      const { user, system } = process.cpuUsage(before);
      if (round >= 0) us.push((user + system) / operations);
    }
  }
  const figures: Figures = Object.fromEntries(turns.map(({ name, us }) => [`${name}CpuUs`, median([...us])]));
  for (const pair of pairs) {
    const [one, other] = pair.map((name) => turns.find((turn) => turn.name === name)?.us);
    const name = `${pair[0]}To${pair[1][0].toUpperCase()}${pair[1].slice(1)}`;
    if (one && other) figures[name] = median(one.map((us, round) => us / other[round]));
  }
  return figures;
}
