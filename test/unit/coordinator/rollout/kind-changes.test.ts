/** A node's kinds are compared with its directory and with its peers, at the active version. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { machineConflict } from '../../../../src/api/machine-identity.ts';
import { LATEST_LEVEL } from '../../../../src/base/rules.ts';
import type { Slot } from '../../../../src/base/types.ts';
import { validateNodeOptions } from '../../../../src/config/index.ts';
import { MachineDeployment } from '../../../../src/coordinator/rollout/machine-deployment.ts';
import { combineMachines } from '../../../../src/machine/combine-machines.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { snapshotPath } from '../../../../src/storage/snapshot/file-store.ts';

const test = suite('coordinator/rollout/kind-changes');

const kind = defineMachine({ state: 'store', apply: {}, query() {} });
const PEERS = '1@127.0.0.1:1,2@127.0.0.1:2';
let directory = '';
test.before.each(() => {
  directory = mkdtempSync(join(tmpdir(), 'synod-kinds-'));
});
test.after.each(() => rmSync(directory, { recursive: true, force: true }));

/** Without `prefixes`, the machine is not combined. */
function open(version: number, prefixes?: string[], more: object = {}, settings: object = {}): MachineDeployment {
  const kinds = Object.fromEntries((prefixes ?? []).map((prefix) => [prefix, kind]));
  const { definition } = prefixes === undefined ? kind : combineMachines({ name: 'shop', version, kinds, ...more });
  const config = validateNodeOptions({ id: 1, members: PEERS, directory, machine: './shop.mjs', ...settings });
  const identity = { kind: 'store', name: 'shop', version } as const;
  const deployment = new MachineDeployment(
    config,
    { identity, definition, isDistinctFromKv: true, latestLevel: LATEST_LEVEL, stateProblem: undefined },
    true,
  );
  deployment.record();
  return deployment;
}

test('a kind needs a new version and since, and a rollback before the switch still starts', () => {
  open(1).noteActive(1);
  for (const version of [1, 2]) assert.throws(() => open(version, ['', 'a:']), /version: 2 and since: \{ 'a:': 2 \}/);
  assert.throws(() => open(1, ['', 'a:'], { since: { 'a:': 1 } }), /would diverge/);
  open(2, ['', 'a:'], { since: { 'a:': 2 } });
  open(1);
  open(2, ['', 'a:'], { since: { 'a:': 2 } }).noteActive(2);
  open(2, ['a:', '']);
  assert.throws(() => open(2), /version: 3 and until: \{ 'a:': 3 \}/);
});

test('a kind leaves through until, and its code may go after the switch', () => {
  open(1, ['a:', 'b:']).noteActive(1);
  const ending = open(2, ['a:', 'b:'], { until: { 'b:': 2 } });
  assert.throws(() => open(2, ['a:']), /Put 'b:' back.*until: \{ 'b:': 2 \}/);
  ending.noteActive(2);
  open(2, ['a:']);
});

test('the kinds may change before the first switch, and in a node without peers', () => {
  open(1, ['a:']);
  open(1, ['b:']).noteActive(1);
  open(1, ['c:'], {}, { members: '1@127.0.0.1:1' });
  assert.throws(() => open(1, ['b:']), /has the kinds 'c:'/);
});

test('a directory without data takes any kinds after a start with the module of one kind', () => {
  open(0);
  assert.is(open(1, ['a:', 'b:']).setup.beganVersioned, true);
});

test('the data of a machine without a version needs since', () => {
  open(0);
  const folder = join(directory, 'snapshots', 'group-0');
  mkdirSync(folder, { recursive: true });
  writeFileSync(snapshotPath(folder, 1 as Slot), '');
  assert.throws(() => open(1, ['', 'a:']), /version: 1 and since: \{ 'a:': 1 \}/);
});

test('peers refuse a node without data whose kinds differ', () => {
  const fresh = (version: number, prefixes?: string[], more?: object) =>
    open(version, prefixes, more, { durability: 'memory' }).announced;
  const running = { ...fresh(1), activeVersion: 1 };
  const [withA, withB] = ['a:', 'b:'].map((prefix) => fresh(2, ['', prefix], { since: { [prefix]: 2 } }));
  for (const fitting of [withA, fresh(1, [''])]) assert.is(machineConflict(running, fitting), undefined);
  assert.match(`${machineConflict(running, fresh(2, ['', 'a:']))}`, /kinds differ/);
  assert.match(`${machineConflict(withA, withB)}`, /kinds differ/);
  assert.is(machineConflict({ ...withA, activeVersion: 2 }, fresh(2, ['', 'a:'])), undefined);
});

test.run();
