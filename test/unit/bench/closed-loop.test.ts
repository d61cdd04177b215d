import { setImmediate as nextTurn } from 'node:timers/promises';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { closedLoop } from '../../../bench/suites/calls/load.ts';
import { Histogram } from '../../../src/base/histogram.ts';

const test = suite('bench closed loop');

test('it keeps its callers in flight, times the chosen calls, and leaves none behind', async () => {
  let [calls, inFlight, most] = [0, 0, 0];
  const latency = new Histogram();
  const call = async () => {
    calls += 1;
    most = Math.max(most, ++inFlight);
    await nextTurn();
    inFlight -= 1;
  };
  assert.ok((await closedLoop(call, 16, 5, { latency, timedEach: 4 })) > 0);
  assert.equal([most, inFlight, latency.count], [16, 0, Math.ceil(calls / 4)]);
});

test('it ends although its calls never leave the microtask queue', async () => {
  assert.ok((await closedLoop(() => 1, 1, 5)) > 0);
});

test('an error ends it, unless onError accepts the error', async () => {
  const fail = () => Promise.reject(new Error('refused'));
  assert.is(await closedLoop(fail, 4, 60_000).catch(({ message }) => message), 'refused');
  assert.ok((await closedLoop(fail, 4, 5, { onError() {} })) > 0);
});

test.run();
