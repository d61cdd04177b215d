/** Virtual time belongs to one test, although several test files share a process. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { VirtualTimers } from '../support/virtual-timers.ts';

const test = suite('support/virtual-timers');

test('work that began earlier keeps real timers and clocks', async () => {
  const earlier = new Promise<[NodeJS.Timeout, number]>((resolve) => {
    setImmediate(() => resolve([setInterval(() => {}, 60_000).unref(), performance.now()]));
  });
  using time = new VirtualTimers();
  const [timer, nowMs] = await earlier;
  const count = time.count;
  clearInterval(timer);
  assert.equal([count, nowMs === time.nowMs], [0, false]);
  setTimeout(() => {}, 1000);
  assert.equal([time.count, performance.now()], [1, time.nowMs]);
});

test.run();
