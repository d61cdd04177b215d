import { stat } from 'node:fs';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { DeferredWork } from '../../../../src/replica/worker/deferred-work.ts';
import { WORKER_HEARTBEAT_WORD } from '../../../../src/rings/layout.ts';

const test = suite('replica/worker/deferred-work');

test('a replay runs the deferred callbacks after each slice', async () => {
  const clockMs = new Float64Array(1);
  let [waiting, most] = [0, 0];
  function* replay(): Generator<void, string> {
    for (let slot = 0; slot < 100; slot++) {
      most = Math.max(most, ++waiting);
      setImmediate(() => waiting--);
      clockMs[0] += 1;
      yield;
    }
    return 'done';
  }
  assert.is(await new DeferredWork(new SharedArrayBuffer(4096), clockMs, () => {}).runSteps(replay()), 'done');
  assert.ok(most <= 10, `${most} callbacks waited`);
});

test('the pauses after a large batch add up to the time that its file requests need', async () => {
  const block = new SharedArrayBuffer(4096);
  const work = new DeferredWork(block, new Float64Array(1), () => {});
  const { now } = performance;
  let [nowMs, left] = [0, 20];
  const request = (): void =>
    stat('.', () => {
      nowMs += 10;
      if (--left > 0) request();
    });
  performance.now = () => nowMs;
  try {
    new Int32Array(block)[WORKER_HEARTBEAT_WORD] = 1000;
    request();
    for (let i = 0; i < 4; i++) await work.pause();
    assert.equal([left, work.isBehind], [0, false]);
  } finally {
    performance.now = now;
  }
});

test.run();
