/** The probe for lost wake-ups reports skipped work, but not a retry that may wait for the next tick. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { WakeupBitmap } from '../../src/rings/wakeup-bitmap.ts';
import { NO_FAULTS } from './faults.ts';
import { Simulator } from './simulator.ts';

const OPTIONS = { ticks: 700, replicas: 3, clients: 9, nodes: true, swarm: false, faults: { ...NO_FAULTS, loss: 0.1 } };
const { poll } = WakeupBitmap.prototype;
const test = suite('sim skipped groups');

test.after.each(() => {
  WakeupBitmap.prototype.poll = poll;
});

test('a retry whose timeout another lane has shortened is not reported', () => {
  for (const seed of [9, 15]) {
    const { violation, counts } = new Simulator({ ...OPTIONS, seed }).run();
    assert.is(violation, '', `seed ${seed}`);
    assert.ok(counts.forwardRewind > 0);
  }
});

test("a worker that misses its clients' rings is reported", () => {
  WakeupBitmap.prototype.poll = () => {};
  assert.match(new Simulator({ ...OPTIONS, seed: 9 }).run().violation, 'skips the work of group 0');
});

test.run();
