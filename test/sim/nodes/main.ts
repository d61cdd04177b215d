/**
 * `npm run verify -- nodes`: plays stories on one core, in the node simulator or on real processes. `--help` lists the
 * flags. It exits with 1 after a violation, or if a long run has missed a pair of features.
 */
import { integerIn } from '../../../src/cli/args/flags.ts';
import { freePorts } from '../../support/node-process.ts';
import { runCommand, whole } from '../arguments.ts';
import { gitCommit, seedOfCommit } from '../git-commit.ts';
import { simulateInBatches } from './batches.ts';
import { formatPairs, pairOf } from './coverage.ts';
import { runOnProcesses } from './real-world.ts';
import { shrink } from './shrink.ts';
import { type NodesResult, simulateNodes } from './simulate.ts';
import { canOverlap, EPISODES_PER_SEED, FEATURES, type StoryOptions } from './story.ts';

const SEEDS_MAX = 10_000_000;
const FROM = integerIn(0, Number.MAX_SAFE_INTEGER - SEEDS_MAX);
/** A run of this many seeds must contain every possible pair of features. */
const LONG_RUN_SEEDS = 10_000;
/** An episode creates at most this many nodes, each with two ports, unless it repeats a restore very often. */
const PORTS_PER_EPISODE = 40;
const STEPS_SHOWN = 40;

const flag = (name: string, doc: string) => ({ name, default: false, allowed: 'no value', doc });
const list = (name: string, doc: string) => ({
  name,
  default: undefined,
  allowed: 'a list with commas',
  doc,
  parse: String,
});
const FLAGS = [
  whole('seeds', 100, 1, SEEDS_MAX, 'number of seeds'),
  {
    ...{ name: 'from', default: undefined, allowed: `${FROM.allowed}, or commit`, doc: 'first seed; fresh by default' },
    parse: (text: string) => (text === 'commit' ? seedOfCommit() : FROM.parse?.(text)),
  },
  whole('seconds', undefined, 1, 1_000_000, 'start no further seed after this time'),
  whole('episodes', EPISODES_PER_SEED, 1, 1000, 'episodes per seed'),
  list('without', 'features, and episodes by name or number, to leave out'),
  list('only', 'the episodes to draw from'),
  flag('processes', 'run on real processes'),
  flag('first', 'stop at the first violation'),
  flag('trace', "print the operator's steps and the nodes' logs"),
  flag('brief', 'shrink no story, and print no tables'),
];

/** The sums over all seeds. Nothing else of a result is kept. */
class Totals {
  ran = 0;
  failed = 0;
  readonly counts: Record<string, number> = {};
  readonly pairs: Record<string, number> = {};

  add({ violation, counts, pairs, events, virtualMs }: NodesResult): void {
    this.ran += 1;
    this.failed += violation === '' ? 0 : 1;
    const sums = { ...counts, events, seconds: Math.round(virtualMs / 1000) };
    for (const [name, count] of Object.entries(sums)) this.counts[name] = (this.counts[name] ?? 0) + count;
    for (const [name, count] of Object.entries(pairs)) this.pairs[name] = (this.pairs[name] ?? 0) + count;
  }

  get missingPairs(): string[] {
    return FEATURES.flatMap((one, at) =>
      FEATURES.slice(at).flatMap((other) => (canOverlap(one, other) ? [pairOf(one, other)] : [])),
    ).filter((pair) => this.pairs[pair] === undefined);
  }

  print(): void {
    for (const name of Object.keys(this.counts).sort()) console.log(`${name.padEnd(44)}${this.counts[name]}`);
    console.log(
      `\nHow often two features overlapped (a dot is impossible):\n${formatPairs(FEATURES, this.pairs, canOverlap)}`,
    );
  }
}

async function simulateOne(seed: number, options: StoryOptions): Promise<NodesResult> {
  const results: NodesResult[] = [];
  await simulateNodes([seed], (result) => results.push(result) > 0, options);
  return results[0];
}

function printStory({ summary, trace }: NodesResult): void {
  const steps = trace.filter((line) => !/^ *[\d.]+ {3}/.test(line));
  for (const line of [...summary, "The operator's last steps:", ...steps.slice(-STEPS_SHOWN)]) console.log(`  ${line}`);
}

await runCommand('npm run verify -- nodes', FLAGS, async (values) => {
  const from = Number(values['from'] ?? (Math.floor(Date.now() / 1000) % 1_000_000) * 100_000);
  const [episodes, isReal, isBrief] = [
    Number(values['episodes']),
    values['processes'] === true,
    values['brief'] === true,
  ];
  const omitted = (values['without'] as string | undefined)?.split(',') ?? [];
  const only = (values['only'] as string | undefined)?.split(',');
  const options = { episodes, only, without: omitted };
  const totals = new Totals();
  const failures: NodesResult[] = [];
  const printReplay = (seed: number, without: readonly string[]): void => {
    const flags = `${without.length > 0 ? ` --without '${without}'` : ''}${only ? ` --only '${only}'` : ''}${isReal ? ' --processes' : ''}`;
    console.log(`  replay: npm run verify -- nodes --from ${seed} --seeds 1 --episodes ${episodes}${flags} --trace`);
  };
  const seeds = Number(values['seeds']);
  const hasTime = (): boolean => process.uptime() < Number(values['seconds'] ?? Infinity);
  const onResult = (result: NodesResult): boolean => {
    totals.add(result);
    const isFailure = result.violation !== '';
    // A run on real processes cannot be repeated exactly, so its trace is the only evidence.
    if (values['trace'] === true || (isReal && isFailure)) console.log(result.trace.join('\n'));
    if (!isFailure) return hasTime();
    console.log(`VIOLATION seed ${result.seed}, at ${result.violation}\n  ${result.summary.at(-1)}`);
    printReplay(result.seed, omitted);
    if (failures.length === 0) failures.push(result);
    return values['first'] !== true && hasTime();
  };
  if (isReal) {
    const ports = await freePorts(PORTS_PER_EPISODE * (episodes + 1));
    for (let seed = from; seed < from + seeds; seed++) if (!onResult(await runOnProcesses(seed, options, ports))) break;
  } else await simulateInBatches(from, seeds, onResult, options);
  if (!isBrief) totals.print();
  for (const failure of isBrief || isReal ? [] : failures) {
    const { result, without } = await shrink(failure, omitted, (parts) =>
      simulateOne(failure.seed, { ...options, without: parts }),
    );
    console.log(`\nThe smallest story of seed ${failure.seed} fails at ${result.violation}`);
    printStory(result);
    printReplay(failure.seed, without);
  }
  const { ran, missingPairs } = totals;
  const lacksPairs = ran >= LONG_RUN_SEEDS && omitted.length === 0 && only === undefined && missingPairs.length > 0;
  console.log(
    `${missingPairs.length} possible pairs never overlapped${lacksPairs ? `: ${missingPairs.join('; ')}` : ''}`,
  );
  console.log(`${ran} seeds from ${from} at commit ${gitCommit()}, in ${Math.round(process.uptime())} s`);
  const failed = totals.failed + Number(lacksPairs);
  console.log(`${ran - totals.failed} passed, ${failed} failed`);
  // A story that ended early leaves its remote client open.
  process.stdout.write('', () => process.exit(failed > 0 ? 1 : 0));
});
