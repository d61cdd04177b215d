/** The last commands of a worker, as another thread reads them. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { STAGE_ROWS, STAGES, WORKER_WORDS } from '../../../src/rings/layout.ts';
import { StageTimes } from '../../../src/rings/stage-times.ts';

const test = suite('rings/stage-times');

const rowOf = (ms: number): Float64Array => Float64Array.from([99, ...Array<number>(STAGES).fill(ms)]);

test('written samples are read back sorted through the same block', () => {
  const block = new SharedArrayBuffer(WORKER_WORDS * 4);
  const [writer, reader] = [new StageTimes(block), new StageTimes(block)];
  assert.equal([reader.count, reader.sorted(0).length], [0, 0]);
  for (const ms of [30, 4, 200]) writer.add(rowOf(ms), 1);
  assert.is(reader.count, 3);
  for (let stage = 0; stage < STAGES; stage++) assert.equal([...reader.sorted(stage)], [4, 30, 200]);
});

test('the oldest samples are overwritten, and memory outside the rows is untouched', () => {
  const block = new SharedArrayBuffer(WORKER_WORDS * 4 + 4);
  const times = new StageTimes(block);
  for (let ms = 0; ms < STAGE_ROWS + 5; ms++) times.add(rowOf(ms), 1);
  assert.is(times.count, STAGE_ROWS + 5);
  assert.equal([times.sorted(0)[0], times.sorted(0).length], [5, STAGE_ROWS]);
  assert.is(new Int32Array(block)[WORKER_WORDS], 0);
});

test('a histogram counts each known time within every bound that it does not pass, and forgets none', () => {
  const times = new StageTimes(new SharedArrayBuffer(WORKER_WORDS * 4));
  for (const ms of [1, 2, 5000, -1, ...Array<number>(STAGE_ROWS).fill(0)]) times.add(rowOf(ms), 1);
  for (let stage = 0; stage < STAGES; stage++) {
    const { boundsMs, within, count, sumMs } = times.histogram(stage);
    const counts = [0.05, 0.5, 1, 2.5, 1000].map((ms) => within[boundsMs.indexOf(ms)] - STAGE_ROWS);
    assert.equal([counts, count, sumMs], [[0, 0, 1, 2, 2], STAGE_ROWS + 3, 5003]);
  }
});

test('a negative time, from clocks that differ between threads, is dropped', () => {
  const times = new StageTimes(new SharedArrayBuffer(4 * WORKER_WORDS));
  times.add(Float64Array.of(-1000, 1, Number.NaN, 3, 4), 0);
  assert.equal(
    [0, 1, 2].map((stage) => [times.sorted(stage).length, times.histogram(stage).count]),
    [
      [0, 0],
      [1, 1],
      [0, 0],
    ],
  );
});

test.run();
