/**
 * Rolls disks back to old copies, and moves whole clusters to copied disks. No acknowledged command may be lost, and
 * every member must rejoin (rule I24).
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { FaultCounts } from './fault-counts.ts';
import { type FaultMix, NO_FAULTS } from './faults.ts';
import { Simulator } from './simulator.ts';

const FAULTS: FaultMix = {
  ...NO_FAULTS,
  loss: 0.05,
  crash: 0.004,
  restartTicks: 150,
  partition: 0.008,
  partitionTicks: 150,
  mesh: 0.004,
  powerCut: 0.001,
  oldCopy: 0.006,
  move: 0.001,
  nodeInput: 0.001,
  nodeInputTicks: 60,
};

function run(seeds: number, counts = new FaultCounts()): string[] {
  const violations: string[] = [];
  for (let seed = 1; seed <= seeds; seed++) {
    const replicas = seed % 4 === 0 ? 5 : 3;
    const simulator = new Simulator({ seed, ticks: 2000, replicas, clients: 3, swarm: false, faults: FAULTS });
    const { violation, counts: own } = simulator.run();
    counts.add(own);
    if (violation !== '') violations.push(`seed ${seed}: ${violation}`);
  }
  return violations;
}

const test = suite('sim copies');

test('no data is lost if a member, or a whole cluster, restarts from old copies', () => {
  const counts = new FaultCounts();
  assert.equal(run(12, counts), []);
  assert.ok(counts.oldCopy > 0 && counts.move > 0 && counts.rejoin > 0);
});

test.run();
