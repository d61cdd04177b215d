/** `synod tune --from` measures commands that need the data of a backup. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { readSubject, type SubjectFlags } from '../../../../src/cli/tune/subject.ts';
import { runTrial } from '../../../../src/cli/tune/trial.ts';
import { MachineModules } from '../../../support/machine-modules.ts';

const test = suite('cli/tune/backup-data');

const SHOP = `import { combineMachines, defineMachine, refusal } from '${new URL('../../../../src/index.js', import.meta.url)}';
const create = (state) => { state.put('n', 0); state.put('other', 0); };
const sell = (state) => { if (state.get('n') === undefined) throw refusal('ITEM', 'No such item.'); state.put('n', state.get('n') + 1); };
const kind = (apply) => defineMachine({ state: 'store', apply, query() {} });
const kinds = { 'account:': kind({ create }), 'item:': kind({ create, sell }) };
export default combineMachines({ name: 'shop', version: 1, transactions: 'partitioned', kinds });`;

async function backUp(modules: MachineModules, machine: string, keys: string[]): Promise<string> {
  const file = join(modules.root, 'backup.synod');
  await using cluster = await modules.open(machine);
  await cluster.proposeMany(keys.map((key) => [key, { type: 'create' }]));
  await cluster.backup(file);
  return file;
}

async function trial({ root }: MachineModules, flags: Partial<SubjectFlags>, shards = 1) {
  const fixed = { payload: 64, inFlight: 8, replicas: 1, durability: 'fs', command: '{"type":"sell"}' };
  const { load } = await readSubject({ ...fixed, ...flags }, 2);
  const directory = join(root, 'trial');
  const { rejectedShare } = await runTrial({ shards, workers: 1 }, load, { directory, warmMs: 0, measureMs: 20 });
  assert.not.ok(existsSync(directory));
  return { rejectedShare, keys: load.backup?.keyCount };
}

const failureOf = (work: Promise<unknown>): Promise<string> => work.then(() => 'no error', String);

test("a command goes to the backup's keys of its kind, also with another shard count, and the file is unchanged", async () => {
  using modules = new MachineModules();
  const machine = join(modules.root, 'shop.mjs');
  writeFileSync(machine, SHOP);
  const keys = Array.from({ length: 40 }, (_, n) => `{t${n % 7}}${n % 2 ? 'item' : 'account'}:${n}`);
  const from = await backUp(modules, machine, keys);
  const before = readFileSync(from);
  assert.match(await failureOf(trial(modules, { machine, keys: 8 })), /No such item.*pass --from/);
  assert.equal(await trial(modules, { machine, from, keys: 8 }, 2), { rejectedShare: 0, keys: 40 });
  assert.ok(before.equals(readFileSync(from)));
  assert.match(await failureOf(trial(modules, { from })), /--from: is a backup of a machine/);
  assert.match(await failureOf(trial(modules, { machine, from, durability: 'memory' })), /--from: needs a directory/);
  assert.match(await failureOf(trial(modules, { machine, from: '-' })), /--from: is read once/);
  assert.match(await failureOf(trial(modules, { machine, from: machine })), /not a.* backup/);
});

test('$n makes each command new, and the trial counts the commands that change nothing', async () => {
  using modules = new MachineModules();
  const machine = modules.define(`state: 'store', query() {},
    apply(state, { id = 'only' }) { if (state.get(id) === undefined) state.put(id, 1); }`);
  const from = await backUp(modules, machine, ['acme', 'zeta']);
  const unchanged = async (flags: Partial<SubjectFlags>): Promise<number | null> => {
    const { load } = await readSubject(
      { payload: 64, inFlight: 8, replicas: 1, durability: 'fs', machine, from, ...flags },
      2,
    );
    const plan = { directory: join(modules.root, 'trial'), warmMs: 0, measureMs: 20 };
    return (await runTrial({ shards: 2, workers: 1 }, load, plan)).unchangedShare;
  };
  assert.is(await unchanged({ command: '{"id":"t$n"}' }), 0);
  assert.is(await unchanged({ command: '{"id":"t$n"}', inFlight: 4352 }), 0);
  assert.is(await unchanged({ command: '{}', key: 'order:$n' }), 0);
  assert.is(await unchanged({ command: '{}' }), 1);
});

test('the keys of a plain state are named with --key', async () => {
  using modules = new MachineModules();
  const machine = modules.define(`init: () => ({}), query() {}, apply: {
    create(state, _, { key }) { state[key] = { sold: 0 }; },
    sell(state, _, { key }) { state[key].sold += 1; } }`);
  const from = await backUp(modules, machine, ['item-0', 'item-1', 'item-2']);
  assert.equal(await trial(modules, { machine, from, key: 'item-$n', keys: 3 }), { rejectedShare: 0, keys: 0 });
});

test.run();
