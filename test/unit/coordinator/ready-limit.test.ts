/** When the time limit of `node.ready()` restarts. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ReadyLimit } from '../../../src/coordinator/readiness.ts';

const test = suite('coordinator/readiness');
const IDLE = { slotsBehind: 0, needsSnapshot: false, lacksSnapshotSpace: false, leaderHint: 1, snapshot: () => 0 };
const FETCHING = { needsSnapshot: true, slotsBehind: 5 };

const renewals = (steps: object[], limit = new ReadyLimit(1000, true)): boolean[] =>
  steps.map((step) => limit.renew([IDLE, { ...IDLE, ...step }]));

test('it lasts through a snapshot and a shrinking lag, and ends when the node gains no more', () => {
  const lags = [900, 400, 400].map((slotsBehind) => ({ slotsBehind }));
  assert.equal(renewals([FETCHING, FETCHING, ...lags]), [true, true, true, true, false]);
  assert.equal(renewals([{}]), [false]);
});

test('it does not wait for a snapshot that cannot come', () => {
  for (const obstacle of [{ leaderHint: -1 }, { lacksSnapshotSpace: true }, { snapshot: () => 1 }])
    assert.is(renewals([FETCHING, ...Array(2).fill({ ...FETCHING, ...obstacle })]).at(-1), false);
});

test("a caller's own limit, or that of a node without coldBytesMax, is fixed", () => {
  assert.equal(renewals([FETCHING], new ReadyLimit(1000, false)), [false]);
});

test.run();
