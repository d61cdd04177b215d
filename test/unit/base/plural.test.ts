/** Counts in messages. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { plural } from '../../../src/base/plural.ts';

const test = suite('base/plural');

test('only a count of one takes the singular', () => {
  assert.equal(
    [0, 1, 2, 16_384].map((count) => plural(count, 'shard')),
    ['0 shards', '1 shard', '2 shards', '16384 shards'],
  );
});

test.run();
