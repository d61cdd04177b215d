/** `npm run bench` as a process: exit codes, and a smoke run of the suites that need nothing but a processor. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Row } from '../../../bench/harness/row.ts';
import { effort } from '../../support/effort.ts';
import { until } from '../../support/until.ts';

const MAIN = fileURLToPath(new URL('../../../bench/main.js', import.meta.url));
const directory = mkdtempSync(join(tmpdir(), 'synod-bench-test-'));

const test = suite('bench main');
test.after(() => rmSync(directory, { recursive: true, force: true }));

const bench = (...args: string[]) =>
  spawnSync(process.execPath, [MAIN, ...args, '--directory', join(directory, 'scratch')], { encoding: 'utf8' });

function rowsOf(stdout: string): Row[] {
  return stdout
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as Row);
}

test('an invalid flag or suite exits with 2 and a message', () => {
  const absent = join(directory, 'absent');
  for (const args of [
    ['--nonsense'],
    ['nosuite'],
    ['--payload', '1'],
    ['ring', '--only', 'nothing'],
    ['--compare', absent],
    ['--config', absent],
    ['--machine', absent],
    ['--save', join(absent, 'run')],
  ]) {
    const { status, stderr } = bench(...args);
    assert.is(status, 2);
    assert.is(stderr.trim().split('\n').length, 1, stderr);
  }
});

test('--help exits with code 0', () => {
  const { status, stdout } = bench('--help');
  assert.is(status, 0);
  assert.match(stdout, /--seconds/);
});

test('a smoke run prints one JSON line per case, the same hashes each time, and leaves nothing behind', () => {
  const args = ['--smoke', '--json', '--seconds', '0.02', '--only'];
  const first = bench('ring', 'paxos', ...args, '-batch-32');
  const second = bench('ring', ...args, 'one-thread-batch-32');
  assert.is(first.status, 0, first.stderr);
  const rows = rowsOf(first.stdout);
  assert.equal(
    rows.map((row) => row.case),
    ['one-thread-batch-32', 'lane-batch-32', 'two-threads-batch-32'],
  );
  for (const row of rows) assert.ok((row.opsPerSecond as number) > 0, row.case);
  assert.match(String(rows[0]['resultHash']), /^[0-9a-f]{8}$/);
  assert.is(rowsOf(second.stdout)[0]['resultHash'], rows[0]['resultHash']);
  assert.equal(readdirSync(directory), []);
});

test("the default cases run a user's machine with the settings of a file, and never open its directory", () => {
  const folder = mkdtempSync(join(directory, 'user-'));
  const [machine, config, data] = ['machine.mjs', 'synod.json', 'data'].map((name) => join(folder, name));
  const entry = new URL('../../../src/index.js', import.meta.url);
  writeFileSync(
    machine,
    `import { defineMachine, refusal } from '${entry}';
    export default defineMachine({ state: 'store', query() {}, apply(_, { seat }) { if (seat === undefined) throw refusal('SEAT', 'no seat'); } });`,
  );
  writeFileSync(
    config,
    JSON.stringify({ directory: data, machine, shards: 2, replicas: 3, durability: 'memory', id: 1 }),
  );
  const args = ['--smoke', '--json', '--only', 'machine-4096', '--config', config, '--replicas', '1'];
  const refused = bench(...args);
  assert.is(refused.status, 2, refused.stderr);
  assert.match(refused.stderr, /^--command: .*no seat/);
  const [row] = rowsOf(bench(...args, '--command', '{"seat":$n}').stdout);
  assert.equal(
    [row.ok, row['machine'], row['shards'], row['replicas'], row['rejectedShare'], row['unchangedShare']],
    [true, machine, 2, 1, 0, 1],
  );
  assert.ok(
    Number(row.opsPerSecond) > 0 && Number(row['p99Us']) >= Number(row['p50Us']) && Number(row['floorTimes']) > 0,
  );
  assert.not(existsSync(data));
  rmSync(folder, { recursive: true });
});

effort(test.skip, test)("the functions that the suite `counts` names are called on each node's workers", () => {
  const [row] = rowsOf(bench('counts', '--smoke', '--json', '--only', 'tpcb-3', '--keys', '255').stdout);
  assert.is(row['error'], undefined);
  for (const role of ['leader', 'follower'])
    for (const count of ['Iterations', 'Visits', 'Wakeups', 'WorkerBytes', 'CallerBytes'])
      assert.ok(Number(row[role + count]) > 0, role + count);
});

effort(test.skip, test)('the machine of the suite `tenants` has the right sums on two workers', () => {
  const [row] = rowsOf(bench('tenants', '--smoke', '--json', '--only', 'memory').stdout);
  assert.equal([row['error'], row.case], [undefined, 'memory-4x2']);
  assert.ok(Number(row['cpuUs']) > 0);
});

(process.platform === 'win32' ? test.skip : test)('a signal ends the run and removes its logs', async () => {
  const scratch = join(directory, 'interrupted');
  const args = ['headline', '--only', 'put-many', '--seconds', '100', '--directory', scratch];
  const child = spawn(process.execPath, [MAIN, ...args], { stdio: 'ignore' });
  const exit = once(child, 'exit');
  try {
    await until(() => existsSync(join(scratch, 'headline-0', 'cluster.json')), 120_000);
  } finally {
    child.kill('SIGTERM');
  }
  assert.equal(await exit, [null, 'SIGTERM']);
  assert.not(existsSync(scratch));
});

effort(test.skip, test)('the core allocates nothing per command beyond the overhead of the measurement', () => {
  // A late compilation adds a fixed amount to a single run. Allocation per command would show in every run.
  let bytes = Number.POSITIVE_INFINITY;
  for (let run = 0; run < 4 && bytes >= 0.01; run++) {
    const [row] = rowsOf(bench('paxos', '--json', '--only', 'pipeline-64', '--seconds', '1').stdout);
    assert.ok((row['allocationOperations'] as number) >= 1_000_000);
    bytes = row.allocatedBytesPerCommand?.coordinator as number;
  }
  assert.ok(bytes < 0.01, `${bytes} bytes per command`);
});

test.run();
