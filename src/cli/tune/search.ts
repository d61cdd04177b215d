/**
 * The search of `synod tune`. Shards and workers are compared as pairs, because neither adds cores without the other.
 * The baseline is measured before, among and after the other pairs, and the differences between its trials are the
 * noise.
 *
 *   every pair once ─▶ the finalists and the baseline again, in turns ─▶ a winner, or the baseline
 *
 * The fastest of many single trials is partly luck, so a finalist is judged only by its later trials. One trial that is
 * far off from the others of its pair is ignored, because even an idle host is disturbed now and then.
 */

export interface Layout {
  shards: number;
  /** Worker threads per replica. */
  workers: number;
}

export interface Bounds {
  /** The fewest shards that hold the state. */
  shardsMin: number;
  /** More shards than this are tried only if the state needs them. */
  shardsMax: number;
  workersMax: number;
}

export interface Found {
  best: Layout;
  /** `best` is the baseline, unless the verdict is 'faster'. 'noisy' means that the noise may hide a faster pair. */
  verdict: 'faster' | 'unchanged' | 'noisy';
  /** One line per pair, which compares it with the baseline. */
  reasons: string[];
  /** The gain in percent below which a difference was ignored. */
  noisePercent: number;
}

/** Even on a quiet host, a smaller gain is not worth a change. */
const GAIN_MIN = 1.08;
const BASELINE_TRIALS = 3;
const FINALISTS_MAX = 2;
const FINAL_ROUNDS = 3;
/** An outlier is off by more than this power of every other trial's factor. */
const OUTLIER_EXPONENT = 2;
const SHARDS_PER_WORKER = [1, 4];
const PERCENT = 100;

/** Returns the pairs to compare with the baseline, from the fewest workers and shards to the most. */
export function candidatesFor(baseline: Layout, { shardsMin, shardsMax, workersMax }: Bounds): Layout[] {
  const counts = [workersMax];
  for (let workers = 1; workers < workersMax; workers *= 2) counts.push(workers);
  const pairs = counts.flatMap((workers) =>
    SHARDS_PER_WORKER.map((each) => ({ shards: workers * Math.max(each, Math.ceil(shardsMin / workers)), workers })),
  );
  return pairs
    .filter(({ shards }) => shards <= Math.max(shardsMin, shardsMax))
    .sort(bySize)
    .filter((pair, index, all) => bySize(pair, baseline) !== 0 && (index === 0 || bySize(pair, all[index - 1]) !== 0));
}

/** Returns the most trials that a search of this many candidates takes. */
export function trialsMax(candidates: number): number {
  const finals = candidates === 0 ? 0 : FINAL_ROUNDS * (Math.min(candidates, FINALISTS_MAX) + 1);
  return BASELINE_TRIALS + candidates + finals;
}

interface Entry {
  layout: Layout;
  rates: number[];
}

/** Yields the next pair to try, and receives its throughput. `candidates` are in the order of `candidatesFor`. */
export function* search(baseline: Layout, candidates: readonly Layout[]): Generator<Layout, Found, number> {
  const base: Entry = { layout: baseline, rates: [] };
  const others = candidates.map((layout): Entry => ({ layout, rates: [] }));
  const half = others.length >> 1;
  for (const { layout, rates } of [base, ...others.slice(0, half), base, ...others.slice(half), base])
    rates.push(yield layout);

  const finalists = finalistsOf(others, base);
  for (const finalist of finalists) finalist.rates = [];
  // Three trials cannot tell an outlier from noise, so a baseline that varies is measured again even without a rival.
  const needsFinals = finalists.length > 0 || (others.length > 0 && noiseOf(base) > GAIN_MIN);
  for (let round = 0; round < FINAL_ROUNDS && needsFinals; round++)
    for (const { layout, rates } of [...finalists, base]) rates.push(yield layout);

  const reasons = others.map((entry) => describe(entry, base));
  dropOutlier([base, ...finalists]);
  const noise = noiseOf(base);
  const [smaller, larger] = finalists.filter(
    (entry) => gainOf(entry, base) > noise && Math.min(...entry.rates) > Math.max(...base.rates),
  );
  const winner = larger !== undefined && gainOf(larger, smaller) > GAIN_MIN ? larger : smaller;
  const mayHideGain = others.some(
    (entry) => gainOf(entry, base) * Math.max(noise, noiseOf(entry)) > GAIN_MIN * GAIN_MIN,
  );
  const widest = Math.max(noise, ...finalists.map(noiseOf));
  const isNoisy = winner === undefined && mayHideGain && widest > GAIN_MIN;
  return {
    best: (winner ?? base).layout,
    verdict: winner !== undefined ? 'faster' : isNoisy ? 'noisy' : 'unchanged',
    reasons,
    noisePercent: Math.round(((isNoisy ? widest : noise) - 1) * PERCENT),
  };
}

/**
 * Returns the fastest pair, after one rival. The rival is the smallest pair that may be as fast, because threads and
 * shards cost memory, or else the second fastest.
 */
function finalistsOf(others: readonly Entry[], base: Entry): Entry[] {
  const promising = others.filter((entry) => gainOf(entry, base) > GAIN_MIN);
  const [fastest, second] = [...promising].sort((a, b) => median(b.rates) - median(a.rates));
  const smallest = promising.find((entry) => gainOf(fastest, entry) <= Math.min(noiseOf(base), GAIN_MIN * GAIN_MIN));
  return promising.filter((entry) => entry === fastest || entry === (smallest === fastest ? second : smallest));
}

/** Removes the trial that is furthest from its pair's median, if all other trials are much closer to theirs. */
function dropOutlier(entries: readonly Entry[]): void {
  const trials = entries.flatMap(({ rates }) =>
    rates.map((rate, index) => {
      const ratio = Math.max(1, rate) / Math.max(1, median(rates));
      return { rates, index, factor: Math.max(ratio, 1 / ratio) };
    }),
  );
  const [worst, next] = trials.sort((a, b) => b.factor - a.factor);
  if (worst.factor > next.factor ** OUTLIER_EXPONENT) worst.rates.splice(worst.index, 1);
}

function bySize(a: Layout, b: Layout): number {
  return a.workers - b.workers || a.shards - b.shards;
}

/** Returns the ratio of a pair's fastest trial to its slowest, but at least GAIN_MIN. */
function noiseOf({ rates }: Entry): number {
  return Math.max(GAIN_MIN, Math.max(...rates) / Math.max(1, Math.min(...rates)));
}

function gainOf(entry: Entry, base: Entry): number {
  return median(entry.rates) / Math.max(1, median(base.rates));
}

function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  return (sorted[(sorted.length - 1) >> 1] + sorted[sorted.length >> 1]) / 2;
}

function describe(entry: Entry, base: Entry): string {
  const change = Math.round((gainOf(entry, base) - 1) * PERCENT);
  const trials = entry.rates.length === 1 ? 'one trial' : `median of ${entry.rates.length} further trials`;
  return `${layoutText(entry.layout)}: ${change > 0 ? '+' : ''}${change} % (${trials})`;
}

export function layoutText({ shards, workers }: Layout): string {
  return `${counted(shards, 'shard')} and ${counted(workers, 'worker')}`;
}

export function counted(count: number, noun: string): string {
  return `${count.toLocaleString('en-US')} ${noun}${count === 1 ? '' : 's'}`;
}
