/** The window of a remote client's requests to one shard. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { PROGRESS_GAP_MS_MAX } from '../../../src/base/queueing.ts';
import type { Batch } from '../../../src/client/batcher.ts';
import { RequestWindow } from '../../../src/client/request-window.ts';

const test = suite('client/request-window');

let now = 0;
test.before.each(() => {
  now = 0;
  performance.now = () => now;
});
test.after.each(() => {
  Reflect.deleteProperty(performance, 'now');
});

test('a window of one grows again on a route that is longer than the allowed queue', () => {
  const window = new RequestWindow(4096, 1);
  window.shrink(1);
  assert.is(window.size, 1);
  for (let round = 0; round < 3; round++) {
    now += 60_000;
    window.onAnswer(window.size, now - 60_000, { madeAt: 0, timeoutMs: 200_000 });
  }
  assert.ok(window.size > 1, `the window is ${window.size}`);
});

test('requests that follow each other with a short gap show the load, and a pause ends it', () => {
  const window = new RequestWindow(4096, 1);
  const isLoadedAfter = (gapMs: number, ms: number): boolean => {
    now += gapMs + ms;
    window.onAnswer(ms, now - ms, { madeAt: now - ms, timeoutMs: 1000 });
    return window.isLoaded;
  };
  assert.equal(
    [5, 240, 240].map((ms) => isLoadedAfter(0.1, ms)),
    [false, false, true],
  );
  assert.not(isLoadedAfter(1000, 240));
});

/** Loads a window, lets only its neighbor serve for a second, and then answers a batch that has waited for `waitedMs`. */
function isLoadedAfterNeighbor(waitedMs: number): boolean {
  const [window, neighbor] = [new RequestWindow(4096, 1), new RequestWindow(4096, 1)];
  window.neighbor = neighbor;
  const answer = (to: RequestWindow, ms: number, madeAt = now): void => {
    now += ms;
    to.onAnswer(ms, now - ms, { madeAt, timeoutMs: 2000 });
  };
  for (const ms of [5, 240, 240]) answer(window, ms);
  assert.ok(window.isLoaded);
  for (let i = 0; i < 100; i++) answer(neighbor, 10);
  answer(window, 240, now - waitedMs);
  return window.isLoaded;
}

test('a pause ends the load although the other kind of write has continued', () => {
  assert.not(isLoadedAfterNeighbor(0));
});

test('a wait behind the other kind of write is not a pause', () => {
  assert.ok(isLoadedAfterNeighbor(1000));
});

const batchOf = (timeoutMs: number): Batch => ({ madeAt: now, timeoutMs, target: { shard: 0 } }) as Batch;

test('a refusal names overload only while the last answer is recent', () => {
  const window = new RequestWindow(4096, 1);
  const waiting = batchOf(10_000);
  now += 10;
  window.onAnswer(1, 0, batchOf(10_000));
  assert.ok(window.refusalOf(waiting).overloaded);
  now += 2 * PROGRESS_GAP_MS_MAX;
  assert.not(window.refusalOf(waiting).overloaded);
});

/** True if a batch with 200 ms left is refused after it has waited for four requests of its neighbor, of 300 ms each. */
function isTooLateBehindNeighbor(hasNeighborRefused: boolean): boolean {
  const [window, neighbor] = [new RequestWindow(4096, 1), new RequestWindow(4096, 1)];
  window.neighbor = neighbor;
  const waiting = batchOf(1400);
  window.offer(waiting, 1);
  for (let i = 0; i < 4; i++) {
    const batch = batchOf(10_000);
    now += 300;
    neighbor.onAnswer(1, batch.madeAt, batch);
  }
  if (hasNeighborRefused) neighbor.refusalOf(batchOf(100));
  return window.isTooLate(waiting, 0);
}

test('while the other kind of write is refused, a batch needs as much time as that kind', () => {
  assert.ok(isTooLateBehindNeighbor(true));
});

test('a batch is not refused for slow writes of the other kind unless one of those is refused', () => {
  assert.not(isTooLateBehindNeighbor(false));
});

test.run();
