/** Runs whose calls take time, so that every checker meets slots of which only a part is applied. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { effort } from '../support/effort.ts';
import { FaultCounts } from './fault-counts.ts';
import { MODERATE_FAULTS, NO_FAULTS } from './faults.ts';
import { replayLine } from './shrink.ts';
import { type SimOptions, Simulator } from './simulator.ts';
import { swarmShape } from './swarm-shape.ts';

const test = suite('sim paused slots');

const faults = { ...MODERATE_FAULTS, costly: 1, costTicks: 4, transfer: 0.01, crash: 0.002 };
const optionsOf = (seed: number, ticks: number): SimOptions => ({
  ...{ seed, ticks, ...swarmShape(seed) },
  ...{ changes: seed % 2 === 1, swarm: false, faults },
});

test('paused slots survive crashes, failovers and membership changes', () => {
  const total = new FaultCounts();
  for (let seed = 1; seed <= effort(4, 40); seed++) {
    const options = optionsOf(seed, 2000);
    const { violation, counts } = new Simulator(options).run();
    assert.is(violation, '', `${violation}\n${replayLine({ options, faults }, 'under test')}`);
    total.add(counts);
  }
  for (const name of ['pausedSlot', 'crashWhilePaused', 'roleWhilePaused', 'snapshot', 'reconfiguration'] as const)
    assert.ok(total[name] > 0, name);
});

// About one run in ten has this case. `nodes/load/paused-slots.test.ts` scripts it for CI.
effort(test.skip, test)("a peer's snapshot replaces a paused slot", () => {
  const faults = { ...NO_FAULTS, costly: 1, costTicks: 20, partition: 0.01, partitionTicks: 300, largeCommand: 0.1 };
  for (let [seed, restores] = [1, 0]; restores < 2; seed++) {
    assert.ok(seed < 300, 'no snapshot has met a paused slot');
    const options = { seed, ticks: 3000, replicas: 3, clients: 6, nodes: seed % 2 === 0, swarm: false, faults };
    const { violation, counts } = new Simulator(options).run();
    assert.is(violation, '', `${violation}\n${replayLine({ options, faults }, 'under test')}`);
    restores += counts.restoreWhilePaused;
  }
});

test('the same seed gives the same run with costs', () => {
  const run = (): string => JSON.stringify(new Simulator(optionsOf(5, 400)).run());
  assert.is(run(), run());
});

test.run();
