/** The promise of the health summary in the node simulator, after each kind of disturbance. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { effort } from '../../../support/effort.ts';
import { checkPromise, DISTURBANCES } from '../episodes/spares.ts';
import { expectToPass } from '../harness/expect.ts';
import { seedsFrom } from '../harness/simulate.ts';

const test = suite('sim node spares');

for (const how of DISTURBANCES) {
  test(`${how}: stopping the nodes that may fail does not stop writes`, async () => {
    let voters = 5;
    const results = await expectToPass(seedsFrom(1, effort(2, 10)), async (operator) => {
      voters = 8 - voters;
      await operator.bootstrap(new Array<number>(voters).fill(0));
      await checkPromise(operator, how);
      await operator.ready();
    });
    assert.ok(results.some(({ counts }) => counts['nodes stopped on a promise'] === 1));
  });
}

test.run();
