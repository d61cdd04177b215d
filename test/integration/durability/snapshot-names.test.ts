/** Jest deletes `*.snap` files. Their loss is explained, and the name `*.snapshot` works wherever snapshots are read. */
import { rejects } from 'node:assert';
import { readdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { backupStopped } from '../../../src/engine/backup/offline-source.ts';
import { writeBackup } from '../../../src/engine/backup/writer.ts';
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

function renameAll(directory: string): void {
  for (const path of filesEndingIn(directory, '.snap')) renameSync(path, `${path}shot`);
}

test('snapshots named .snapshot are listed, loaded, backed up and pruned, and new ones are named .snap', async () => {
  using scratch = new MachineModules();
  const [port] = await freePorts(1);
  const options = { ...SETTINGS, machine: scratch.define(COUNTER), id: 1, members: `1@127.0.0.1:${port}` };
  const [backup, second, third] = ['backup', 'second', 'third'].map((name) => join(scratch.root, name));
  {
    await using node = await openNode<UntypedMachine>({ ...options, directory: scratch.data, bootstrap: true });
    await node.propose('key', null);
    await node.backup(backup);
  }
  // A restored directory has no log from which the state could be replayed.
  await restore(backup, second);
  renameAll(second);
  assert.equal(
    inspectSnapshots(second, 0).map(({ state }) => state),
    ['published'],
  );
  {
    await using node = await openNode<UntypedMachine>({ ...options, directory: second });
    assert.is(await node.propose('key', null), 2);
  }
  assert.equal([filesEndingIn(second, '.snapshot').length, filesEndingIn(second, '.snap').length], [0, 1]);
  renameAll(second);
  await writeBackup(backupStopped(second, {}), backup);
  await restore(backup, third);
  await using node = await openNode<UntypedMachine>({ ...options, directory: third });
  assert.is(await node.read('key', null), 2);
});

test('if no replica has a snapshot for its truncated log, the open fails and names Jest', async () => {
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
  for (const path of filesEndingIn(scratch.data, '.snap')) rmSync(path);
  const logger = { debug: () => {}, info: () => {}, warn: () => {}, error: () => {} };
  await rejects(openCluster({ ...options, logger }), {
    code: 'ERR_SYNOD_SNAPSHOT_DAMAGED',
    message: /shard 0 .*replicas 0, 1 and 2.*jest -u/,
  });
});

test.run();
