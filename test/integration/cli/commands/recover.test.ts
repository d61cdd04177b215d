/** `synod recover` as an operator meets it: first it tells, then it acts. */
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { describeLoss } from '../../../../src/cli/commands/recover.ts';
import { freePorts } from '../../../support/node-process.ts';
import { runCli } from '../../../support/run-cli.ts';
import { unpackFixture } from '../../../support/stored-directory.ts';

const test = suite('cli/commands/recover');

test('recover reports what is stored and what is lost, and creates a cluster only with the flag', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'synod-cli-recover-'));
  const run = (...args: string[]) => runCli(['recover', ...args], { directory });
  try {
    unpackFixture('node-4fc4c1e.br', join(directory, 'data'));
    const told = await run('data', '--machine', 'kv');
    assert.is(told.code, 5, told.stderr);
    assert.match(told.stdout, /shard 0: all slots below \d+[\s\S]*Nothing was changed/);
    const done = await run('--force-new-cluster', '--directory', 'data', '--machine', 'kv');
    assert.is(done.code, 0, done.stderr);
    assert.match(done.stdout, /is a new cluster now. Start it with\n {2}synod node --id 1 .* --directory \S+data$/m);
    assert.ok(existsSync(join(directory, 'data/recovered.log')));
    assert.is((await run()).code, 2);
    assert.is((await run('data', '--members', 'nobody')).code, 2);
    assert.match((await run('--help')).stdout, /^Usage: synod recover \[options\] \[directory\]/);
  } finally {
    rmSync(directory, { recursive: true });
  }
});

test('the start command that recover prints keeps the id of the survivor', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'synod-cli-recover-'));
  try {
    unpackFixture('three-nodes-b7a1e9ed.br', directory);
    const members = (await freePorts(3)).map((port, index) => `${index + 1}@127.0.0.1:${port}`).join();
    const done = await runCli(['recover', '2', '--force-new-cluster', '--members', members], { directory });
    assert.is(done.code, 0, done.stderr);
    assert.match(done.stdout, 'synod node --id 2 --members 2@host:port ');
  } finally {
    rmSync(directory, { recursive: true });
  }
});

test('the writes of a survivor given with --with are not called lost', () => {
  assert.equal(describeLoss([1, 2, 3], [1]), ['Writes that only nodes 2 and 3 hold are lost.']);
  assert.equal(describeLoss([1, 2, 3], [1, 2]), ['Writes that only node 3 holds are lost.']);
  assert.equal(describeLoss([1], [1]), []);
});

test.run();
