import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ago, bytes, milliseconds, short } from '../../../../src/server/dashboard/format.ts';

const test = suite('server/dashboard/format');

test('figures keep about three digits', () => {
  assert.equal([0.041, 2.34, 41.7].map(milliseconds), ['0.04 ms', '2.3 ms', '42 ms']);
  assert.equal([950, 12_345, 2.5e6].map(short), ['950', '12.3k', '2.5M']);
  assert.equal([800, 5_600_000, 3.2e9, 1.5e12].map(bytes), ['1 kB', '5.6 MB', '3.2 GB', '1.5 TB']);
});

test('durations are shown in a natural unit', () => {
  assert.equal([-5, 61_000, 600_000, 7_200_000, 4 * 86_400_000].map(ago), ['0 s', '61 s', '10 min', '2 h', '4 days']);
});

test.run();
