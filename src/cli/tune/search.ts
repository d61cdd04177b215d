/**
 * What `synod tune` tries, and why it stops where it does: one setting after the other, from the defaults on. A change must win by more than figures of one
 * machine differ by themselves, against a trial of just before: machines are faster and slower for minutes.
 *
 *   found so far, again ─▶ each other value of a setting, the rest as found so far ─▶ keep the best ─▶ next setting
 */

/** Settings that are tried. */
export interface Tuning {
  shards: number;
  workers: number;
  windowSlots: number;
  batchBytes: number;
}

export type Axis = keyof Tuning;

/** Values of one setting. */
export interface Choice {
  axis: Axis;
  values: readonly number[];
}

export interface Found {
  best: Tuning;
  /** A sentence per setting. */
  reasons: string[];
  /** What a change had to gain in the end. */
  noisePercent: number;
}

/** Less than this is noise. So is the difference between two trials of the same settings, where that is more. */
const GAIN_MIN = 1.08;
const PERCENT = 100;

/** Gives what to try next, and takes how many commands per second that made. */
export function* search(first: Tuning, choices: readonly Choice[]): Generator<Tuning, Found, number> {
  let best = first;
  const reasons: string[] = [];
  let gainMin = GAIN_MIN;
  let ratesOfBest: number[] = [];
  for (const { axis, values } of choices) {
    let rate = yield best;
    ratesOfBest.push(rate);
    gainMin = Math.max(gainMin, Math.max(...ratesOfBest) / Math.max(1, Math.min(...ratesOfBest)));
    const before = { value: best[axis], rate };
    const tried: string[] = [];
    for (const value of values.filter((one) => one !== before.value && isPossible({ ...best, [axis]: one }))) {
      const found = yield { ...best, [axis]: value };
      tried.push(`${value}: ${percent(found / before.rate)}`);
      if (found > rate * (best[axis] === before.value ? gainMin : 1)) {
        best = { ...best, [axis]: value };
        rate = found;
        ratesOfBest = [found];
      }
    }
    if (tried.length > 0) reasons.push(`${axis} ${best[axis]}: beside ${before.value}, ${tried.join(', ')}`);
  }
  return { best, reasons, noisePercent: Math.round((gainMin - 1) * PERCENT) };
}

/** A worker without a shard would have nothing to do. */
function isPossible({ workers, shards }: Tuning): boolean {
  return workers <= shards;
}

function percent(ratio: number): string {
  const change = Math.round((ratio - 1) * PERCENT);
  return `${change > 0 ? '+' : ''}${change} %`;
}
