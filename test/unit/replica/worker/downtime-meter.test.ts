/** A replica limits the downtime only once it has seen its shard run. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { DowntimeMeter } from '../../../../src/replica/worker/downtime-meter.ts';

/** Applies calendars, each given as the monotonic time and its log time, and returns the limit a minute later. */
function limitAfter(calendars: readonly (readonly [number, number])[]): number {
  const applied = { calendarEnd: 0, logTimeMs: 0 };
  const clockMs = new Float64Array(1);
  const meter = new DowntimeMeter(applied, clockMs);
  for (const [atMs, logTimeMs] of calendars) {
    clockMs[0] = atMs;
    Object.assign(applied, { calendarEnd: applied.calendarEnd + 1, logTimeMs });
    meter.onApplied();
  }
  clockMs[0] += 60_000;
  // A slot without a calendar, such as an opening, is no sign that the downtime has been counted.
  meter.onApplied();
  return meter.limitMs();
}

const series = (count: number, paceMs: number, stepMs: number) =>
  Array.from({ length: count }, (_, at) => [at * paceMs, 7000 + at * stepMs] as const);

const test = suite('replica/worker/downtime-meter');

test('calendars that arrive at their own pace allow a measurement', () => {
  assert.is(limitAfter(series(4, 1000, 1000)), 60_000);
  assert.is(limitAfter(series(40, 100, 100)), 60_000);
  const later = series(4, 1000, 1000).map(([atMs, logTimeMs]) => [9000 + atMs, 3000 + logTimeMs] as const);
  assert.is(limitAfter([...series(4, 1000, 1000), ...later]), 60_000, 'also after a later failover');
});

test('a calendar from before an outage that is applied at its end does not hide it', () => {
  assert.is(limitAfter([...series(4, 1000, 1000), [304_000, 11_000]]), 360_000);
});

test('a replay, a slow catch-up and a coincidence do not', () => {
  for (const calendars of [[], series(5000, 1, 1000), series(50, 1000, 30_000), series(2, 3000, 3000)])
    assert.is(limitAfter(calendars), Number.POSITIVE_INFINITY);
});

test.run();
