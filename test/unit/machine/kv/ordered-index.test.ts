/** Compares the ordered index with a sorted array. In these tests a block is a number that sorts by its value. */
import fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LEAF_BLOCKS, OrderedIndex } from '../../../../src/machine/kv/ordered-index.ts';

const sought = (wanted: number) => ({ compare: (block: number): number => wanted - block });

function all(order: OrderedIndex): number[] {
  const blocks: number[] = [];
  for (order.first(); order.block !== 0; order.next()) blocks.push(order.block);
  return blocks;
}

const add = (order: OrderedIndex, block: number): void => {
  if (!order.seek(sought(block))) order.add(block);
};

const remove = (order: OrderedIndex, block: number): void => {
  if (order.seek(sought(block))) order.drop();
};

const test = suite('machine/kv/ordered-index');

test('the index keeps blocks in order under any sequence of changes', () => {
  const step = fc.record({ from: fc.integer({ min: 1, max: 3000 }), count: fc.nat(700), isRemoval: fc.boolean() });
  fc.assert(
    fc.property(fc.array(step, { maxLength: 12 }), (steps) => {
      const order = new OrderedIndex();
      const model = new Set<number>();
      for (const { from, count, isRemoval } of steps) {
        for (let i = 0; i < count; i++) {
          const block = 1 + ((from + i * 7) % 3000);
          if (isRemoval) model.delete(block);
          else model.add(block);
          (isRemoval ? remove : add)(order, block);
        }
        const expected = [...model].sort((a, b) => a - b);
        assert.equal(all(order), expected);
        assert.is(order.count, expected.length);
        order.seek(sought(from));
        assert.is(order.rank, expected.filter((block) => block < from).length);
      }
    }),
    { numRuns: 100 },
  );
});

test('the index can be walked backwards across leaves', () => {
  const order = new OrderedIndex();
  for (let block = 1; block <= 3 * LEAF_BLOCKS; block++) add(order, block);
  order.last();
  for (let block = 3 * LEAF_BLOCKS; block > 0; block--) assert.is(order.previous(), block);
  assert.is(order.previous(), 0);
});

test('a moved block keeps its position, and a block that was not found cannot be removed', () => {
  const order = new OrderedIndex();
  for (const block of [10, 20, 30]) add(order, block);
  order.seek(sought(20));
  order.replace(21);
  assert.equal(all(order), [10, 21, 30]);
  order.last();
  assert.throws(() => order.drop(), /must be found/);
  order.clear();
  assert.equal(all(order), []);
});

test.run();
