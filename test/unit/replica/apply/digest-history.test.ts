/** Digests are known for the last watermarks, and for no others. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { DigestHistory } from '../../../../src/replica/apply/digest-history.ts';

const test = suite('replica/apply/digest-history');

test('the last 4,096 digests are known, wherever the watermarks begin', () => {
  for (const first of [5, 2 ** 40 + 3]) {
    const book = new DigestHistory();
    for (let n = 0; n < 10_000; n++) {
      book.note(first + n, -n - 1);
      const oldest = Math.max(0, n - 4095);
      assert.ok(book.has(first + oldest) && book.has(first + n));
      assert.not(book.has(first + oldest - 1) || book.has(first + n + 1));
      assert.equal([book.get(first + oldest), book.get(first + n)], [-oldest - 1, -n - 1]);
    }
  }
});

test('a cleared history has only the digests recorded afterwards', () => {
  const book = new DigestHistory();
  book.note(1, 7);
  book.clear();
  book.note(2, 8);
  assert.equal([book.has(1), book.has(2), book.get(2)], [false, true, 8]);
});

test.run();
