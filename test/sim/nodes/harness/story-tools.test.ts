/** The parts of the stories that need no cluster: the store's model, the coverage and the shrinker. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Coverage, formatPairs } from './coverage.ts';
import { History } from './history.ts';
import { shrink } from './shrink.ts';
import type { NodesResult } from './simulate.ts';
import { StoreModel } from './store-model.ts';

const test = suite('sim story tools');

test('the store model takes a revision from a reply only if it rises', () => {
  const model = new StoreModel();
  assert.is(model.apply({ name: 'put', keys: ['k'], values: ['1'] }, 7), 7);
  assert.ok(model.explains('k', { value: '1', revision: 7 }));
  assert.not(model.explains('k', { value: '1', revision: 8 }));
  assert.not(model.explains('k', undefined));
  assert.is(model.apply({ name: 'put', keys: ['l'], values: ['2'] }, 7), 'a revision above 7');
});

test('the store model keeps the first revision that a read shows', () => {
  const model = new StoreModel();
  const read = (revision: number) => model.apply({ name: 'get', keys: ['k'] }, { value: '2', revision });
  model.apply({ name: 'put', keys: ['k'], values: ['1'] }, 5);
  model.apply({ name: 'increment', keys: ['k'], values: ['1'] });
  const overtaken = model.clone();
  assert.equal([read(9), read(6)], new Array(2).fill({ value: '2', revision: 9 }));
  assert.is(model.apply({ name: 'put', keys: ['l'], values: ['1'] }, 6), 'a revision above 9');
  overtaken.apply({ name: 'put', keys: ['l'], values: ['1'] }, 8);
  assert.equal(
    [7, 9, 6].map((revision) => overtaken.explains('k', { value: '2', revision })),
    [true, false, true],
  );
});

test('the store model notices a change that a watch skips', () => {
  const model = new StoreModel();
  for (const revision of [1, 2, 3]) model.apply({ name: 'put', keys: ['k'], values: [`${revision}`] }, revision);
  const change = (revision: number) => ({ type: 'put', key: 'k', value: `${revision}`, revision });
  assert.equal(model.apply({ name: 'watch', keys: [''], after: 1 }, [change(3)]), [change(2)]);
});

test('only a write that is in flight at the end of a repair may follow a later one', () => {
  for (const isInFlight of [true, false]) {
    const failures: string[] = [];
    const history = new History((text) => failures.push(text));
    history.suspend(history.floors);
    const early = history.beginWrite(1, 'k');
    if (!isInFlight) early.onRevision(3);
    history.resume();
    history.beginWrite(2, 'k').onRevision(2);
    history.beginRead(2, 'k')({ value: early.value, revision: 3 });
    assert.equal(failures, isInFlight ? [] : ['node 2 read v1 from k, after v2 was acknowledged']);
  }
});

test('two features count as a pair only while both are in use', async () => {
  const coverage = new Coverage();
  await coverage.during('a', () => coverage.during('b', async () => {}));
  coverage.begin('c');
  assert.equal(coverage.pairs, { 'a + a': 1, 'b + b': 1, 'a + b': 1, 'c + c': 1 });
  const table = formatPairs(['a', 'b', 'c'], coverage.pairs, (_one, other) => other !== 'a');
  assert.match(table.split('\n')[2], /3 c +\. +0 +1$/);
});

test('shrinking keeps the parts that the same violation needs', async () => {
  const run = async (without: readonly string[]): Promise<NodesResult> => {
    const parts = ['locks', 'queues', 'machine', '1', '2', '3'].filter((part) => !without.includes(part));
    const text = parts.includes('2') ? `node ${parts.length} has forked: at slot ${parts.length}` : 'something else';
    return { parts, violation: parts.includes('locks') ? `1.000 s: ${text}` : '' } as NodesResult;
  };
  const { result } = await shrink(await run([]), [], run);
  assert.equal(result.parts, ['locks', '2']);
});

test.run();
