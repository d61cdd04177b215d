/** The map behaves like a `Map`, also across its replacements. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { InFlightMap } from '../../../src/base/in-flight-map.ts';

const test = suite('base/in-flight-map');

test('it keeps the entries and their order through thousands of deletions', async () => {
  const steps = fc.array(fc.tuple(fc.nat(20), fc.boolean()), { minLength: 1 });
  const property = fc.property(steps, (pattern) => {
    const [map, model] = [new InFlightMap<number, number>(), new Map<number, number>()];
    for (let i = 0; i < 3000; i++) {
      const [base, isKept] = pattern[i % pattern.length];
      const key = (base + i) % 23;
      for (const one of [map, model]) {
        one.set(key, i);
        if (!isKept) one.delete((key + base) % 23);
      }
      assert.is(map.get(base), model.get(base));
    }
    assert.equal([map.size, map.entries(), map.values()], [model.size, [...model], [...model.values()]]);
  });
  await fc.assert(property, { numRuns: 20 });
});

test.run();
