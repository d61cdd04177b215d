/** Chunks are joined in a buffer of about their size. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { GrowingBytes } from '../../../src/base/growing-bytes.ts';

const test = suite('base/growing-bytes');

test('it returns what was added, also after a chunk was overwritten or more was added than expected', async () => {
  const property = fc.property(fc.array(fc.uint8Array()), fc.nat(100), (chunks, expectedMax) => {
    const [bytes, joined] = [new GrowingBytes(expectedMax), Buffer.concat(chunks)];
    for (const chunk of chunks) {
      const reused = chunk.slice();
      bytes.add(reused);
      reused.fill(0);
    }
    const taken = bytes.take();
    bytes.add(Uint8Array.of(1, 2));
    assert.equal([taken, [...bytes.take()]], [joined, [1, 2]]);
  });
  await fc.assert(property, { seed: 1 });
});

test('single bytes take at most twice their size, and no more than was expected', () => {
  for (const [expectedMax, heldMax] of [
    [Number.POSITIVE_INFINITY, 200_000],
    [100_000, 100_000],
  ]) {
    const bytes = new GrowingBytes(expectedMax);
    for (let i = 0; i < 100_000; i++) bytes.add(Uint8Array.of(i));
    assert.ok(bytes.take().buffer.byteLength <= heldMax);
  }
});

test.run();
