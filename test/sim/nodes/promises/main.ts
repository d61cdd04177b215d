/** `npm run verify -- promises`: compares whole nodes with the model for fresh seeds. It exits with 1 if they differ. */
import { runCommand, whole } from '../../arguments.ts';
import { gitCommit } from '../../git-commit.ts';
import { type BatchResult, simulateInBatches } from '../harness/batches.ts';
import { EPISODES } from './episodes.ts';
import { FEATURES } from './generator.ts';
import { describeFailure, PROGRAM } from './run.ts';

const SEEDS_MAX = 10_000_000;

const list = (name: string, doc: string, known: readonly string[]) => ({
  ...{ name, doc, default: undefined, allowed: `a list with commas, of ${known.join(', ')}` },
  parse: (text: string) => (text.split(',').every((item) => known.includes(item)) ? text : undefined),
});
const FLAGS = [
  whole('seeds', 100, 1, SEEDS_MAX, 'number of seeds'),
  whole('from', undefined, 0, Number.MAX_SAFE_INTEGER - SEEDS_MAX, 'first seed; fresh by default'),
  whole('seconds', undefined, 1, 1_000_000, 'start no further seed after this time'),
  whole('jobs', 1, 1, 256, 'number of simulating processes'),
  list('always', 'features that every run has', FEATURES),
  list('without', 'features and episodes to leave out', [...FEATURES, ...Object.keys(EPISODES)]),
  { name: 'trace', default: false, allowed: 'no value', doc: "print the calls, the episodes and the nodes' logs" },
];

await runCommand('npm run verify -- promises', FLAGS, async (values) => {
  const from = Number(values['from'] ?? (Math.floor(Date.now() / 1000) % 1_000_000) * 100_000);
  const [always, without] = ['always', 'without'].map((name) => (values[name] as string | undefined)?.split(',') ?? []);
  const options = { always, without };
  const hasTraces = values['trace'] === true;
  const totals: Record<string, number> = {};
  let [passed, failed, cpuMs, virtualMs] = [0, 0, 0, 0];
  const onResult = (result: BatchResult): boolean => {
    for (const [what, count] of Object.entries(result.counts)) totals[what] = (totals[what] ?? 0) + count;
    cpuMs += result.cpuMs ?? 0;
    virtualMs += result.virtualMs;
    if (hasTraces) console.log(result.trace.join('\n'));
    if (result.violation === '') passed += 1;
    else {
      failed += 1;
      console.log(describeFailure(result, options));
    }
    return process.uptime() < Number(values['seconds'] ?? Infinity);
  };
  const batches = { jobs: Number(values['jobs']), hasTraces, program: PROGRAM };
  await simulateInBatches(from, Number(values['seeds']), onResult, options, batches);
  for (const [what, count] of Object.entries(totals).sort())
    if (count > 0) console.log(`${`${count}`.padStart(8)}  ${what}`);
  const undecided = Object.entries(totals).reduce(
    (sum, [what, count]) => sum + (what.startsWith('undecided') ? count : 0),
    0,
  );
  console.log(`${undecided} of the runs that passed ended early, at two events without an order.`);
  const each = (ms: number): string => (ms / 1000 / (passed + failed)).toFixed(2);
  console.log(
    `From seed ${from} at commit ${gitCommit()}. A seed took ${each(cpuMs)} CPU s, and simulated ${each(virtualMs)} s.`,
  );
  console.log(`${passed} passed, ${failed} failed`);
  process.exitCode = Number(failed > 0);
});
