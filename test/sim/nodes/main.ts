/**
 * `npm run verify -- nodes`: plays stories in the node simulator or on real processes. `--help` lists the
 * flags. It exits with 1 after a violation, or if a long run has missed a pair of features.
 */
import { integerIn } from '../../../src/cli/args/flags.ts';
import { freePorts } from '../../support/node-process.ts';
import { runCommand, whole } from '../arguments.ts';
import { gitCommit, seedOfCommit } from '../git-commit.ts';
import { simulateInBatches } from './harness/batches.ts';
import { runOnProcesses } from './harness/real-world.ts';
import { shrink } from './harness/shrink.ts';
import { type NodesResult, simulateNodes } from './harness/simulate.ts';
import { EPISODES_MAX, isPart, STORY_EPISODES, type StoryOptions } from './harness/story.ts';
import { Totals } from './harness/totals.ts';

const SEEDS_MAX = 10_000_000;
const FROM = integerIn(0, Number.MAX_SAFE_INTEGER - SEEDS_MAX);
/** A run of this many seeds must contain every possible pair of features. */
const LONG_RUN_SEEDS = 20_000;
const SEEDS_PER_PROGRESS_LINE = 250;
/** An episode creates at most this many nodes, each with two ports, unless it repeats a restore very often. */
const PORTS_PER_EPISODE = 40;
const STEPS_SHOWN = 40;

const flag = (name: string, doc: string) => ({ name, default: false, allowed: 'no value', doc });
const list = (name: string, doc: string, isKnown: (item: string) => boolean) => ({
  name,
  default: undefined,
  allowed: 'a list with commas, of names from the table of a run',
  doc,
  parse: (text: string) => (text.split(',').every(isKnown) ? text : undefined),
});
const FLAGS = [
  whole('seeds', 100, 1, SEEDS_MAX, 'number of seeds'),
  {
    ...{ name: 'from', default: undefined, allowed: `${FROM.allowed}, or commit`, doc: 'first seed; fresh by default' },
    parse: (text: string) => (text === 'commit' ? seedOfCommit() : FROM.parse?.(text)),
  },
  whole('seconds', undefined, 1, 1_000_000, 'start no further seed after this time'),
  whole('jobs', 1, 1, 256, 'number of simulating processes'),
  whole('episodes', undefined, 1, 1000, 'episodes per seed; each seed draws the number by default'),
  whole('shards', undefined, 1, 256, 'shards at the start of every story; each seed draws 1 or 2 by default'),
  list('without', 'features, and episodes by name or number, to leave out', isPart),
  list('only', 'the episodes to draw from', (name) => Object.hasOwn(STORY_EPISODES, name)),
  flag('notices', 'three voters with forced vote notices in every story'),
  flag('costs', 'a user machine whose calls take time in every story'),
  flag('cold', 'records on slow disks in every story'),
  flag('partitions', 'a machine with partitions in every story'),
  flag('archive', 'an archive in every story, which ends with the loss of all hosts'),
  flag('processes', 'run on real processes'),
  flag('first', 'stop at the first violation'),
  flag('trace', "print the operator's steps and the nodes' logs"),
  flag('brief', 'shrink no story, and print no tables'),
];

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
    values['episodes'] as number | undefined,
    values['processes'] === true,
    values['brief'] === true,
  ];
  const omitted = (values['without'] as string | undefined)?.split(',') ?? [];
  const only = (values['only'] as string | undefined)?.split(',');
  const notices = values['notices'] === true;
  const costs = values['costs'] === true;
  const partitions = values['partitions'] === true;
  const archive = values['archive'] === true;
  const cold = values['cold'] === true;
  const shards = values['shards'] as number | undefined;
  const options = { episodes, shards, only, notices, costs, cold, partitions, archive, without: omitted };
  const totals = new Totals();
  const failures: NodesResult[] = [];
  const printReplay = (seed: number, without: readonly string[]): void => {
    const flags = `${without.length > 0 ? ` --without '${without}'` : ''}${only ? ` --only '${only}'` : ''}${notices ? ' --notices' : ''}${costs ? ' --costs' : ''}${cold ? ' --cold' : ''}${partitions ? ' --partitions' : ''}${archive ? ' --archive' : ''}${shards ? ` --shards ${shards}` : ''}${isReal ? ' --processes' : ''}`;
    console.log(
      `  replay: npm run verify -- nodes --from ${seed} --seeds 1${episodes ? ` --episodes ${episodes}` : ''}${flags} --trace`,
    );
  };
  const seeds = Number(values['seeds']);
  const hasTime = (): boolean => process.uptime() < Number(values['seconds'] ?? Infinity);
  const onResult = (result: NodesResult): boolean => {
    totals.add(result);
    const isFailure = result.violation !== '';
    // A run on real processes cannot be repeated exactly, so its trace is the only evidence.
    if (values['trace'] === true || (isReal && isFailure)) console.log(result.trace.join('\n'));
    if (totals.ran % (isReal ? 10 : SEEDS_PER_PROGRESS_LINE) === 0) console.log(totals.progress);
    if (!isFailure) return hasTime();
    console.log(`VIOLATION seed ${result.seed}, at ${result.violation}\n  ${result.summary.slice(-2).join(' ')}`);
    printReplay(result.seed, omitted);
    // A seed that has ended its process has no parts, and would end this process too.
    if (failures.length === 0 && result.parts.length > 0) failures.push(result);
    return values['first'] !== true && hasTime();
  };
  if (isReal) {
    const ports = await freePorts(PORTS_PER_EPISODE * ((episodes ?? EPISODES_MAX) + 2));
    for (let seed = from; seed < from + seeds; seed++) if (!onResult(await runOnProcesses(seed, options, ports))) break;
  } else
    await simulateInBatches(from, seeds, onResult, options, {
      jobs: Number(values['jobs']),
      hasTraces: values['trace'] === true,
    });
  if (!isBrief) totals.print();
  for (const failure of isBrief || isReal ? [] : failures) {
    const { result, without } = await shrink(failure, omitted, (parts) =>
      simulateOne(failure.seed, { ...options, without: parts }),
    );
    console.log(`\nThe smallest story of seed ${failure.seed} fails at ${result.violation}`);
    printStory(result);
    printReplay(failure.seed, without);
  }
  const { ran, missingPairs, mislistedPairs } = totals;
  const lacksPairs =
    ran >= LONG_RUN_SEEDS &&
    omitted.length === 0 &&
    only === undefined &&
    !notices &&
    !costs &&
    !partitions &&
    !archive &&
    missingPairs.length > 0;
  if (lacksPairs) console.log(`These pairs never overlapped: ${missingPairs.join('; ')}`);
  if (mislistedPairs.length > 0) console.log(`These pairs are not impossible: ${mislistedPairs.join('; ')}`);
  console.log(`From seed ${from} at commit ${gitCommit()}, in ${Math.round(process.uptime())} s: ${totals.progress}`);
  const failed = totals.failed + Number(lacksPairs || mislistedPairs.length > 0);
  console.log(`${ran - totals.failed} passed, ${failed} failed`);
  // A story that ended early leaves its remote client open.
  process.stdout.write('', () => process.exit(failed > 0 ? 1 : 0));
});
