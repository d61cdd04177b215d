/** Tests the codec for values that JSON cannot represent. */
import { inspect, isDeepStrictEqual } from 'node:util';
import { runInNewContext } from 'node:vm';
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { structured } from '../../../../src/api/codecs/structured-codec.ts';
import { deepen } from '../../../support/deepen.ts';

const test = suite('api/codecs/structured-codec');

test('every value round-trips and has one encoding', async () => {
  const value = deepen(fc.anything({ withBigInt: true, withDate: true, withMap: true, withSet: true, maxDepth: 3 }));
  await fc.assert(
    fc.property(value, (one) => {
      const bytes = structured.encode(one);
      const back = structured.decode(bytes);
      assert.equal(structured.encode(back), bytes);
      // Two invalid dates never compare equal. A map may have equal keys, so `assert.equal`, which uses the first
      // match, is not sufficient.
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

test('every NaN has the same encoding', () => {
  const zeros = Float64Array.of(0, 0);
  // Most processors set the sign bit of a NaN that they compute, and compilers do not.
  const computed = zeros[0] / zeros[1];
  for (const one of [computed, -computed]) {
    assert.equal(structured.encode(one), structured.encode(Number.NaN));
    assert.ok(Number.isNaN(structured.decode(structured.encode(one))));
  }
  assert.ok(Number.isNaN((structured.decode(structured.encode(new Date(Number.NaN))) as Date).getTime()));
});

test('unsupported values and malformed bytes are rejected', () => {
  const ring: unknown[] = [];
  ring.push(ring);
  class Account {}
  for (const value of [ring, () => {}, Symbol('x'), new Account()])
    assert.throws(
      () => structured.encode(value),
      (error: { code: string }) => error.code === 'ERR_SYNOD_VALUE',
    );
  for (const bytes of [[], [1], [115, 9, 0, 0, 0], [116, 116]])
    assert.throws(() => structured.decode(Uint8Array.from(bytes)), /not in the format of/);
});

test('a cycle is rejected when it closes, and a value that is only referenced twice is not', () => {
  let visits = 0;
  const order = {
    get customer(): object {
      visits += 1;
      return { order };
    },
  };
  assert.throws(() => structured.encode(order), /contains itself/);
  assert.is(visits, 1);
  const shared = { n: 1 };
  assert.equal(structured.decode(structured.encode([shared, shared])), [shared, shared]);
});

test('values of another realm have the same encoding, and its class instances are refused', () => {
  const foreign = runInNewContext('({ a: [new Date(5), new Map([[1, { b: new Set([2]) }]]), Uint8Array.of(3)] })');
  const own = { a: [new Date(5), new Map([[1, { b: new Set([2]) }]]), Uint8Array.of(3)] };
  assert.equal(structured.encode(foreign), structured.encode(own));
  assert.throws(() => structured.encode(runInNewContext('new (class Point {})()')), /instance of Point/);
  assert.throws(() => structured.encode(runInNewContext('const a = {}; a.a = a; a')), /contains itself/);
});

test.run();
