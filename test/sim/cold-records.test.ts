/** Runs whose members keep their registers on slow disks that fail, so that every checker meets interrupted calls. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { effort } from '../support/effort.ts';
import { FaultCounts } from './fault-counts.ts';
import { MODERATE_FAULTS } from './faults.ts';
import { replayLine } from './shrink.ts';
import { Simulator } from './simulator.ts';
import { swarmShape } from './swarm-shape.ts';

const test = suite('sim cold records');

test('interrupted commands and queries survive crashes, failovers and failed reads', () => {
  const faults = { ...MODERATE_FAULTS, costly: 0.05, costTicks: 1, cold: 0.7, scratchError: 0.002, transfer: 0.01 };
  const total = new FaultCounts();
  for (let seed = 1; seed <= effort(3, 40); seed++) {
    const options = { seed, ticks: 1500, ...swarmShape(seed), changes: seed % 2 === 1, swarm: false, faults };
    const { violation, counts } = new Simulator(options).run();
    assert.is(violation, '', `${violation}\n${replayLine({ options, faults }, 'under test')}`);
    total.add(counts);
  }
  for (const name of ['coldRead', 'interruptedCall', 'scratchError', 'pausedSlot', 'snapshot'] as const)
    assert.ok(total[name] > 0, name);
});

test.run();
