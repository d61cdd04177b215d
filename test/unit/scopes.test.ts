/** No test file falls out of CI, and each share of it fits the budget by cpu-seconds.tsv. */
import { readdirSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { CpuTable } from '../cpu-table.ts';
import { isInScope, LONG_IN_CI, SHARES } from '../scopes.ts';
import { turnOfCommit } from '../sim/git-commit.ts';

/** With the installation and the other steps, `.ci/run` then takes about 15 minutes on two cores. */
const BUDGET_SECONDS = 1380;
const SOURCES = fileURLToPath(new URL('..', import.meta.url)).replace(/dist(?=.test.$)/, '');
const table = new CpuTable(SOURCES, 'ci');
const FILES = readdirSync(SOURCES, { recursive: true, encoding: 'utf8' })
  .filter((source) => source.endsWith('.test.ts'))
  .map((source) => source.replaceAll('\\', '/').replace(/ts$/, 'js'))
  .filter((file) => isInScope(file, 'ci'));
const NUMBERS = Array.from({ length: SHARES }, (_, index) => index + 1);
const sharesOf = (file: string): number => NUMBERS.filter((share) => table.isInShare(file, share)).length;

const test = suite('scopes');

test('every listed file exists', () => {
  for (const file of LONG_IN_CI) assert.ok(FILES.includes(file), file);
});

test('every file has a record of its cost', () => {
  const missing = FILES.filter((file) => !table.hasRecord(file));
  assert.equal(missing, [], 'Build, and run `node dist/test/run.js --record-new`.');
});

test('a slow file is in one share, and any other file in all', () => {
  for (const file of FILES) assert.is(sharesOf(file), table.rotates(file) ? 1 : SHARES, file);
});

test('every share checks stored data, the API, the alerts and the programs of the manual', () => {
  const subjects = /compatibility\/stored|^api\/|alert|tutorial|examples\/programs/;
  const files = FILES.filter((file) => subjects.test(file));
  assert.ok(files.includes('api/outputs.test.js'));
  for (const file of files) assert.is(sharesOf(file), SHARES, file);
});

test('each share is within the budget', () => {
  for (const share of NUMBERS) {
    const files = FILES.filter((file) => table.isInShare(file, share));
    const seconds = Math.round(files.reduce((sum, file) => sum + table.secondsOf(file), 0));
    assert.ok(
      seconds <= BUDGET_SECONDS,
      `Share ${share} takes ${seconds} s. See "The budget of CI" in test/README.md.`,
    );
  }
});

test('commits select every share', () => {
  const commits = Array.from({ length: SHARES }, (_, index) => `abc123${index}`);
  assert.equal(commits.map((commit) => turnOfCommit(SHARES, commit) + 1).sort(), NUMBERS);
});

test.run();
