/** A group that a worker leaves alone is found again by whoever writes into one of its lanes. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { WORKER_STIRS_WORD, WORKER_WORDS } from '../../../src/rings/layout.ts';
import { GroupDoorbell, WakeupBitmap } from '../../../src/rings/wakeup-bitmap.ts';

function make() {
  const block = new SharedArrayBuffer(WORKER_WORDS * 4);
  const words = new Int32Array(block);
  let rings = 0;
  const bell = (group: number) => new GroupDoorbell(words, group, { ring: () => ++rings > 0 });
  const poll = (quiet: WakeupBitmap): number[] => {
    const stirred: number[] = [];
    quiet.poll((group) => {
      stirred.push(group);
    });
    return stirred;
  };
  return { block, words, bell, poll, rings: () => rings };
}

const test = suite('rings/wakeup-bitmap');

test('the bitmap reports each requested group once, and always wakes the worker', () => {
  const { block, words, bell, poll, rings } = make();
  const quiet = new WakeupBitmap(block);
  const groups = [0, 31, 32, 4095];
  for (const group of groups) quiet.add(group);
  assert.equal(poll(quiet), []);
  for (const group of [31, 31, 4095]) bell(group).ring();
  assert.equal([words[WORKER_STIRS_WORD], rings()], [2, 3]);
  assert.equal(poll(quiet), [31, 4095]);
  assert.equal(poll(quiet), []);
});

test('each log of a worker hears of its own groups', () => {
  const { block, bell, poll } = make();
  const [one, other] = [new WakeupBitmap(block), new WakeupBitmap(block)];
  one.add(4);
  other.add(5);
  bell(5).ring();
  assert.equal([poll(one), poll(other)], [[], [5]]);
});

test('a ring during the visit that an earlier ring has caused is reported too', () => {
  const { block, bell, poll } = make();
  const quiet = new WakeupBitmap(block);
  quiet.add(3);
  bell(3).ring();
  quiet.poll(() => bell(3).ring());
  assert.equal([poll(quiet), poll(quiet)], [[3], []]);
});

test('a scan finds the ring of a client that ended before it could count', () => {
  const { block, words, bell, poll } = make();
  const quiet = new WakeupBitmap(block);
  quiet.add(40);
  bell(40).ring();
  words[WORKER_STIRS_WORD] = 0;
  const found = poll(quiet);
  assert.equal(found, []);
  quiet.scan((group) => found.push(group));
  assert.equal(found, [40]);
});

test.run();
