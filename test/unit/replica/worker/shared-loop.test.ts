/** A worker on Node's event loop: what wakes it, and how it ends. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { loadNative } from '../../../../src/platform/addon/binding.ts';
import { NativeWaker } from '../../../../src/platform/addon/memory.ts';
import { SharedLoop } from '../../../../src/replica/worker/shared-loop.ts';
import { AtomicsWaker, Doorbell, Sleeper } from '../../../../src/rings/doorbell.ts';
import { WORKER_OWNER_WORD, WORKER_STOP_WORD, WORKER_WORDS } from '../../../../src/rings/layout.ts';
import { LocalWaker } from '../../../../src/rings/local-waker.ts';
import { until } from '../../../support/until.ts';

/** No tick falls into a test, so only the doorbell can wake the loop. */
const NEVER_MS = 1e9;

for (const addon of new Set([undefined, loadNative('auto').binding])) {
  const test = suite(`replica/worker/shared-loop, ${addon === undefined ? 'without' : 'with'} the addon`);

  const start = () => {
    const block = new SharedArrayBuffer(WORKER_WORDS * 4);
    const words = new Int32Array(block);
    const waker = addon === undefined ? new AtomicsWaker(block) : new NativeWaker(addon, block);
    const sleeper = new Sleeper(block, 0, waker);
    const jobs: (() => void)[] = [];
    const turn = (): number => {
      const job = jobs.shift();
      job?.();
      return job === undefined ? 0 : 1;
    };
    words[WORKER_OWNER_WORD] = 1;
    const iterations = { start: () => {}, turn, isQuiet: false, quietMs: NEVER_MS, runMissedTicks: () => {} };
    const ended = new SharedLoop(iterations, { block, sleeper, tickMs: NEVER_MS }, 1, addon).run();
    const [remote, local] = [waker, new LocalWaker(block, waker)].map((one) => new Doorbell(block, 0, one));
    const stop = (): Promise<void> => {
      words[WORKER_STOP_WORD] = 1;
      words[WORKER_OWNER_WORD] = 0;
      remote.ring();
      return ended;
    };
    return { words, jobs, ended, remote, local, stop, asleep: () => until(() => sleeper.isAsleep) };
  };

  test('rings from this thread and from others wake it in any order', async () => {
    const { jobs, remote, local, stop, asleep } = start();
    for (const doorbell of [remote, local, local, remote, remote, local]) {
      await asleep();
      await new Promise<void>((resolve) => {
        jobs.push(resolve);
        assert.ok(doorbell.ring());
      });
    }
    await stop();
  });

  test('it leaves no wait pending, which would keep its memory alive', async () => {
    const { words, ended, local, asleep } = start();
    await asleep();
    words[WORKER_STOP_WORD] = 1;
    local.ring();
    await ended;
    assert.is(Atomics.notify(words, 0), 0);
  });

  test('a worker that always has work leaves the thread to other events', async () => {
    const { jobs, stop } = start();
    let done = 0;
    jobs.push(...Array.from({ length: 1000 }, () => () => (done += 1)));
    await nextTurn();
    assert.ok(done > 0 && done < 10, `${done} iterations`);
    await stop();
  });

  test('a worker that has lost its rings does nothing more (S22)', async () => {
    const { words, jobs, ended, local, asleep } = start();
    await asleep();
    jobs.push(() => {});
    words[WORKER_OWNER_WORD] = 0;
    local.ring();
    assert.match(await ended.then(String, String), /terminated/);
    assert.is(jobs.length, 1);
  });

  test('an error ends the worker, not the thread', async () => {
    const { jobs, ended } = start();
    jobs.push(() => assert.unreachable('the disk failed'));
    assert.match(await ended.then(String, String), /the disk failed/);
  });

  test.run();
}
