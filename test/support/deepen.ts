/** Makes the generated values of a property nest more deeply. */
import * as fc from 'fast-check';

/**
 * Puts some of the values into an array or an object. `fc.anything` and `fc.jsonValue` leave most inner collections
 * empty, whatever their `depthSize`, so by themselves they rarely reach a third level.
 */
export function deepen(values: fc.Arbitrary<unknown>, keys = fc.string()): fc.Arbitrary<unknown> {
  return fc.oneof(
    { weight: 3, arbitrary: values },
    fc.array(values, { minLength: 1, maxLength: 5 }),
    fc.dictionary(keys, values, { minKeys: 1, maxKeys: 5, noNullPrototype: true }),
  );
}
