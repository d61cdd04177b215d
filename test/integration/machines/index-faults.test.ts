/** Values that are outside an index's range or filter, as handles, queries and subscriptions see them. */
import { rejects } from 'node:assert';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { defineMachine } from '../../../src/index.ts';
import { openTestCluster } from '../../../src/testing/index.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: the machine has no types
type Any = any;

const test = suite('integration: faults in indexed values');
const logger = { debug() {}, info() {}, warn() {}, error() {} };
const machine: Any = defineMachine({
  state: 'store',
  transactions: true,
  apply: (state: Any, task: Any) => state.put('task', task),
  query: (_state: Any, bounds: Any, { index }: Any) =>
    index('byDue')
      .list([], bounds)
      .map(({ key }: Any) => key),
  indexes: { byDue: { of: 'task', by: ({ plan }: Any) => [plan.dueAt] }, all: { of: 'task' } },
});
const open = (): Promise<Any> => openTestCluster({ machine, logger, timeoutMs: 120_000 });

test('a subscription to a range with one bound follows the values that enter and leave its type', async () => {
  await using db = await open();
  await db.propose('someday', { plan: {} });
  await db.propose('late', { plan: { dueAt: 1 } });
  await using overdue = db.subscribe('site', { to: 5 });
  const after = async (key: string, dueAt: unknown) =>
    (await Promise.all([overdue.next(), db.propose(key, { plan: { dueAt } })]))[0].value;
  assert.equal((await overdue.next()).value, ['late']);
  assert.equal(await after('someday', -7), ['someday', 'late']);
  assert.equal(await after('late', null), ['someday']);
  assert.equal(await after('someday', null), []);
});

test('a test cluster fails the reads of an index while its by throws for a value', async () => {
  await using db = await open();
  await db.propose('odd', { plan: { dueAt: {} } });
  await db.propose('draft', {});
  const message = /the index "byDue" cannot sort the value "task" of "draft", and leaves it out: .*dueAt/;
  await rejects(db.index('byDue').count([]), { code: 'ERR_SYNOD_MACHINE_FAILED', message });
  await rejects(db.read('site', {}), { code: 'ERR_SYNOD_MACHINE_BUG', message });
  assert.is(await db.index('all').count([]), 2);
  await db.propose('draft', { plan: { dueAt: 1 } });
  assert.equal(await db.read('site', {}), ['odd', 'draft']);
});

test('a query fails if the part that orders its list is sortable in no entry', async () => {
  await using db = await open();
  for (const key of ['a', 'b']) await db.propose(key, { plan: { dueAt: {} } });
  await rejects(db.read('site', {}), { machineCode: 'ERR_SYNOD_KEY', message: /cannot sort part 1/ });
});

test.run();
