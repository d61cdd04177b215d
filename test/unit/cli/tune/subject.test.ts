/** What `synod tune` takes from its flags and from a configuration file. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { readSubject, type Subject, type SubjectFlags } from '../../../../src/cli/tune/subject.ts';
import { MachineModules } from '../../../support/machine-modules.ts';

const test = suite('cli/tune/subject');

async function subjectOf(yaml: string, flags: Partial<SubjectFlags> = {}): Promise<Subject> {
  const home = mkdtempSync(join(tmpdir(), 'synod-subject-'));
  try {
    const config = join(home, 'synod.yaml');
    writeFileSync(config, yaml);
    return await readSubject({ payload: 64, keys: 1024, config, ...flags }, 16);
  } finally {
    rmSync(home, { recursive: true });
  }
}

test("the file gives the baseline and the trials' settings, but never their directory, and a flag wins", async () => {
  const yaml = 'directory: /data\nreshard: true\nshards: 6\nworkers: 3\nreplicas: 5\nbatchBytes: 4096\n';
  const { load, baseline, unused } = await subjectOf(yaml, { replicas: 1 });
  assert.equal(load.options, { replicas: 1, batchBytes: 4096 });
  assert.equal(unused, ['directory', 'reshard']);
  assert.equal(baseline(1), { shards: 6, workers: 3 });
  assert.equal(baseline(16), { shards: 16, workers: 3 });
});

test("a node's file measures one replica, against the workers that a node would get", async () => {
  const { load, baseline, members } = await subjectOf(
    'members: 1@127.0.0.1:1,2@127.0.0.1:2\nshards: 4\nmemoryBytesMax: 0\n',
  );
  assert.equal([load.options.replicas, members, baseline(1)], [1, 2, { shards: 4, workers: 4 }]);
});

test('a machine and its command are refused without each other', async () => {
  assert.match(await subjectOf('machine: ./ledger.mjs').then(() => 'no error', String), '--command: missing');
  assert.match(await subjectOf('', { command: '1' }).then(() => 'no error', String), '--command: needs a machine');
});

test('a machine with transactions gets one shard, and a file with more is refused', async () => {
  using modules = new MachineModules();
  const flags = { machine: modules.define("state: 'store', transactions: true, apply() {}, query() {}"), command: '1' };
  const { baseline, needsOneShard } = await subjectOf('', flags);
  assert.equal([baseline(1), needsOneShard], [{ shards: 1, workers: 1 }, true]);
  assert.match(await subjectOf('shards: 2', flags).then(() => 'no error', String), 'one shard, not on 2');
});

test.run();
