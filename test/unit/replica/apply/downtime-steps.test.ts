/** The values that a long outage has ended are removed in steps, before any timer runs. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { RULES_13 } from '../../../../src/base/rules.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { SLICE_MS, TimeSlice } from '../../../../src/replica/apply/time-slice.ts';
import { EXPIRIES_MAX } from '../../../../src/wire/kv/layout.ts';
import { AppliedMachine } from '../../../support/applied-machine.ts';

const VALUES = 3.5 * EXPIRIES_MAX;

const machine = defineMachine({
  state: 'store',
  apply(state, from: number, context) {
    for (let i = from; i < from + 500; i++) state.put(`code${i}`, i, { ttlMs: 60_000 + i });
    context.setTimer('look', 10);
  },
  onTimer: (state) => state.put('seen', state.get(`code${VALUES - 1}`) ?? 'nothing'),
  query: (state) => state.get('seen'),
});

function afterOutage(slice?: TimeSlice) {
  const replica = new AppliedMachine(machine, {}, {}, slice);
  replica.raiseRules(RULES_13);
  replica.propose('ann', 0);
  replica.apply();
  for (let from = 500; from < VALUES; from += 500) replica.propose('ann', from);
  const keysAtPauses: unknown[] = [];
  replica.onPause = () => keysAtPauses.push(replica.machine.store?.storeKeys());
  Object.assign(replica, { logTimeMs: 20, downtimeMs: 3_600_000, downMsMax: Number.POSITIVE_INFINITY });
  replica.apply();
  const image = Buffer.concat(Array.from({ [Symbol.iterator]: () => replica.applier.image() }, (part) => part.slice()));
  return { keysAtPauses, outcome: [replica.read('ann'), replica.applier.digest, image] };
}

const test = suite('replica/apply downtime in steps');

test('the slot pauses between the removals, and ends as on a replica that does not pause', () => {
  const clock = { ms: new Float64Array(1), read: () => void (clock.ms[0] += SLICE_MS) };
  const { keysAtPauses, outcome } = afterOutage(new TimeSlice(clock));
  assert.ok(new Set(keysAtPauses).size >= 4, `${keysAtPauses}`);
  assert.is(outcome[0], 'nothing');
  assert.equal(outcome, afterOutage().outcome);
});

test.run();
