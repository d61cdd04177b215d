/** The index of watched ranges agrees with a scan of them. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { KeyRange } from '../../../src/store/keyspace.ts';
import { indexedRange, RangeIndex } from '../../../src/store/range-index.ts';

const test = suite('store/range-index');

const key = fc.array(fc.constantFrom(0, 1, 200, 255), { maxLength: 3 }).map((bytes) => Uint8Array.from(bytes));
const contains = ({ from, to }: KeyRange, one: Uint8Array): boolean =>
  Buffer.compare(from, one) <= 0 && (to.length === 0 || Buffer.compare(one, to) < 0);

test('after any additions and deletions, it finds exactly the ranges of a key, and its cover includes them', async () => {
  const entries = fc.array(fc.record({ from: key, to: key, isDeleted: fc.boolean() }), { maxLength: 80, size: 'max' });
  const property = fc.property(entries, fc.array(key, { minLength: 10 }), (given, keys) => {
    const index = new RangeIndex<number>();
    for (const [i, range] of given.entries()) index.add(indexedRange(range), i);
    for (const [i, range] of given.entries()) if (range.isDeleted) index.delete(indexedRange(range), i);
    for (const one of keys) {
      const found: number[] = [];
      index.find(one, (i) => found.push(i));
      const expected = given.flatMap((range, i) => (!range.isDeleted && contains(range, one) ? [i] : []));
      assert.equal(
        found.sort((a, b) => a - b),
        expected,
      );
      const gap = index.gapAt(one);
      if (gap !== undefined) {
        assert.ok(contains(gap, one));
        assert.not(
          keys.some((other) => contains(gap, other) && index.has(other)),
          'a gap holds no indexed key',
        );
      }
      for (const countMax of [1, 16]) {
        const cover = index.cover(countMax);
        assert.ok(cover.length <= countMax && (found.length === 0 || cover.some((range) => contains(range, one))));
      }
    }
  });
  await fc.assert(property, { seed: 38, numRuns: 200 });
});

test.run();
