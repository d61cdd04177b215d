/** Checks the invariants of the programs with which the release check compares two releases, and the comparison. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { observeRelease, THIS_CHECKOUT } from './concurrent-stage.ts';
import { Observation } from './observation.ts';

const test = suite('integration: concurrent programs');

test('the programs keep their invariants, embedded, remote and at a lagging node', async () => {
  for (const [name, seen] of await observeRelease(THIS_CHECKOUT, 1)) {
    assert.equal([...seen.violations], [], `${name}: ${seen}`);
    assert.ok(seen.calls > 0, name);
  }
});

test('the comparison reports a violation, a new error code and many more runs', async () => {
  const [earlier, later] = [new Observation(), new Observation()];
  await earlier.call(() => Promise.reject({ code: 'ERR_SYNOD_TIMEOUT' }));
  assert.equal(earlier.regressionsFrom(earlier), []);
  await later.call(() => Promise.reject({ code: 'ERR_SYNOD_OUTCOME_UNKNOWN' }));
  later.require(false, 'torn');
  later.runs = 50;
  assert.match(later.regressionsFrom(earlier).join(), /torn.*OUTCOME_UNKNOWN.*50\.0 runs/);
});

test.run();
