/** Ranges are copied exactly, whatever their size, alignment and kind of memory. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { copyRange, copyViewed } from '../../../src/base/copy-range.ts';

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

test('copyViewed copies whole words, and keeps the bits of a NaN', () => {
  const signaling = [1, 0, 0, 0, 0, 0, 0xf0, 0x7f];
  for (const count of [0, 3, 16, 39, 1000]) {
    const source = Uint8Array.from({ length: 1001 }, (_, i) => (i > 16 ? signaling[(i - 1) % 8] : i));
    const [actual, expected] = [new Uint8Array(1010), new Uint8Array(1010)];
    assert.is(copyViewed(new DataView(source.buffer), 1, new DataView(actual.buffer), 3, count), count & ~3);
    expected.set(source.subarray(1, 1 + (count & ~3)), 3);
    assert.equal(actual, expected);
  }
});

test.run();
