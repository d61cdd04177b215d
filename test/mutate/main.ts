/**
 * `npm run mutate [-- --jobs=N --searches PART…]` applies each mutation to a copy of the compiled tree, and runs the
 * tests that must detect it, as CI runs them. It exits with 1 if a mutation survives, if its text no longer exists, or if
 * the test that detects it also fails without it. PART filters by file or description. `--searches` runs the long
 * searches instead, for the mutations that name any.
 */
import { cpSync, rmSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { EVERY_MUTATION } from './every-mutation.ts';
import { buildDouble, Judge } from './judge.ts';

/** A test that takes less time than this never counts as hanging. */
const PATIENCE_MS = 10_000;
const COPIED = ['package.json', 'dist', 'test', 'src', 'workers', 'bench', 'native', '.build'];

const { values, positionals } = parseArgs({
  options: { jobs: { type: 'string' }, searches: { type: 'boolean', default: false } },
  allowPositionals: true,
});
const jobs = Number(values.jobs ?? availableParallelism());
if (!Number.isInteger(jobs) || jobs < 1) throw new Error(`--jobs must be a positive integer, not ${values.jobs}`);
const root = join(dirname(fileURLToPath(import.meta.url)), '..', '..', '..');
const copies = join(root, '.mutants');
const waiting = EVERY_MUTATION.filter(({ file, why }) =>
  positionals.every((part) => `${file} ${why}`.includes(part)),
).filter(({ searches = [] }) => !values.searches || searches.length > 0);
const judge = new Judge(root, PATIENCE_MS, values.searches);
const failures = waiting.length === 0 ? [`no mutation matches ${JSON.stringify(positionals)}`] : [];
let detected = 0;

// Trials have their own process groups, which the terminal's signal does not reach. They are killed on exit.
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1));
rmSync(copies, { recursive: true, force: true });
await buildDouble(root);
await Promise.all(Array.from({ length: Math.min(jobs, waiting.length) }, (_, job) => work(join(copies, `${job}`))));
rmSync(copies, { recursive: true, force: true });
for (const failure of failures) console.log(failure);
console.log(`${detected} passed, ${failures.length} failed`);
process.exitCode = failures.length > 0 ? 1 : 0;

async function work(copy: string): Promise<void> {
  // The timestamps tell the addon's build that its objects are up to date.
  for (const name of COPIED) cpSync(join(root, name), join(copy, name), { recursive: true, preserveTimestamps: true });
  for (let mutation = waiting.shift(); mutation !== undefined; mutation = waiting.shift()) {
    const begunAt = performance.now();
    const { kind, killer } = await judge.judge(mutation, copy);
    const seconds = ((performance.now() - begunAt) / 1000).toFixed(1);
    const what = `${mutation.file}: ${mutation.why}${killer === undefined ? '' : ` (${killer})`}`;
    console.log(`${kind.padEnd(8)} ${seconds.padStart(5)} s  ${what}`);
    if (kind === 'killed' || kind === 'hung') detected += 1;
    else failures.push(`${kind}: ${what}`);
  }
}
