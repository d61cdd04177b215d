/**
 * `npm run mutate [-- PART…]` applies each mutation to a copy of the compiled tree, and runs the tests that must detect
 * it. It exits with 1 if a mutation survives, if its text no longer exists, or if its tests also fail without it. PART
 * filters by file or description.
 */
import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { EVERY_MUTATION } from './every-mutation.ts';
import type { Mutation } from './mutation.ts';

/** Some mutations show up in only one of forty seeds. The search stops at the first seed that fails. */
const SEEDS = 300;
const SIM_TICKS = 3000;
/** The timeout for one suite, in case a mutation makes a test hang. The runner then kills its child. */
const SUITE_MS = 120_000;
const KILL_MS = 5 * SUITE_MS;

const root = join(dirname(fileURLToPath(import.meta.url)), '..', '..', '..');
const copy = join(root, '.mutants');
const parts = process.argv.slice(2);
const wanted = EVERY_MUTATION.filter(({ file, why }) => parts.every((part) => `${file} ${why}`.includes(part)));

rmSync(copy, { recursive: true, force: true });
mkdirSync(copy);
cpSync(join(root, 'package.json'), join(copy, 'package.json'));
cpSync(join(root, 'dist'), join(copy, 'dist'), { recursive: true });
const sources = ['test', 'src', 'workers', 'bench', 'native'];
for (const folder of sources) cpSync(join(root, folder), join(copy, folder), { recursive: true });

/** Whether each test passes without a mutation. If it does not, its failure proves nothing. */
const isSound = new Map<string, boolean>();
let killed = 0;
const survivors: string[] = [];
for (const mutation of wanted) {
  const verdict = tryOut(mutation);
  console.log(`${verdict.padEnd(9)} ${mutation.file.padEnd(34)} ${mutation.why}`);
  if (verdict === 'killed') killed += 1;
  else survivors.push(`${verdict}: ${mutation.file}: ${mutation.why}`);
}
rmSync(copy, { recursive: true, force: true });
for (const survivor of survivors) console.log(survivor);
console.log(`${killed} passed, ${survivors.length} failed`);
process.exitCode = survivors.length > 0 ? 1 : 0;

function tryOut(mutation: Mutation): 'killed' | 'survived' | 'stale' | 'unsound' {
  const path = join(copy, 'dist', mutation.file);
  const original = readFileSync(path, 'utf8');
  if (original.split(mutation.find).length !== 2) return 'stale';
  writeFileSync(
    path,
    original.replace(mutation.find, () => mutation.replace),
  );
  const killer = mutation.killers.find((one) => !passes(one));
  writeFileSync(path, original);
  if (killer === undefined) return 'survived';
  if (!isSound.has(killer)) isSound.set(killer, passes(killer));
  return isSound.get(killer) === true ? 'killed' : 'unsound';
}

function passes(killer: string): boolean {
  const args =
    killer === 'sim'
      ? [join(copy, 'dist/test/mutate/some-seeds.js'), String(SEEDS), String(SIM_TICKS)]
      : [join(copy, 'dist/test/run.js'), `--suite-ms=${SUITE_MS}`, killer];
  const run = spawnSync(process.execPath, args, {
    env: { ...process.env, SYNOD_CONTRACTS: '1', TEST_EFFORT: 'long' },
    timeout: KILL_MS,
    stdio: 'ignore',
  });
  return run.status === 0;
}
