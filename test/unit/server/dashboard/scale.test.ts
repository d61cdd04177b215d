import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { columnsOf, scaleFor } from '../../../../src/server/dashboard/scale.ts';

const test = suite('server/dashboard/scale');

test('a scale ends at a round number above all values, grows at once and shrinks late', () => {
  assert.is(scaleFor([3, null, 7.1]), 8);
  assert.is(scaleFor([], 0), 1);
  assert.is(scaleFor([100], 60), 150);
  assert.is(scaleFor([60], 100), 100);
  assert.is(scaleFor([20], 100), 30);
});

test('many shards share columns', () => {
  assert.equal(columnsOf(64, 1000), { size: 1, columns: 64 });
  assert.equal(columnsOf(4096, 1000), { size: 32, columns: 128 });
  assert.equal(columnsOf(4096, 300), { size: 64, columns: 64 });
});

test.run();
