/** Clusters that begin with one or two voters and then change, while disks are lost and old copies return. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { FaultCounts } from './fault-counts.ts';
import { type FaultMix, NO_FAULTS } from './faults.ts';
import { Simulator } from './simulator.ts';

const FAULTS: FaultMix = { ...NO_FAULTS, loss: 0.02, crash: 0.002, restartTicks: 100, oldCopy: 0.02, wipe: 0.002 };
const SEEDS = 24;

const test = suite('sim grown clusters');

test('a member that replays epochs with one or two voters neither forks nor stops', () => {
  const counts = new FaultCounts();
  const violations: string[] = [];
  for (let seed = 1; seed <= SEEDS; seed++) {
    const shape = { replicas: seed % 3 === 0 ? 2 : 1, clients: 2, changes: true };
    const result = new Simulator({ seed, ticks: 1500, ...shape, swarm: false, faults: FAULTS }).run();
    counts.add(result.counts);
    if (result.violation !== '') violations.push(`seed ${seed}: ${result.violation}`);
  }
  assert.equal(violations, []);
  assert.ok(counts.oldCopy > 0 && counts.rejoin > 0 && counts.reconfiguration > 0);
});

test.run();
