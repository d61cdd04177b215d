/** An index with short and long entries answers as a sorted list of its values does. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { EXPIRING, type RangeReader } from '../../src/machine/indexes/range-reader.ts';
import { PARTS_BYTES_MAX, storedKeyAt } from '../../src/wire/kv/index-format.ts';
import { readRequest } from '../../src/wire/kv/index-request.ts';
import { effort } from '../support/effort.ts';
import { IndexedReplica, type Row } from '../support/indexed-replica.ts';

const test = suite('property long entries');
const INDEXES = { all: { of: 'v*', by: (value: [string, number]) => value } };
const title = fc
  .tuple(fc.constantFrom(0, 2, 1001, 1003, 1018, 1024, 3000), fc.constantFrom('', 'a', 'x', 'z', '題'))
  .map(([length, end]) => 'x'.repeat(length) + end);
const write = fc.tuple(fc.nat(25), fc.option(fc.tuple(title, fc.nat(2)), { nil: undefined }));
const page = fc.record({ from: title, to: title, offset: fc.nat(6), limit: fc.nat(9), reverse: fc.boolean() });
const compare = (one: string, other: string): number => Number(one > other) - Number(one < other);

test('order, ranges, counts and pages, before and after a build', async () => {
  const property = fc.property(
    fc.array(write, { size: 'medium' }),
    fc.nat(40),
    fc.array(page),
    (writes, builtAt, pages) => {
      const replica = new IndexedReplica(INDEXES);
      const values = new Map<string, [string, number]>();
      for (const [n, [id, value]] of writes.entries()) {
        if (n === builtAt) replica.build();
        replica.propose(`k${id}`, [{ name: 'v', value }]);
        if (value === undefined) values.delete(`{k${id}}v`);
        else values.set(`{k${id}}v`, value);
      }
      const rows = [...values].sort(([k, a], [l, b]) => compare(a[0], b[0]) || a[1] - b[1] || compare(k, l));
      assert.equal(replica.build().list('all', [], 2), rows);
      assert.equal(replica.list('all', [], 3, true), [...rows].reverse());
      for (const options of pages) {
        const { from, to, offset, limit, reverse } = options;
        assert.is(replica.count('all', [from]), rows.filter(([, [text]]) => text === from).length);
        const inRange = rows.filter(([, [text]]) => text >= from && text < to).map(([key]) => key);
        const found: string[] = [];
        const reader = replica.indexes.reader('all') as RangeReader;
        const total = reader.walk(readRequest('all', [], options), replica.logTimeMs, ({ bytes, length }) =>
          Boolean(found.push(Buffer.from(bytes).toString('utf8', storedKeyAt(bytes), length))),
        );
        assert.equal(
          [total, found],
          [inRange.length, (reverse ? inRange.reverse() : inRange).slice(offset, offset + limit)],
        );
      }
    },
  );
  await fc.assert(property, { numRuns: effort(30, 500) });
});

test('parts of any length have an entry, which sorts by their start', () => {
  const huge = 1n << 40_000n;
  const parts = [
    [-huge],
    [-(1n << 17_000n)],
    [1n << 16_000n],
    [1n << 17_000n],
    [huge],
    ['a'.repeat(200_000), 1],
    Array(9000).fill('b'),
    ['題'.repeat(50_000)],
  ];
  const replica = new IndexedReplica({ all: { of: 'v*', by: (n: number) => parts[n] } }).build();
  for (const value of parts.keys()) replica.propose(`k${9 - value}`, [{ name: 'v', value }]);
  assert.equal(
    (replica.list('all', [], 1) as Row[]).map(([, value]) => value),
    [...parts.keys()],
  );
  assert.throws(() => readRequest('all', ['a'.repeat(PARTS_BYTES_MAX)], {}), /at most 8192 bytes/);
});

test('a count waits for the removal of a long entry that has expired', () => {
  const replica = new IndexedReplica(INDEXES).build().fill('a', 1, { value: ['x'.repeat(2000), 0], ttlMs: 1000 });
  const reader = replica.indexes.reader('all') as RangeReader;
  const count = (logTimeMs: number): number => reader.count(readRequest('all', [], {}), logTimeMs);
  assert.equal([count(replica.logTimeMs), count(replica.logTimeMs + 5000)], [1, EXPIRING]);
});

test.run();
