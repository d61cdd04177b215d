/** `synod accept` as an operator meets it. */
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openNodeDirectory } from '../../../../src/storage/datadir/node-directory.ts';
import { runCli } from '../../../support/run-cli.ts';

const test = suite('cli/commands/accept');

test('accept reports what it did and what may be lost, and a second run changes nothing', async () => {
  const directory = mkdtempSync(`${tmpdir()}/synod-accept-`);
  try {
    const identity = { cluster: 'c', id: 1, memberIds: [1, 2, 3], shards: 1, workers: 1, bootstrap: true };
    openNodeDirectory({ ...identity, directory, lostReplicas: 'refuse' }).release();
    const unnamed = await runCli(['accept', directory]);
    assert.is(unnamed.code, 2);
    assert.match(unnamed.stderr, /--without: missing; name the members/);
    assert.not(existsSync(`${directory}/accepted.log`));
    const accept = async (names: string) => (await runCli(['accept', directory, '--without', names])).stdout;
    assert.match(await accept('none'), /will vote once every member is up/);
    assert.equal(JSON.parse(readFileSync(`${directory}/absent.json`, 'utf8')).last.without, []);
    assert.match(await accept('none'), /Nothing was changed/);
    assert.match(await accept('3'), /It excludes node 3, .* may be lost/);
    assert.match((await runCli(['accept', directory, '--without', 'three'])).stderr, /--without.*node ids/);
    assert.is(JSON.parse((await runCli(['accept', directory, '--without', '3', '--json'])).stdout).ok, true);
    assert.match((await runCli(['accept', '--help'])).stdout, /^Usage: synod accept \[options\] <directory>/);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
});

test.run();
