/** Tests `synod log` on the directory of a closed cluster, and on a damaged copy. */
import {
  closeSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readSync,
  rmSync,
  statSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, openCluster } from '../../../../src/index.ts';
import { segmentFileName } from '../../../../src/storage/wal/segment-reader.ts';
import { appendDurably, open } from '../../../support/log-fixture.ts';
import { type CliResult, runCli } from '../../../support/run-cli.ts';
import { TestMedium } from '../../../support/test-device.ts';

const test = suite('cli/commands/log');

let home = '';
let directory = '';
test.before(async () => {
  home = mkdtempSync(join(tmpdir(), 'synod-cli-log-'));
  directory = join(home, 'sound');
  for (let life = 0; life < 2; life++) {
    const cluster = await openCluster({ directory, replicas: 3, shards: 2, durability: 'fs' });
    for (let n = 0; n < 10; n++) await cluster.propose(`key ${n}`, kv.put(`key ${n}`, 'value'));
    await cluster.close();
  }
});
test.after(() => rmSync(home, { recursive: true, force: true }));

const run = (...args: string[]): Promise<CliResult> => runCli(['log', ...args]);

/** Lists the names, sizes and modification times of all files below the path. */
function look(path: string): string {
  return readdirSync(path, { recursive: true })
    .map((name) => {
      const { mtimeMs, ctimeMs, size } = statSync(join(path, String(name)));
      return `${String(name)} ${mtimeMs} ${ctimeMs} ${size}`;
    })
    .sort()
    .join('\n');
}

test('inspect prints every log with its segments and shard watermarks, and writes nothing', async () => {
  const before = look(directory);
  const { code, stdout } = await run('inspect', directory);
  assert.is(code, 0);
  for (let replica = 0; replica < 3; replica++) assert.match(stdout, join(directory, `replica-${replica}`, 'log-0'));
  assert.match(stdout, /incarnation 2, generation 2/);
  assert.match(stdout, /shard 1: promised \d+\.\d, commit \d+, truncated below 0, values of slots 0 to \d+/);
  const json = JSON.parse((await run('inspect', join(directory, 'replica-1'), '--json')).stdout);
  assert.equal([json.ok, json.logs.length, json.logs[0].damage, json.logs[0].segments.length], [true, 1, null, 2]);
  assert.equal(
    json.logs[0].groups.map(({ group }: { group: number }) => group),
    [0, 1],
  );
  await run('verify', directory);
  await run('dump', directory);
  assert.is(look(directory), before);
});

test('dump prints records as text or JSON, optionally for one shard', async () => {
  const log = join(directory, 'replica-0', 'log-0');
  const { code, stdout } = await run('dump', log, '--shard', '1', '--limit', '3');
  assert.is(code, 0);
  assert.is(stdout.trim().split('\n').length, 3);
  assert.not.match(stdout, 'shard 0');
  const first = JSON.parse((await run('dump', log, '--json', '--limit', '1')).stdout);
  assert.equal([first.kind, first.slot, typeof first.position], ['promise', 0, 'number']);
});

test('damage is reported with the file, the offset, a remedy and its own exit code', async () => {
  const copy = join(home, 'damaged');
  cpSync(directory, copy, { recursive: true });
  const log = join(copy, 'replica-2', 'log-0');
  const file = openSync(join(log, '0000000000000000.seg'), 'r+');
  const byte = Buffer.alloc(1);
  readSync(file, byte, 0, 1, 8192 + 40);
  writeSync(file, Buffer.of(byte[0] ^ 1), 0, 1, 8192 + 40);
  closeSync(file);
  for (const command of ['inspect', 'verify']) {
    const { code, stdout } = await run(command, copy);
    assert.is(code, 5, command);
    assert.match(stdout, /0000000000000000\.seg is damaged at offset 8192 \(position 8192\), .*slot/);
    assert.match(stdout, 'restore the file before this replica starts');
  }
  assert.is((await run('verify', join(copy, 'replica-0'))).code, 0);
  const dump = await run('dump', log);
  assert.is(dump.code, 5);
  assert.match(dump.stderr, 'is damaged');
  assert.not(JSON.parse((await run('verify', log, '--json')).stdout).ok);
});

test('a loss that a start has recorded is reported like damage', async () => {
  const log = join(home, 'lost');
  const { medium } = open(new TestMedium());
  appendDurably(open(medium), 1, 'value');
  medium.segments.delete(0);
  open(medium, true);
  mkdirSync(log);
  for (const [base, bytes] of medium.segments) writeFileSync(join(log, segmentFileName(base)), bytes);
  for (const command of ['inspect', 'verify', 'dump']) {
    const { code, stdout, stderr } = await run(command, log);
    assert.is(code, 5, command);
    assert.match(stdout + stderr, `${log} has lost records`);
  }
});

test('a directory without a log, and an unknown subcommand, are rejected', async () => {
  const none = await run('inspect', home);
  assert.is(none.code, 1);
  assert.match(none.stderr, 'ERR_SYNOD_DIRECTORY');
  assert.is((await run('inspect')).code, 2);
  assert.is((await run('mend', directory)).code, 2);
  assert.is((await run('dump', directory, '--limit', '0')).code, 2);
  assert.match((await run('verify', '--help')).stdout, /Exit codes:\n {2}0 {2}healthy.* 5 {2}damage found/s);
});

test.run();
