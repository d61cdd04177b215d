/** Jest deletes `*.snap` files, so a start renames them to `*.snapshot`. Offline tools read them as they are. */
import { rejects } from 'node:assert';
import { readdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { backupStopped } from '../../../src/backup/offline-source.ts';
import { writeBackup } from '../../../src/backup/writer.ts';
import { openCluster, openNode, restore } from '../../../src/index.ts';
import { inspectSnapshots } from '../../../src/storage/snapshot/inspect.ts';
import { MachineModules, type UntypedMachine } from '../../support/machine-modules.ts';
import { freePorts } from '../../support/node-process.ts';

const COUNTER = `name: 'counter', version: 1, init: () => ({ count: 0 }), apply: (state) => ++state.count, query: (state) => state.count`;
const SETTINGS = { shards: 1, snapshotsKept: 1, timeoutMs: 120_000, spinUs: 0 };

const test = suite('integration/durability/snapshot-names');

function filesEndingIn(directory: string, ending: string): string[] {
  const names = readdirSync(directory, { recursive: true }) as string[];
  return names.filter((name) => name.endsWith(ending)).map((name) => join(directory, name));
}

function countNames(directory: string): { current: number; legacy: number } {
  return { current: filesEndingIn(directory, '.snapshot').length, legacy: filesEndingIn(directory, '.snap').length };
}

function giveLegacyNames(directory: string): void {
  for (const path of filesEndingIn(directory, '.snapshot')) renameSync(path, path.replace(/shot$/, ''));
}

test('snapshots named .snap are listed and backed up unchanged, and a start renames them', async () => {
  using scratch = new MachineModules();
  const [port] = await freePorts(1);
  const options = { ...SETTINGS, machine: scratch.define(COUNTER), rewindMs: 0, id: 1, members: `1@127.0.0.1:${port}` };
  const [backup, second, third] = ['backup', 'second', 'third'].map((name) => join(scratch.root, name));
  {
    await using node = await openNode<UntypedMachine>({ ...options, directory: scratch.data, bootstrap: true });
    await node.propose('key', null);
    await node.backup(backup);
  }
  // A restored directory has no log from which the state could be replayed.
  await restore(backup, second);
  giveLegacyNames(second);
  assert.equal(
    inspectSnapshots(second, 0).map(({ state }) => state),
    ['published'],
  );
  {
    await using node = await openNode<UntypedMachine>({ ...options, directory: second });
    assert.equal(countNames(second), { current: 1, legacy: 0 });
    assert.is(await node.propose('key', null), 2);
  }
  assert.equal(countNames(second), { current: 1, legacy: 0 });
  giveLegacyNames(second);
  await writeBackup(backupStopped(second, {}), backup);
  assert.equal(countNames(second), { current: 0, legacy: 1 });
  await restore(backup, third);
  assert.equal(countNames(third), { current: 1, legacy: 0 });
  await using node = await openNode<UntypedMachine>({ ...options, directory: third });
  assert.is(await node.read('key', null), 2);
});

test('if no replica has a snapshot for its truncated log, the open fails and names the shard', async () => {
  using scratch = new MachineModules();
  const options = { ...SETTINGS, machine: scratch.define(COUNTER), directory: scratch.data };
  const backup = join(scratch.root, 'backup');
  {
    await using source = await openCluster<UntypedMachine>({
      ...options,
      replicas: 1,
      directory: join(scratch.root, 'source'),
    });
    await source.backup(backup);
  }
  await restore(backup, scratch.data);
  await (await openCluster(options)).close();
  for (const path of filesEndingIn(scratch.data, '.snapshot')) rmSync(path);
  const logger = { debug: () => {}, info: () => {}, warn: () => {}, error: () => {} };
  await rejects(openCluster({ ...options, logger }), {
    code: 'ERR_SYNOD_SNAPSHOT_DAMAGED',
    message: /shard 0 .*replicas 0, 1 and 2.*Restore the snapshot files/,
  });
});

test.run();
