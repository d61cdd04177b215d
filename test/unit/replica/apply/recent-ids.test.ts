/** Recent ids are kept until newer ones replace them. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { RecentIds } from '../../../../src/replica/apply/recent-ids.ts';

const test = suite('replica/apply/recent-ids');

test('recent ids are matched on both words until they are deleted', () => {
  const names = new RecentIds(3);
  const known = (): number[] => [1, 2, 3, 4].filter((low) => names.has(low, -low));
  assert.equal(known(), []);
  for (const low of [1, 2, 3, 4]) names.add(low, -low);
  assert.equal(known(), [2, 3, 4]);
  assert.not(names.has(2, -3) || names.has(-2, 3));
  names.delete(3, -3);
  assert.equal(known(), [2, 4]);
});

test.run();
