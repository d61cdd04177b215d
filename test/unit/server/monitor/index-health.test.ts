import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { IndexesStatus } from '../../../../src/api/status/status.ts';
import { indexProblem, sumIndexes } from '../../../../src/server/monitor/index-health.ts';

const test = suite('server/monitor/index-health');
const BUILT = { isBuilding: false, progress: 1, isAwaited: false, isFull: false, entries: 9, bytes: 900, failures: 7 };
const replica = (unsortable: number, ...incomplete: string[]): IndexesStatus => ({ ...BUILT, unsortable, incomplete });
const problemOf = (...shards: IndexesStatus[][]): string | undefined => indexProblem(sumIndexes(shards).indexes)?.what;

test('unsortable values are summed over the shards, but not over the replicas of one', () => {
  assert.is(
    problemOf([replica(2, 'a'), replica(2, 'a')], [replica(0), replica(1, 'a')]),
    'the index a cannot sort 3 values',
  );
  assert.is(problemOf([replica(1, 'b')], [replica(1, 'a')]), 'the indexes a and b cannot sort 2 values');
  assert.is(problemOf([replica(0)]), undefined);
});

test.run();
