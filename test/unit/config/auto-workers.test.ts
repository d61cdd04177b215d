import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { autoWorkers, type WorkerDemand } from '../../../src/config/auto-workers.ts';

const test = suite('config/auto-workers');

const CLUSTER: WorkerDemand = {
  machine: './m.js',
  shards: 16,
  replicas: 3,
  logs: undefined,
  cores: 64,
  budgetBytes: 0,
};
const NODE = { ...CLUSTER, replicas: undefined };
const byCores = (demand: WorkerDemand): number[] =>
  [1, 2, 4, 8, 16, 64].map((cores) => autoWorkers({ ...demand, cores }));

test("a user's machine gets the cores that its replicas and the application leave, up to the shards", () => {
  assert.equal(byCores(CLUSTER), [1, 1, 1, 2, 4, 16]);
  assert.equal(byCores({ ...CLUSTER, replicas: 1 }), [1, 1, 3, 6, 8, 16]);
  assert.equal(byCores(NODE), [1, 2, 4, 8, 16, 16]);
});

test('kv gets one worker in a cluster, and one per four cores in a node', () => {
  assert.equal(byCores({ ...CLUSTER, machine: 'kv' }), [1, 1, 1, 1, 1, 1]);
  assert.equal(byCores({ ...NODE, machine: 'kv' }), [1, 1, 1, 2, 4, 16]);
});

test('an existing directory gets as many workers as it has logs, if the cores allow', () => {
  assert.equal(byCores({ ...CLUSTER, logs: 1 }), [1, 1, 1, 1, 1, 1]);
  assert.equal(byCores({ ...NODE, machine: 'kv', logs: 3 }), [1, 2, 3, 3, 3, 3]);
});

test('a small memory budget is not spent on threads', () => {
  const within = (gib: number): number => autoWorkers({ ...CLUSTER, budgetBytes: gib * 2 ** 30 });
  assert.equal([0.25, 2, 8, 32].map(within), [1, 1, 4, 16]);
});

test('a cluster whose address space is limited keeps one worker per replica', () => {
  assert.is(autoWorkers(CLUSTER, 2 ** 34), 1);
});

test('the result is a valid value of the setting on any host', () => {
  assert.is(autoWorkers({ ...NODE, shards: 1024, cores: 256 }), 64);
});

test.run();
