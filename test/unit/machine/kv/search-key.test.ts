/** Searching by key, and by expiry and key, in the store's orders. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { KvHashTable } from '../../../../src/machine/kv/hash-table.ts';
import { SearchKey } from '../../../../src/machine/kv/search-key.ts';

const word = (text: string): Int32Array => new Int32Array(new TextEncoder().encode(text.padEnd(4, '\0')).buffer);

function store(expiries: Record<string, number>): { store: KvHashTable; blocks: number[] } {
  const made = new KvHashTable();
  const blocks = Object.entries(expiries).map(([key, expiry]) => {
    const hash = made.hash(word(key), 0, key.length);
    return made.setExpiry(made.insert(word(key), 0, key.length, hash, 4), hash, expiry);
  });
  return { store: made, blocks };
}

const test = suite('machine/kv/search-key');

test('a search by key ignores the expiry', () => {
  const { store: made, blocks } = store({ b: 5, a: 9 });
  const sought = new SearchKey([made.page(blocks[0] as number)]);
  assert.ok(sought.key(word('a'), 0, 1).compare(blocks[0] as number) < 0);
  assert.is(sought.key(word('b'), 0, 1).compare(blocks[0] as number), 0);
  assert.ok(sought.block(blocks[0] as number).compare(blocks[1] as number) > 0);
});

test('expiring keys sort by deadline and then by key', () => {
  const { store: made, blocks } = store({ b: 5, a: 9, c: 5 });
  const order: number[] = [];
  for (made.expiries.first(); made.expiries.block !== 0; made.expiries.next()) order.push(made.expiries.block);
  assert.equal(order, [blocks[0], blocks[2], blocks[1]]);
});

test.run();
