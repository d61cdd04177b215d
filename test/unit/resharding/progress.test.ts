/** The lines that resharding logs. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ReshardProgress } from '../../../src/resharding/progress.ts';

const test = suite('resharding/progress');

test('a line names the shard counts, or the workers if the count stays', () => {
  const lines: string[] = [];
  for (const from of [2, 5]) new ReshardProgress(undefined, from, 5, (line) => lines.push(line)).begin('done');
  assert.equal(lines, ['Resharding from 2 to 5 shards: done.', 'Resharding to change the number of workers: done.']);
});

test.run();
