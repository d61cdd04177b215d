/**
 * `npm run verify -- nodes`: runs seeds of the node simulator on one core. `--help` lists the flags. It exits with 1
 * after a violation.
 */
import { integerIn } from '../../../src/cli/args/flags.ts';
import { runCommand, whole } from '../arguments.ts';
import { gitCommit, seedOfCommit } from '../git-commit.ts';
import { EPISODES_PER_SEED, type NodesResult, randomEpisodes, seedsFrom, simulateNodes } from './simulate.ts';

const SEEDS_MAX = 10_000_000;
const FROM = integerIn(0, Number.MAX_SAFE_INTEGER - SEEDS_MAX);

const FLAGS = [
  whole('seeds', 100, 1, SEEDS_MAX, 'number of seeds'),
  {
    ...{ name: 'from', default: undefined, allowed: `${FROM.allowed}, or commit`, doc: 'first seed; fresh by default' },
    parse: (text: string) => (text === 'commit' ? seedOfCommit() : FROM.parse?.(text)),
  },
  whole('episodes', EPISODES_PER_SEED, 1, 1000, 'episodes per seed'),
  { name: 'first', default: false, allowed: 'no value', doc: 'stop at the first violation' },
  { name: 'trace', default: false, allowed: 'no value', doc: "print the operator's steps and the nodes' logs" },
];

await runCommand('npm run verify -- nodes', FLAGS, async (values) => {
  const from = Number(values['from'] ?? (Math.floor(Date.now() / 1000) % 1_000_000) * 100_000);
  const [seeds, episodes] = [Number(values['seeds']), Number(values['episodes'])];
  const counts: Record<string, number> = {};
  let [ran, failed] = [0, 0];
  const onResult = (result: NodesResult): boolean => {
    const { seed } = result;
    ran += 1;
    const sums = { ...result.counts, events: result.events, 'virtual seconds': Math.round(result.virtualMs / 1000) };
    for (const [name, count] of Object.entries(sums)) counts[name] = (counts[name] ?? 0) + count;
    if (values['trace'] === true) console.log(result.trace.join('\n'));
    if (result.violation === '') return true;
    failed += 1;
    const last = result.trace.findLast((line) => line.includes('== '))?.split('== ')[1];
    console.log(`VIOLATION seed ${seed}, after ${last}, at ${result.violation}`);
    console.log(`  replay: npm run verify -- nodes --from ${seed} --seeds 1 --episodes ${episodes} --trace`);
    return values['first'] !== true;
  };
  await simulateNodes(seedsFrom(from, seeds), onResult, randomEpisodes(episodes));
  for (const name of Object.keys(counts).sort()) console.log(`${name.padEnd(44)}${counts[name]}`);
  const { user, system } = process.cpuUsage();
  console.log(
    `seeds from ${from} at commit ${gitCommit()}: ${Math.round((user + system) / 1000 / ran)} ms of CPU each`,
  );
  console.log(`${ran - failed} passed, ${failed} failed`);
  process.exitCode = failed > 0 ? 1 : 0;
});
