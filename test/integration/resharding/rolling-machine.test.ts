/** A node that reshards while it runs keeps its machine's code, and the order of its calls. */
import { appendFileSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { shardOf } from '../../../src/api/routing.ts';
import { kv, type NodeOptions, openNode } from '../../../src/index.ts';
import { MachineModules, type UntypedMachine } from '../../support/machine-modules.ts';
import { freePorts } from '../../support/node-process.ts';
import { until } from '../../support/until.ts';

const SILENT = { debug() {}, info() {}, warn() {}, error() {} };
const counter = (release: string): string => `version: 1, init: () => new Map(), query: () => '${release}',
  apply: (counts, _, { key }) => counts.set(key, (counts.get(key) ?? 0) + 1).get(key),
  exportByKey: (counts) => counts.entries(), importByKey(counts, key, count) { counts.set(key, count); }`;

/** Creates a node with two shards, and opens it again with a wish for three. */
async function openRolling(modules: MachineModules, machine: string) {
  const members = `1@127.0.0.1:${(await freePorts(1))[0]}`;
  const settings = { id: 1, members, directory: modules.data, machine, workers: 1, timeoutMs: 60_000, logger: SILENT };
  const open = (more: NodeOptions) => openNode<UntypedMachine>({ ...settings, ...more });
  {
    await using first = await open({ shards: 2, bootstrap: true });
    await first.propose('before', null);
  }
  return await open({ shards: 3, reshard: 'rolling' });
}

const test = suite('integration: rolling resharding with a machine');

test('after the pause the node runs the code that it opened, and sends the waiting calls in order', async () => {
  using modules = new MachineModules();
  const current = join(modules.root, 'current.mjs');
  symlinkSync(modules.define(counter('opened')), current);
  await using node = await openRolling(modules, current);
  const store = kv(node);
  rmSync(current);
  symlinkSync(modules.define(counter('next')), current);
  await until(() => node.routing instanceof Promise);

  const bytes = Buffer.from('null');
  const named = node.inBytes.propose('a', bytes, { id: 'first' });
  const later = [node.propose('a', null), node.propose('a', null, { id: 'third' })];
  assert.is(store.shardOf('a'), shardOf('a', { shards: 2, byTag: true }));
  const health = (await node.inBytes.assess?.()) as { title: string };
  assert.is(health.title, 'Paused for resharding');

  await named;
  assert.equal(await Promise.all(later), [2, 3]);
  assert.is(node.status().shards.length, 3);
  assert.is(await node.read('a', null), 'opened');
});

test("the node does not pause while the machine's file differs from the code that it runs", async () => {
  using modules = new MachineModules();
  const machine = modules.define(counter('opened'));
  const text = readFileSync(machine);
  const members = (await freePorts(2)).map((port, at) => `${at + 1}@127.0.0.1:${port}`).join();
  const open = (id: number, more: NodeOptions) =>
    openNode({ id, members, directory: join(modules.root, `${id}`), shards: 2, workers: 1, logger: SILENT, ...more });
  const other = modules.define(counter('opened'));
  const nodes = await Promise.all([machine, other].map((own, at) => open(at + 1, { machine: own, bootstrap: true })));
  await Promise.all(nodes.map((node) => node.ready()));
  await Promise.all(nodes.map((node) => node.close()));

  await using node = await open(1, { machine, workers: 2, reshard: 'rolling' });
  appendFileSync(machine, '\n// edited');
  await until(() => /has changed since/.test(node.status().reshard?.detail ?? ''));
  writeFileSync(machine, text);
  await using _second = await open(2, { machine: other, workers: 2, reshard: 'rolling' });
  await until(() => node.status().workers.length === 2);
});

test.run();
