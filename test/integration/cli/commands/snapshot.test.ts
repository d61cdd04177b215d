/** Tests that the transfer and snapshot commands reach a running node. */

import { createHash } from 'node:crypto';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { crc32c } from '../../../../src/base/crc32c.ts';
import { GROUPS_MAX } from '../../../../src/base/limits.ts';
import { HttpServer } from '../../../../src/server/http/server.ts';
import { SnapshotEncoder } from '../../../../src/storage/snapshot/format.ts';
import { type CliResult, runCli } from '../../../support/run-cli.ts';
import { FakeTarget } from '../../../unit/handles/fake-target.ts';

const test = suite('cli/commands/snapshot');

let target: FakeTarget;
let endpoint: HttpServer;
test.before.each(async () => {
  target = new FakeTarget();
  const listen = { host: '127.0.0.1', port: 0 };
  endpoint = await HttpServer.open({ target, listen, payloadBytesMax: 100, timeoutMs: 1000 });
});
test.after.each(() => endpoint.close());

const run = (...args: string[]): Promise<CliResult> => runCli([...args, '--url', endpoint.url]);

test('transfer moves the leadership of a shard', async () => {
  assert.equal(await run('transfer', '3', '2'), {
    code: 0,
    stdout: 'shard 3: requested a transfer to node 2\n',
    stderr: '',
  });
  assert.equal(JSON.parse((await run('transfer', '3', '2', '--json')).stdout), { shard: 3, to: 2 });
  assert.equal(target.calls, ['transfer 3 2', 'transfer 3 2']);
  assert.is((await run('transfer', '-1', '2')).code, 2);
  assert.is((await run('transfer', String(GROUPS_MAX), '2')).code, 2);
  assert.is((await run('transfer', '3')).code, 2);
});

test('a snapshot is taken of one shard, or of all', async () => {
  assert.is((await run('snapshot', 'take', '0')).stdout, 'requested a snapshot of shards 0\n');
  assert.equal(JSON.parse((await run('snapshot', 'take', '--json')).stdout), { shards: [0] });
  assert.equal(target.calls, ['snapshot 0', 'snapshot 0']);
});

test('the commands print their help', async () => {
  assert.match((await run('transfer', '--help')).stdout, /^Usage: synod transfer \[options\] <shard> <node>/);
  assert.match((await run('snapshot', 'take', '--help')).stdout, /^Usage: synod snapshot take \[options\]/);
});

test('the subcommands are listed, and a misspelled one gets a suggestion', async () => {
  assert.match((await runCli(['snapshot', '--help'])).stdout, /^ {2}take /m);
  const { code, stderr } = await runCli(['snapshot', 'tak']);
  assert.is(code, 2);
  assert.is(stderr, "synod: invalid command line: unknown command 'tak' (Did you mean take?)\n");
});

test.run();

// `synod snapshot inspect` and `verify` on files.
const snapshotInspectTest = suite('cli/snapshot-inspect');
let root = '';
let path = '';

snapshotInspectTest.before.each(() => {
  root = mkdtempSync(join(tmpdir(), 'synod-cli-snapshots-'));
  const directory = join(root, 'snapshots', 'group-3');
  mkdirSync(directory, { recursive: true });
  path = join(directory, '0000000000000010.snap');
  const blocks: Uint8Array[] = [];
  const name = { clusterId: 7, group: 3, watermark: 16 };
  const encoder = new SnapshotEncoder(name, crc32c, (block) => blocks.push(block.slice()));
  encoder.put(new Uint8Array(5000), 0);
  encoder.end();
  writeFileSync(path, Buffer.concat(blocks));
});
snapshotInspectTest.after.each(() => rmSync(root, { recursive: true }));

snapshotInspectTest('intact snapshots give exit code 0 and one line each, or one line of JSON', async () => {
  const { code, stdout } = await runCli(['snapshot', 'inspect', root]);
  assert.is(code, 0);
  assert.match(stdout, /^shard 3 +slot +16 +5\.0\d KiB +\d s +published +\/.*0000000000000010\.snap\n$/);
  assert.match((await runCli(['snapshot', 'verify', root])).stdout, /healthy, 1 chunk\b/);
  const { ok, snapshots } = JSON.parse((await runCli(['snapshot', 'verify', root, '--json'])).stdout);
  assert.is(ok, true);
  const { shard, watermark, state, chunks, problem } = snapshots[0];
  assert.equal([shard, watermark, state, chunks, problem], [3, 16, 'published', 1, null]);
});

snapshotInspectTest('a damaged snapshot gives exit code 5 and the location, and nothing is written', async () => {
  const bytes = readFileSync(path);
  bytes[2000] = 1;
  writeFileSync(path, bytes);
  const before = createHash('sha256').update(readFileSync(path)).digest('hex');
  const { code, stdout } = await runCli(['snapshot', 'verify', root]);
  assert.is(code, 5);
  assert.match(stdout, /DAMAGED: .*near byte 48/);
  assert.is(JSON.parse((await runCli(['snapshot', 'verify', root, '--json'])).stdout).ok, false);
  assert.is(createHash('sha256').update(readFileSync(path)).digest('hex'), before);
});

snapshotInspectTest(
  'an empty directory lists no snapshots, a missing one is an error, and both commands have help',
  async () => {
    const empty = join(root, 'empty');
    mkdirSync(empty);
    const { code, stdout } = await runCli(['snapshot', 'inspect', empty]);
    assert.equal([code, stdout], [0, `no snapshots in ${empty}\n`]);
    assert.is((await runCli(['snapshot', 'inspect', join(root, 'none')])).code, 1);
    assert.is((await runCli(['snapshot', 'verify'])).code, 2);
    assert.match(
      (await runCli(['snapshot', 'verify', '--help'])).stdout,
      /^Usage: synod snapshot verify \[options\] <directory>/,
    );
  },
);

snapshotInspectTest.run();
