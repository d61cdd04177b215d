/**
 * Corrupts the newest record of an idle log. An idle log appends a record that declares its earlier records durable, so
 * recovery must not mistake the corruption for a torn write (rule S11).
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type FaultMix, NO_FAULTS } from './faults.ts';
import { Simulator } from './simulator.ts';

const SEEDS = 5;
const FAULTS: FaultMix = { ...NO_FAULTS, bitRot: 0.02, idleRot: 1, crash: 0.001 };

const test = suite('sim idle rot');

test('corruption of the newest record of an idle log is never mistaken for a torn write', () => {
  for (let seed = 1; seed <= SEEDS; seed++) {
    const result = new Simulator({ seed, ticks: 3000, replicas: 3, clients: 1, swarm: false, faults: FAULTS }).run();
    assert.is(result.violation, '', `seed ${seed}`);
    assert.ok(result.counts.bitRot > 0, 'something rotted');
  }
});

test.run();
