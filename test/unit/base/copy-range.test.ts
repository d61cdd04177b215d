/** Ranges are copied exactly, whatever their size, alignment and kind of memory. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { copyRange } from '../../../src/base/copy-range.ts';

const test = suite('base/copy-range');

test('it copies the range and touches nothing else', () => {
  for (const Memory of [ArrayBuffer, SharedArrayBuffer])
    for (const count of [0, 1, 511, 512, 1997, 2000])
      for (const to of [0, 3]) {
        const source = new Uint8Array(new Memory(2005), 5);
        for (let i = 0; i < source.length; i++) source[i] = 1 + (i % 251);
        const from = Math.min(2, source.length - count);
        const [actual, expected] = [0, 1].map(() => new Uint8Array(new Memory(2100), 7));
        copyRange(source, from, actual, to, count);
        expected.set(source.subarray(from, from + count), to);
        assert.is(Buffer.compare(actual, expected), 0);
      }
});

test.run();
