/** Size classes of blocks, and the order of keys by their bytes. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { classOf, classWords, compareKeys, lastWord } from '../../../../src/machine/kv/block.ts';

const wordsOf = (key: Uint8Array, filler: number): Int32Array => {
  const bytes = new Uint8Array((key.length + 7) & ~3).fill(filler);
  bytes.set(key);
  return new Int32Array(bytes.buffer);
};

const test = suite('machine/kv/block');

test('a size class fits its block and wastes at most a fifth', () => {
  for (const words of [1, 16, 17, 33, 48, 49, 65, 80, 81, 97, 129, 1000, 2 ** 18 + 4096]) {
    const fine = classWords(classOf(words));
    assert.ok(fine >= words && fine <= Math.max(16, 1.25 * words + 1) && fine % 4 === 0, `${words} in ${fine}`);
  }
});

test('keys compare bytewise, whatever bytes follow them', async () => {
  const key = fc.uint8Array({ maxLength: 10, max: 3 });
  await fc.assert(
    fc.property(key, key, (one, other) => {
      const order = compareKeys(wordsOf(one, 0x77), 0, one.length, wordsOf(other, 0), 0, other.length);
      assert.is(Math.sign(order), Buffer.compare(one, other));
    }),
    { numRuns: 2000 },
  );
});

test('bytes above 127 sort last', () => {
  const [low, high] = [Uint8Array.of(1, 2, 3, 127), Uint8Array.of(1, 2, 3, 128)];
  assert.ok(compareKeys(wordsOf(low, 0), 0, 4, wordsOf(high, 0), 0, 4) < 0);
  assert.is(lastWord(-1, 2), 0xffff);
});

test.run();
