/** Log time never runs ahead of real time, even if a deposed leader's slots are recovered (S19). */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { GroupScheduler } from '../../src/replica/worker/scheduler.ts';
import { effort } from '../support/effort.ts';
import { withMistake } from '../support/mistake.ts';
import { NO_FAULTS } from './faults.ts';
import { Simulator } from './simulator.ts';

/** Nearly all faults are those of fault-leaders.ts. */
const FAULTS = { ...NO_FAULTS, partition: 0.02, partitionTicks: 3, transfer: 1e-4, pause: 1e-4, pauseTicks: 30 };

function violations(): string[] {
  const options = { ticks: 1000, replicas: 3, clients: 3, swarm: false, nodes: true, faults: FAULTS };
  return Array.from({ length: effort(3, 20) }, (_, seed) => new Simulator({ ...options, seed }).run().violation);
}

const test = suite('sim log time');

test('leaders that are cut off and paused with open slots do not move log time', () => {
  assert.equal(violations().filter(Boolean), []);
});

test('the same check fails on the rule of release 0.7, which has no terms', () => {
  withMistake(GroupScheduler.prototype, 'agreeOnMachine', { value: () => {} }, () =>
    assert.match(violations().join(), /log time advanced/),
  );
});

test.run();
