/** Tests the reuse of short byte arrays. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { recycle, spareCopy, spareUtf8 } from '../../../../src/machine/definition/spare-bytes.ts';

const test = suite('machine/definition/spare-bytes');

test('a recycled array is handed out once, with the new content', () => {
  const first = spareUtf8('abc');
  recycle(first);
  const copy = spareCopy(Uint8Array.of(0, 1, 2, 3, 4), 1, 4);
  const text = spareUtf8('xyz');
  assert.is(copy, first);
  assert.equal([...copy, ...text], [1, 2, 3, 120, 121, 122]);
});

test('long arrays and text beyond ASCII are copied too', () => {
  const source = new Uint8Array(200).fill(7);
  const copy = spareCopy(source, 100, 200);
  source.fill(0);
  assert.equal([...copy], new Array(100).fill(7));
  assert.equal([...spareUtf8('é')], [0xc3, 0xa9]);
});

test.run();
