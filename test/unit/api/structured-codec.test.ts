/** Values that JSON loses. */
import { inspect, isDeepStrictEqual } from 'node:util';
import fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { structured } from '../../../src/api/structured-codec.ts';

const test = suite('api/structured-codec');

test('every value comes back as it was, and has one form', () => {
  const value = fc.anything({ withBigInt: true, withDate: true, withMap: true, withSet: true, maxDepth: 3 });
  fc.assert(
    fc.property(value, (one) => {
      const bytes = structured.encode(one);
      const back = structured.decode(bytes);
      assert.equal(structured.encode(back), bytes);
      // Two dates without a time are never equal. Keys of a map may be: so `assert.equal`, which takes the first that fits, is not enough.
      if (!inspect(one, { depth: null }).includes('Invalid Date'))
        assert.ok(isDeepStrictEqual(back, structuredClone(one)));
    }),
    { numRuns: 500 },
  );
  const parts = [
    undefined,
    -0,
    Number.NaN,
    2 ** 40,
    new Map([[{ a: 1 }, new Set(['x'])]]),
    Uint8Array.of(1),
    'ü',
    '\ufeffa',
  ];
  assert.equal(structured.decode(structured.encode(parts)), parts);
});

test('what is no number has one form, however it was reached', () => {
  const zeros = Float64Array.of(0, 0);
  // Most processors set the sign of what they compute themselves, and compilers do not.
  const computed = zeros[0] / zeros[1];
  for (const one of [computed, -computed]) {
    assert.equal(structured.encode(one), structured.encode(Number.NaN));
    assert.ok(Number.isNaN(structured.decode(structured.encode(one))));
  }
  assert.ok(Number.isNaN((structured.decode(structured.encode(new Date(Number.NaN))) as Date).getTime()));
});

test('what is no value is refused, and so are bytes that are none', () => {
  const ring: unknown[] = [];
  ring.push(ring);
  class Account {}
  for (const value of [ring, () => {}, Symbol('x'), new Account()])
    assert.throws(
      () => structured.encode(value),
      (error: { code: string }) => error.code === 'ERR_SYNOD_VALUE',
    );
  for (const bytes of [[], [1], [115, 9, 0, 0, 0], [116, 116]])
    assert.throws(() => structured.decode(Uint8Array.from(bytes)), /is no value of/);
});

test.run();
