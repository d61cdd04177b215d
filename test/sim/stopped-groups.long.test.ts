/**
 * Stops one group with a command that no machine can apply, crashes members while the other groups continue, and then
 * repairs the machine.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { StoppedGroups } from '../../src/replica/worker/stopped-groups.ts';
import { WalWriter } from '../../src/storage/wal/writer.ts';
import { NO_FAULTS } from './faults.ts';
import { Simulator } from './simulator.ts';

const SEEDS = [1, 2, 3];
const FAULTS = { ...NO_FAULTS, poison: 0.003, crash: 0.004, crashPoint: 0.004, restartTicks: 20, tear: 0.7 };
const run = (seed: number) =>
  new Simulator({ seed, ticks: 3000, replicas: 3, clients: 3, groups: 2, swarm: false, faults: FAULTS }).run();

const test = suite('sim: groups that stand still');

test('S14: the log is truncated for the other groups, and the repaired group recovers all its records', () => {
  const { retire } = WalWriter.prototype;
  const { add } = StoppedGroups.prototype;
  let hasStopped = false;
  let retired = 0;
  StoppedGroups.prototype.add = function (driver, isWhole) {
    hasStopped ||= isWhole;
    add.call(this, driver, isWhole);
  };
  WalWriter.prototype.retire = function (position) {
    const count = retire.call(this, position);
    if (hasStopped) retired += count;
    return count;
  };
  try {
    for (const seed of SEEDS) {
      hasStopped = false;
      retired = 0;
      assert.is(run(seed).violation, '', `seed ${seed}`);
      assert.ok(hasStopped && retired > 5, `seed ${seed}: ${retired} segments went after a group had stopped`);
    }
  } finally {
    WalWriter.prototype.retire = retire;
    StoppedGroups.prototype.add = add;
  }
});

test('truncating the log without regard for the stopped group is detected', () => {
  const { moveBehind } = StoppedGroups.prototype;
  const keptFrom = Object.getOwnPropertyDescriptor(StoppedGroups.prototype, 'keptFrom') as PropertyDescriptor;
  StoppedGroups.prototype.moveBehind = () => {};
  Object.defineProperty(StoppedGroups.prototype, 'keptFrom', { ...keptFrom, get: () => Number.POSITIVE_INFINITY });
  try {
    assert.ok(SEEDS.some((seed) => run(seed).violation !== ''));
  } finally {
    StoppedGroups.prototype.moveBehind = moveBehind;
    Object.defineProperty(StoppedGroups.prototype, 'keptFrom', keptFrom);
  }
});

test.run();
