/** Both simulators with so many shards on one worker that they replay together and tick in turns. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { GroupDriver } from '../../src/replica/group/driver.ts';
import { effort } from '../support/effort.ts';
import { expectToPass } from './nodes/harness/expect.ts';
import { seedsFrom } from './nodes/harness/simulate.ts';
import { runArguments } from './shrink.ts';
import { Simulator } from './simulator.ts';
import { swarmShape } from './swarm-shape.ts';

const SHARDS = 12;
const { onSilentTicks } = GroupDriver.prototype;
const test = suite<{ lateTicks: number }>('sim with many shards');

test.before.each((context) => {
  context.lateTicks = 0;
  GroupDriver.prototype.onSilentTicks = function (count) {
    context.lateTicks += count;
    onSilentTicks.call(this, count);
  };
});

test.after.each(() => {
  GroupDriver.prototype.onSilentTicks = onSilentTicks;
});

test('groups that tick in turns survive faults, with leases, read grants and log time', (context) => {
  for (const seed of effort([2, 3], seedsFrom(1, 24))) {
    const options = { seed, ticks: 1000, ...swarmShape(seed), groups: SHARDS, clients: SHARDS, swarm: true };
    assert.is(new Simulator(options).run().violation, '', `npm run sim -- ${runArguments(options).join(' ')}`);
  }
  assert.ok(context.lateTicks > 1000, `${context.lateTicks} ticks were put off`);
});

test('whole nodes survive their stories', async (context) => {
  await expectToPass(seedsFrom(1, effort(1, 12)), { shards: SHARDS, episodes: effort(1, 3) });
  assert.ok(context.lateTicks > 100, `${context.lateTicks} ticks were put off`);
});

test.run();
