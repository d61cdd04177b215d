/** A doorbell whose sleeper moves away from the ringer's thread. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { DOORBELL_LOOP_OFFSET } from '../../../src/rings/layout.ts';
import { forgetListener, LocalWaker, listenLocally } from '../../../src/rings/local-waker.ts';

const test = suite('rings/local-waker');

test('after the move, neither this waker nor the addon looks for the sleeper in an event loop', () => {
  const block = new SharedArrayBuffer(64);
  const words = new Int32Array(block);
  const woken: string[] = [];
  const waker = new LocalWaker(block, { park: () => {}, wake: () => void woken.push('thread') });
  listenLocally(words, 0, () => void woken.push('listener'));
  words[DOORBELL_LOOP_OFFSET] = 1;
  waker.wake(0);
  forgetListener(words, 0);
  waker.wake(0);
  assert.equal([woken, words[DOORBELL_LOOP_OFFSET]], [['listener', 'thread'], 0]);
});

test.run();
