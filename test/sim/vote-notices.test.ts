/** Forces vote notices, and checks reads of every level at all nodes under the faults that endanger them. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { effort } from '../support/effort.ts';
import { FaultCounts } from './fault-counts.ts';
import { type FaultMix, MODERATE_FAULTS, NO_FAULTS } from './faults.ts';
import { runArguments } from './shrink.ts';
import { Simulator } from './simulator.ts';

const test = suite('sim vote notices');

function play(faults: FaultMix, changes: boolean): FaultCounts {
  const total = new FaultCounts();
  for (let seed = 1; seed <= effort(2, 6); seed++) {
    const shape = { replicas: 3, clients: 6, nodes: true, notices: true, grants: seed % 3 === 0, changes };
    const options = { seed, ticks: 1200, swarm: false, faults, ...shape };
    const { violation, counts } = new Simulator(options).run();
    assert.is(violation, '', `npm run sim -- ${runArguments(options).join(' ')} --mix '${JSON.stringify(faults)}'`);
    total.add(counts);
  }
  for (const name of ['earlyCommit', 'leaseRead', 'sessionRead', 'staleRead'] as const)
    assert.ok(total[name] > 10, `${name}: ${total[name]}`);
  return total;
}

test('no read is stale if votes are lost or late, and leadership moves', () => {
  const total = play({ ...NO_FAULTS, distanceTicks: 2, delayTicksMax: 2, loss: 0.05, transfer: 0.005 }, false);
  assert.ok(total.loss > 0 && total.transfer > 0);
});

test('no read is stale under all faults, while members change', () => {
  const total = play(MODERATE_FAULTS, true);
  assert.ok(total.slowDisk > 0 && total.crash > 0);
});

test.run();
