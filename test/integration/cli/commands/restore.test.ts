/** `synod restore` as an operator meets it. */
import { existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { backupOf, KvShard } from '../../../support/backup-kit.ts';
import { runCli } from '../../../support/run-cli.ts';

const test = suite('cli/commands/restore');

test('restore creates a directory and prints its start command, and rejects invalid input', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'synod-cli-restore-'));
  const run = (...args: string[]) => runCli(['restore', ...args], { directory });
  try {
    writeFileSync(join(directory, 'file'), await backupOf(new KvShard({ a: '1' }), new KvShard()));
    assert.match(
      (await run('file', 'data')).stdout,
      /^data: 2 shards from a backup taken at 20.*\n {2}synod node --id 1 .*--directory data\n.* its own --id.*\n$/,
    );
    assert.equal(readdirSync(join(directory, 'data')).sort(), ['restored.json', 'snapshots']);
    const again = await run('file', 'data');
    assert.is(again.code, 1);
    assert.match(again.stderr, /ERR_SYNOD_DIRECTORY_MISMATCH: .*data holds restored.json/);
    assert.is(JSON.parse((await run('file', 'second', '--json')).stdout).shards, 2);
    writeFileSync(join(directory, 'text'), 'nothing of the kind');
    assert.match((await run('text', 'third')).stderr, /ERR_SYNOD_BACKUP/);
    assert.not(existsSync(join(directory, 'third')));
    assert.is((await run('file')).code, 2);
    assert.match((await run('--help')).stdout, /^Usage: synod restore \[options\] <file> <directory>/);
  } finally {
    rmSync(directory, { recursive: true });
  }
});

test.run();
