/**
 * The search algorithm of `synod tune`. It starts from the defaults and optimizes one setting at a time. A host's speed
 * drifts over minutes, so the best settings so far are measured again before each setting is varied. A new value is
 * kept only if its gain exceeds the measurement noise.
 *
 *   repeat the best settings ─▶ try each other value of one setting ─▶ keep the best ─▶ next setting
 */

/** The settings that the search varies. */
export interface Tuning {
  shards: number;
  workers: number;
  windowSlots: number;
  batchBytes: number;
}

export type Axis = keyof Tuning;

/** The values to try for one setting. */
export interface Choice {
  axis: Axis;
  values: readonly number[];
}

export interface Found {
  best: Tuning;
  /** One line per setting, which explains the choice. */
  reasons: string[];
  /** The final noise threshold: the throughput gain in percent below which a change of settings was ignored. */
  noisePercent: number;
}

/**
 * The throughput ratio by which a new value must beat the best settings; a smaller gain counts as noise. The search
 * raises this threshold if two trials of the same settings differ by more.
 */
const GAIN_MIN = 1.08;
const PERCENT = 100;

/** Yields the next settings to try, and receives their throughput in commands per second. */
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
    if (tried.length > 0) reasons.push(`${axis} ${best[axis]}: compared with ${before.value}, ${tried.join(', ')}`);
  }
  return { best, reasons, noisePercent: Math.round((gainMin - 1) * PERCENT) };
}

/** False for settings with more workers than shards, because a worker without a shard would have nothing to do. */
function isPossible({ workers, shards }: Tuning): boolean {
  return workers <= shards;
}

function percent(ratio: number): string {
  const change = Math.round((ratio - 1) * PERCENT);
  return `${change > 0 ? '+' : ''}${change} %`;
}
