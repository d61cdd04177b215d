/** A scheduled job runs once per period, whichever process runs it. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { recipeStore } from '../../../../src/store/recipes/namespace.ts';
import { timetableOf } from '../../../../src/store/recipes/periods.ts';
import { type ScheduledRun, schedule } from '../../../../src/store/recipes/schedule.ts';
import { item } from '../../../../src/wire/kv/encode.ts';
import { codeOf } from '../../../support/code-of.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';
import { until } from '../../../support/until.ts';

const test = suite('store/recipes/schedule');

test('three processes complete each period once, and a failed run is reported and repeated', async () => {
  const cluster = new KvCluster(4);
  const stop = new AbortController();
  const periods: number[] = [];
  const errors: unknown[] = [];
  const work = ({ period }: ScheduledRun): void => {
    if (errors.length === 0) throw new Error('first run');
    if (periods.push(period.getTime()) === 4) stop.abort();
  };
  const onError = (error: unknown): void => void errors.push(error);
  const options = { everyMs: 100, offsetMs: 7, retryMs: 1, onError, signal: stop.signal };
  await Promise.all([1, 2, 3].map(() => schedule(cluster.process(), 'report', work, options)));
  assert.is(errors.length, 1);
  assert.is(new Set(periods).size, periods.length);
  assert.ok(periods.length >= 4 && periods.every((start) => start % 100 === 7));
});

const YEAR_MS = 365 * 86_400_000;

/** Runs a schedule until it has read its record and `isDone` holds, and returns the codes that it reported. */
async function runUntil(
  cluster: KvCluster,
  work: () => unknown,
  isDone: (codes: string[]) => boolean,
  everyMs: number,
) {
  const stop = new AbortController();
  const codes: string[] = [];
  const host = cluster.process();
  const onError = (error: unknown) => codes.push((error as { code: string }).code);
  const { queries } = cluster;
  const running = schedule(host, 'report', work, { everyMs, onError, signal: stop.signal });
  await until(() => isDone(codes) && cluster.queries > queries && host.travelling === 0);
  stop.abort();
  await running;
  return codes;
}

test('a run that outlasts its lock is recorded and reported, and not repeated', async () => {
  const cluster = new KvCluster();
  let runs = 0;
  const work = (): void => {
    runs += 1;
    cluster.advance(11_000);
  };
  const now = performance.now.bind(performance);
  performance.now = () => now() + 11_000 * runs;
  try {
    assert.equal(await runUntil(cluster, work, (codes) => codes.length > 0, 100 * YEAR_MS), ['ERR_SYNOD_LOST']);
    assert.equal(await runUntil(cluster, work, () => true, 100 * YEAR_MS), []);
  } finally {
    performance.now = now;
  }
  assert.is(runs, 1);
});

for (const isRecordWrong of [true, false])
  test(`a recorded period in the future is reported, and ${isRecordWrong ? 'ignored' : 'respected if the cluster agrees'}`, async () => {
    const cluster = new KvCluster();
    const { store, calls } = recipeStore<number>(cluster.process(), 'schedule-done', 'report');
    await store.put('last', Date.now() + YEAR_MS);
    await calls.atomic('report', { operations: [item.clock(Date.now() + (isRecordWrong ? 0 : YEAR_MS))] });
    let runs = 0;
    const isDone = (codes: string[]): boolean => codes.length > 0 && runs >= Number(isRecordWrong);
    assert.equal(await runUntil(cluster, () => runs++, isDone, YEAR_MS), ['ERR_SYNOD_CONFIG']);
    assert.equal([runs, ((await store.get('last'))?.value ?? 0) <= Date.now()], [Number(isRecordWrong), isRecordWrong]);
  });

test("the error for a cron expression has the parser's reason", async () => {
  const errorOf = (cron: string) => schedule(new KvCluster().process(), 'report', () => {}, { cron }).catch(String);
  assert.match(`${await errorOf('0/5 * * * *')}`, /Invalid cron '0\/5 \* \* \* \*': .*\*\/step.*[^.]\.$/);
  assert.match(`${await errorOf('0 22-2 * * *')}`, /larger than .*'22-2'/);
  assert.match(`${await errorOf('0 0 30 2 *')}`, /expected a cron expression that recurs/);
});

test('closing the handle ends a schedule that is waiting for its next period', async () => {
  const closing = new AbortController();
  const host = Object.assign(new KvCluster().process(), { closeSignal: closing.signal });
  const running = schedule(host, 'report', () => setImmediate(() => closing.abort()), { everyMs: YEAR_MS });
  assert.is(await codeOf(running), 'ERR_SYNOD_CLOSED');
});

test('a cron period starts at each match in its time zone, once per day across clock changes', async () => {
  const periodAt = async (cron: string, timeZone: string, time: string): Promise<string> => {
    const { start, end } = (await timetableOf({ cron, timeZone })).periodOf(Date.parse(time));
    return [start, end].map((ms) => new Date(ms).toISOString().slice(0, 16)).join(' ');
  };
  assert.is(await periodAt('0 3 * * *', 'Europe/Berlin', '2026-06-01T01:00:00Z'), '2026-06-01T01:00 2026-06-02T01:00');
  assert.is(
    await periodAt('0 3 * * *', 'Europe/Berlin', '2026-01-01T01:59:59.999Z'),
    '2025-12-31T02:00 2026-01-01T02:00',
  );
  assert.is(await periodAt('@monthly', 'UTC', '2026-03-15T00:00:00Z'), '2026-03-01T00:00 2026-04-01T00:00');
  const { periodOf } = await timetableOf({ cron: '30 2 * * *', timeZone: 'Europe/Berlin' });
  for (const noonBefore of ['2026-03-28T12:00:00Z', '2026-10-24T12:00:00Z']) {
    const starts = Array.from({ length: 96 }, (_, i) => periodOf(Date.parse(noonBefore) + i * 900_000).start);
    assert.is(new Set(starts).size, 2, noonBefore);
  }
});

test('an invalid period is rejected', async () => {
  const invalid = [
    {},
    { cron: 'daily' },
    { cron: '0 0 31 2 *' },
    { cron: 5 },
    { cron: '@daily', timeZone: 'Mars' },
    { cron: '@daily', everyMs: 5 },
    { everyMs: 5, timeZone: 'UTC' },
  ];
  for (const options of invalid)
    assert.is(
      await codeOf(schedule(new KvCluster().process(), 'report', () => {}, options as never)),
      'ERR_SYNOD_CONFIG',
    );
});

test('the pause after a failed run is not cut short by the checks of the clock', async () => {
  const { setTimeout: original } = globalThis;
  const stop = new AbortController();
  const pauses: number[] = [];
  globalThis.setTimeout = ((call: () => void, ms: number) => {
    if (ms >= 60_000 && pauses.push(Math.round(ms / 60_000))) queueMicrotask(() => stop.abort());
    return original(call, ms);
  }) as never;
  const options = { everyMs: YEAR_MS, retryMs: 3_600_000, onError() {}, signal: stop.signal };
  await schedule(new KvCluster().process(), 'report', () => Promise.reject(new Error('failed')), options).finally(
    () => {
      globalThis.setTimeout = original;
    },
  );
  assert.equal(pauses, [60]);
});

test.run();
