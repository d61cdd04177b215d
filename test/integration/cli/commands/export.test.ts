/** `synod export` as an operator meets it. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { queue } from '../../../../src/client/recipes/index.ts';
import { bytes, kv, openCluster } from '../../../../src/index.ts';
import { MachineModules } from '../../../support/machine-modules.ts';
import { runCli } from '../../../support/run-cli.ts';

const test = suite('cli/commands/export');
const directory = mkdtempSync(join(tmpdir(), 'synod-cli-export-'));
const run = (...args: string[]) => runCli(['export', ...args], { directory });
const TEXT = '\ufeffa\n\u001b[2J\u202e\u2028é';
let [beforeMs, afterMs] = [0, 0];

const linesOf = (stdout: string): unknown[] =>
  stdout
    .split('\n')
    .slice(0, -1)
    .sort()
    .map((line) => JSON.parse(line));

test.before(async () => {
  await using cluster = await openCluster({ durability: 'memory', replicas: 1, shards: 2, workers: 1 });
  const store = kv(cluster);
  await store.putMany([
    ['{acme}a', '1'],
    ['{acme2}a', ''],
    ['text', TEXT],
  ]);
  await store.put('{acme}b', '2', { ttlMs: 3_600_000, id: 'once' });
  await kv(cluster, { keys: 'bytes', codec: bytes }).put(Uint8Array.of(0xfe, 0), Uint8Array.of(0x80, 1));
  await queue(cluster, 'mails').add('job');
  beforeMs = Date.now();
  await cluster.backup(join(directory, 'file'));
  afterMs = Date.now();
});
test.after(() => rmSync(directory, { recursive: true }));

test('every value is a line of JSON that keeps its bytes, and the moment and the omissions go to the standard error', async () => {
  const { code, stdout, stderr } = await run('file');
  assert.equal(linesOf(stdout), [
    { key: 'text', value: TEXT },
    { key: '{acme2}a', value: '' },
    { key: '{acme}a', value: '1' },
    { key: '{acme}b', value: '2' },
    { keyBase64: '/gA=', valueBase64: 'gAE=' },
  ]);
  assert.not.match(stdout.replaceAll('\n', ''), /[\p{Cc}\u202e\u2028]/u);
  const [, time] =
    /^5 values from a backup with the writes up to (\S+)\.\n.*leaves out \d+ keys? of recipes.*\n$/.exec(stderr) ?? [];
  assert.ok(code === 0 && Date.parse(time) >= beforeMs && Date.parse(time) <= afterMs, stderr);
});

test('a partition or a prefix selects the values', async () => {
  assert.equal(linesOf((await run('file', '--partition', 'acme')).stdout), [
    { key: '{acme}a', value: '1' },
    { key: '{acme}b', value: '2' },
  ]);
  assert.is(linesOf((await run('file', '--prefix', '{acme')).stdout).length, 3);
  assert.is((await run('file', '--partition', '{acme}')).code, 2);
  assert.is((await run('file', '--partition', 'acme', '--prefix', 'a')).code, 2);
});

test('a partition that the backup lacks is reported, but a prefix may select nothing', async () => {
  const { code, stdout, stderr } = await run('file', '--partition', 'Acme');
  assert.equal([code, stdout], [5, '']);
  assert.match(stderr, 'no values of the partition Acme. Check its spelling');
  assert.is((await run('file', '--partition', 'acme2')).code, 0);
  assert.is((await run('file', '--prefix', '{Acme}')).code, 0);
});

test("a machine's values are decoded with the codec that the backup names", async () => {
  using modules = new MachineModules();
  const machine = join(modules.root, 'machine.mjs');
  writeFileSync(
    machine,
    `import { defineMachine, structured } from '${new URL('../../../../src/index.js', import.meta.url)}';
    export default defineMachine({ state: 'store', codec: structured, apply: (state) => state.put('v', 1n), query() {} });`,
  );
  await using cluster = await modules.open(machine, { durability: 'memory' });
  await cluster.propose('ann', null as never);
  await cluster.backup(join(directory, 'machine'));
  assert.equal(linesOf((await run('machine')).stdout), [
    {
      key: '{ann}v',
      partition: null,
      routingKey: 'ann',
      name: 'v',
      valueBase64: 'YgEAAAAx',
      decoded: { $bigint: '1' },
    },
  ]);
});

if (process.platform === 'linux')
  test('output that a full disk cuts short fails, and claims no count', () => {
    const main = fileURLToPath(new URL('../../../../src/cli/main.js', import.meta.url));
    // As on a full disk, the write that crosses the limit of 1 KiB is short.
    const script = 'trap "" XFSZ; ulimit -f 1; exec "$@" export file >> out';
    const [roomy, full] = [0, 1000].map((used) => {
      writeFileSync(join(directory, 'out'), 'x'.repeat(used));
      return spawnSync('bash', ['-c', script, '-', process.execPath, main], { cwd: directory, encoding: 'utf8' });
    });
    assert.equal([roomy.status, full.status], [0, 1]);
    assert.match(full.stderr, /^synod: the output is incomplete: EFBIG.*\n$/);
  });

test('a damaged backup fails, and claims no count', async () => {
  const damaged = readFileSync(join(directory, 'file'));
  damaged[damaged.length - 100] ^= 1;
  writeFileSync(join(directory, 'damaged'), damaged);
  const { code, stderr } = await run('damaged');
  assert.is(code, 1);
  assert.match(stderr, /^synod: ERR_SYNOD_BACKUP: .*damaged near byte/);
});

test.run();
