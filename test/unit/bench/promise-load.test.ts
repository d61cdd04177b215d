import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { PromiseLoad } from '../../../bench/loads/promise-load.ts';
import { Histogram } from '../../../src/base/histogram.ts';

const test = suite('bench promise load');

const nextJob = () => new Promise((resolve) => setImmediate(resolve));

test('each slot starts a new call when its promise settles, until the load is stopped', async () => {
  const latency = new Histogram();
  let running = 0;
  let most = 0;
  let ofFirstSlot = 0;
  const load = new PromiseLoad(
    async (slot) => {
      if (slot === 0) ofFirstSlot++;
      most = Math.max(most, ++running);
      await nextJob();
      running--;
    },
    5,
    latency,
  );
  load.start();
  while (load.completed < 50) await nextJob();
  await load.stop();
  const { completed } = load;
  await nextJob();
  assert.is(running, 0);
  assert.is(most, 5);
  assert.is(load.completed, completed, 'nothing begins after the stop');
  assert.is(latency.count, ofFirstSlot, 'one slot in eight is timed');
  assert.is(load.error, undefined);
});

test('a rejection is kept and ends the load', async () => {
  let calls = 0;
  const load = new PromiseLoad(
    () => (++calls === 7 ? Promise.reject(new Error('refused')) : nextJob()),
    3,
    new Histogram(),
  );
  load.start();
  while (load.error === undefined) await nextJob();
  await load.stop();
  assert.match((load.error as Error).message, /refused/);
  const seen = calls;
  await nextJob();
  assert.is(calls, seen);
});

test.run();
