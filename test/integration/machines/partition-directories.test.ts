/** The choice of partitions is fixed for the life of a cluster, while its shard count and version are not. */
import { rejects } from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type AnnouncedMachine, machineConflict } from '../../../src/api/machine-identity.ts';
import { acceptedKeys } from '../../../src/cli/load/user-commands.ts';
import { kv, openCluster, restore } from '../../../src/index.ts';
import { MachineModules } from '../../support/machine-modules.ts';
import { unpackFixture } from '../../support/stored-directory.ts';

const test = suite('integration: directories with partitions');
const urlOf = (query: string): string => new URL(`../../support/tenant-machine.js?${query}`, import.meta.url).href;
const [PARTITIONED, ONE_SHARD, LATER] = ['version=1', 'oneShard', 'version=2'].map(urlOf);

test('a directory or a backup is refused with the other choice, and still opens with its own', async () => {
  for (const [own, other] of [
    [PARTITIONED, ONE_SHARD],
    [ONE_SHARD, PARTITIONED],
  ]) {
    using scratch = new MachineModules();
    const key = own === PARTITIONED ? '{a}k' : 'k';
    const [backup, restored] = ['backup', 'restored'].map((name) => join(scratch.root, name));
    {
      await using db = await scratch.open(own);
      await db.propose(key, { put: 1 });
      await db.backup(backup);
    }
    await rejects(restore(backup, restored, { shards: 2, machine: other }), /one shard|cannot be added or removed/);
    await restore(backup, restored);
    for (const directory of [scratch.data, restored]) {
      await rejects(scratch.open(other, { directory }), {
        code: 'ERR_SYNOD_DIRECTORY_MISMATCH',
        message: /cannot be added or removed.*copy the data/,
      });
      await using db = await scratch.open(own, { directory });
      assert.is(await db.read(key, 'n'), 1);
    }
  }
});

test('the option is refused in a definition that has not come from combineMachines', async () => {
  using scratch = new MachineModules();
  const file = scratch.define("state: 'store', apply() {}, query() {}");
  const earlier = join(scratch.root, 'earlier.mjs');
  const source = `import machine from '${pathToFileURL(file)}';
    export default { ...machine, definition: { ...machine.definition, transactions: 'partitioned' } };`;
  writeFileSync(earlier, source);
  await rejects(scratch.open(earlier), { code: 'ERR_SYNOD_MACHINE_MODULE', message: /only combineMachines takes/ });
});

test('a peer with the other choice is refused', () => {
  const announced = (kind: string) => ({ kind, name: 'tenants', version: 1, isInstalled: true }) as AnnouncedMachine;
  assert.match(machineConflict(announced('store'), announced('partitioned')) ?? '', 'cannot be added or removed');
});

test('a cluster without hash tags is refused, and still opens without the machine', async () => {
  using scratch = new MachineModules();
  unpackFixture('cluster-4fc4c1e.br', scratch.data);
  await rejects(openCluster({ machine: PARTITIONED, directory: scratch.data }), /without hash tags/);
  await using cluster = await openCluster({ directory: scratch.data });
  assert.is((await cluster.routing).byTag, false);
});

test('a migration visits each local key once, and none of the keys of the store', async () => {
  using scratch = new MachineModules();
  const keys = ['a', 'ab', 'ü'].flatMap((name) => ['k', 'k1', 'ü'].map((key) => [name, key, null]));
  const others = ['{a}', '{a}lock', '{a}{}x', '{a}{open'];
  {
    await using db = await scratch.open(PARTITIONED, { shards: 2 });
    for (const [name, key] of keys) await db.propose(`{${name}}${key}`, { put: 1 });
    for (const key of others) await kv(db, { machineValues: true }).put(key, 'text');
  }
  await using db = await scratch.open(LATER, { shards: 2 });
  assert.equal(await Promise.all(keys.map(([name, key]) => db.read(`{${name}}${key}`, 'migrated'))), keys);
  assert.is(await kv(db, { machineValues: true }).count('{'), 2 * keys.length + others.length);
});

test('a measurement spreads its keys over partitions', async () => {
  const keyAt = await acceptedKeys(PARTITIONED, async () => {});
  assert.equal([keyAt('k', 0), keyAt('k', 1), keyAt('l', 1024)], ['{p0}k', '{p1}k', '{p0}l']);
});

test.run();
