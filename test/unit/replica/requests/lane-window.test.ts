/** The window of a lane whose calls pass a link or a disk, which the test plays in virtual time. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LOG_QUEUE_MS } from '../../../../src/base/queueing.ts';
import { FIRST_CALLS, LaneWindow } from '../../../../src/replica/requests/lane-window.ts';
import { LaneReader } from '../../../../src/rings/lane-reader.ts';
import { createLane, LaneWriter } from '../../../../src/rings/lane-writer.ts';
import {
  BOTTLENECK_DISK,
  BOTTLENECK_PEERS,
  LANE_BOTTLENECK_WORD,
  LANE_LATENCY_MS_WORD,
  LANE_WRITES,
  TYPE_COMMAND,
} from '../../../../src/rings/layout.ts';

const test = suite('replica/requests/lane-window');

class Path {
  bytesPerMs = Number.POSITIVE_INFINITY;
  delayMs = 2;
  readonly around = {
    clockMs: new Float64Array(1),
    machineMs: undefined as Float64Array | undefined,
    idleLatencyMs: 0,
    flushMs: 0,
    applyLagMs: 0,
  };
  readonly writer: LaneWriter;
  readonly reader: LaneReader;
  readonly #window: LaneWindow;
  readonly #doneEnd = Float64Array.of(1);
  readonly #runs: { end: number; takenMs: number; doneMs: number }[] = [];
  #freeMs = 0;

  constructor() {
    const lane = createLane(1 << 21, LANE_WRITES, 1);
    [this.writer, this.reader] = [new LaneWriter(lane), new LaneReader(lane)];
    this.writer.route(0, 1);
    this.reader.refresh(0, 1);
    this.#window = new LaneWindow(this.reader);
  }

  /** Keeps up to `width` calls in the lane for `ms`. Returns the rate and the longest latency in the second half. */
  run(ms: number, width: number, bytes = 1008): { perSecond: number; slowestMs: number } {
    const { writer, reader, around } = this;
    let [done, slowestMs] = [0, 0];
    for (let left = ms; left > 0; left--) {
      const now = ++around.clockMs[0];
      while (this.#runs[0]?.doneMs <= now) {
        const [{ end, takenMs }] = this.#runs.splice(0, 1);
        if (left <= ms / 2) [done, slowestMs] = [done + end - this.#doneEnd[0], Math.max(slowestMs, now - takenMs)];
        writer.free(end - this.#doneEnd[0]);
        this.#doneEnd[0] = end;
      }
      while (writer.inFlight < width && writer.claim(bytes, TYPE_COMMAND) >= 0) writer.publish();
      this.#window.update(this.#doneEnd, around, false);
      while (reader.take(1 << 15)) {
        this.#freeMs = Math.max(this.#freeMs, now) + reader.runSize / this.bytesPerMs;
        reader.confirm();
        this.#runs.push({ end: reader.takenEnd[0], takenMs: now, doneMs: this.#freeMs + this.delayMs });
      }
    }
    return { perSecond: (2000 * done) / ms, slowestMs };
  }
}

test('a narrow link stays full, but holds only about the target, also after it has been fast', () => {
  const path = new Path();
  for (const bytesPerMs of [1024, 100_000, 256]) {
    path.bytesPerMs = bytesPerMs;
    path.run(bytesPerMs === 256 ? 20_000 : 100, 2000);
    const { perSecond, slowestMs } = path.run(bytesPerMs > 10_000 ? 200 : 6000, 2000);
    assert.ok(perSecond > (0.9 * 1000 * bytesPerMs) / 1024, `${perSecond} calls per second at ${bytesPerMs}`);
    assert.ok(slowestMs < 2 * LOG_QUEUE_MS, `a call took ${slowestMs} ms at ${bytesPerMs}`);
  }
  assert.is(path.writer.words[LANE_BOTTLENECK_WORD], BOTTLENECK_PEERS);
});

test('a delay is no overload: a slow disk of another member keeps its throughput', () => {
  const path = new Path();
  path.delayMs = 400;
  assert.ok(path.run(16_000, 1000).perSecond >= 0.9 * 2500);
});

test('a disk that becomes slow keeps its throughput, and is named', () => {
  const path = new Path();
  path.run(100, 1);
  path.delayMs = path.around.idleLatencyMs = path.around.flushMs = 400;
  assert.ok(path.run(16_000, 1000).perSecond >= 0.9 * 2500);
  assert.is(path.writer.words[LANE_BOTTLENECK_WORD], BOTTLENECK_DISK);
});

test('a first burst at a distance is taken whole, also after a small call has stalled', () => {
  for (const earlierDelays of [[], [200, 3000, 200]]) {
    const path = new Path();
    path.around.idleLatencyMs = 200;
    for (path.delayMs of earlierDelays) {
      path.run(1, 1);
      path.run(path.delayMs + 5, 0);
    }
    path.run(1, 30, 20_000);
    assert.is(path.reader.takenEnd[0] - path.writer.oldestNumber, 30);
  }
});

test('a single stall does not count as the latency that waiting calls must expect', () => {
  const path = new Path();
  path.run(100, 1);
  path.delayMs = 5000;
  path.run(5100, 1);
  assert.ok(path.writer.words[LANE_LATENCY_MS_WORD] < 2 * LOG_QUEUE_MS);
});

test('a limit of calls that has grown starts over when it is no longer used', () => {
  const path = new Path();
  path.around.machineMs = new Float64Array(1);
  path.run(50, 4000, 8);
  assert.ok(path.run(4, 4000, 8).perSecond >= 1_000_000);
  path.run(1000, 1, 8);
  path.run(1, 4000, 8);
  assert.is(path.reader.takenEnd[0] - path.writer.oldestNumber, FIRST_CALLS);
});

test('commands that must be sent again do not find their window full', () => {
  const path = new Path();
  path.delayMs = 1e9;
  path.run(10, 2000);
  const { reader } = path;
  const taken = reader.takenEnd[0];
  reader.rewind();
  path.run(2, 2000);
  assert.is(reader.takenEnd[0], taken);
});

test('lost commands are sent again while the commands of others keep the machine busy', () => {
  const path = new Path();
  path.around.machineMs = path.around.clockMs;
  path.delayMs = 1e9;
  path.run(2 * LOG_QUEUE_MS, 10);
  path.reader.rewind();
  path.run(2, 10);
  assert.is(path.reader.takenEnd[0], 11);
});

test.run();
