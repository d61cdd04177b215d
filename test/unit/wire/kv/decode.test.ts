/** Checks the decoders against replies that are built by hand from the documented layout. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { RangePage, readAtomic, readHistory, readPage, readRange } from '../../../../src/wire/kv/decode.ts';
import { bytes } from '../../../support/upgraded-kv.ts';

const answer = (...words: number[]): Uint8Array => new Uint8Array(Int32Array.from(words).buffer);
const A = 65;

const test = suite('wire/kv/decode');

test('results follow the indexes of the failed checks', () => {
  const { status, revision, failed, results } = readAtomic(answer(2, 2, 7, 1, 0, 3, 0, 1, 5, 0, A));
  assert.equal([status, revision, failed], [2, 2 ** 32 + 7, [0, 3]]);
  assert.equal(results, [{ status: 0, revision: 5, value: bytes('A') }]);
  assert.equal(readAtomic(answer(3, 0, 7, 0)), { status: 3, revision: 7, failed: [], results: [] });
});

test('entries and changes are decoded as copies with their revisions', () => {
  const entry = { key: bytes('A'), value: bytes('AA'), revision: 9 };
  const page = answer(0, 1, 9, 0, 1, 0, 1, 2, 9, 0, A, A | (A << 8));
  assert.equal(readRange(page), { status: 0, revision: 9, count: 1, hasMore: true, entries: [entry] });
  const changes = answer(0, 1, 9, 0, 0, 0, 1 | (1 << 8), 2, 9, 0, A, A | (A << 8));
  assert.equal(readHistory(changes), { status: 0, revision: 9, hasMore: false, changes: [{ kind: 1, ...entry }] });
});

test('a page is read in place, as strings or as copies', () => {
  const page = new RangePage(
    answer(0, 2, 9, 0, 1, 0, 1, 2, 9, 1, A, A | (A << 8), 3, 0, 8, 0, A | (A << 8) | (A << 16)),
  );
  assert.equal([page.status, page.hasMore, page.isLast, page.isAtEnd], [0, true, false, false]);
  assert.equal([page.keyText, page.valueText, page.revision], ['A', 'AA', 2 ** 32 + 9]);
  assert.equal([page.key, page.value], [bytes('A'), bytes('AA')]);
  const first = new RangePage(answer(0, 1, 9, 0, 0, 0, 1, 0, 9, 0, A));
  page.next();
  assert.equal([page.keyText, page.valueText, page.isLast], ['AAA', '', true]);
  assert.ok(page.compare(first) > 0 && first.compare(page) < 0 && first.compare(first) === 0);
  assert.ok(new RangePage(answer(4, 0, 0, 0)).isAtEnd);
});

test('pages that share a block each keep their own reply, after its source has been overwritten', () => {
  const source = new Uint8Array(8192);
  const textOf = (n: number): string => 'A'.repeat(n % 100 === 0 ? 5000 : 4 * (n % 7));
  const pages = Array.from({ length: 1000 }, (_, n) => {
    const reply = Buffer.concat([answer(0, 1, n, 0, n & 1, 0, 1, textOf(n).length, n, 0, A), bytes(textOf(n))]);
    source.fill(0xff).set(reply, 3);
    return readPage(source, 3, reply.length);
  });
  for (const [n, page] of pages.entries()) {
    assert.equal([page.hasMore, page.isLast, page.revision, page.shardRevision], [n % 2 === 1, true, n, n]);
    assert.equal([page.keyText, page.valueText, page.value], ['A', textOf(n), bytes(textOf(n))]);
    page.next();
    assert.ok(page.isAtEnd);
  }
});

test('an error reply has only a header', () => {
  assert.equal(readRange(answer(4, 0, 0, 0)), { status: 4, revision: 0, count: 0, hasMore: false, entries: [] });
  assert.equal(readHistory(answer(4, 0, 0, 0)), { status: 4, revision: 0, hasMore: false, changes: [] });
});

test('a page returns strings of every script and length, in any order of access', async () => {
  const text = fc.oneof(fc.string({ maxLength: 300, size: 'max' }), fc.string({ unit: 'binary' }));
  const inWords = (one: string) => Buffer.concat([Buffer.from(one)], (Buffer.byteLength(one) + 3) & ~3);
  const entryOf = (texts: string[]) => [
    answer(...texts.map((one) => Buffer.byteLength(one)), -1, 0),
    ...texts.map(inWords),
  ];
  await fc.assert(
    fc.property(fc.array(fc.tuple(text, text), { maxLength: 40, size: 'max' }), (entries) => {
      const page = new RangePage(Buffer.concat([answer(0, entries.length, 0, 0, 0, 0), ...entries.flatMap(entryOf)]));
      for (const [key, value] of entries) {
        assert.equal([page.valueText, page.keyText], [value, key]);
        page.next();
      }
    }),
  );
});

test.run();
