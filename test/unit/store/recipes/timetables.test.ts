/** A new or moved `cron` job waits for its next match, and a run that an outage has delayed is made up. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { recipeStore } from '../../../../src/store/recipes/namespace.ts';
import type { PeriodOptions } from '../../../../src/store/recipes/periods.ts';
import { schedule } from '../../../../src/store/recipes/schedule.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';
import { until } from '../../../support/until.ts';

const test = suite('store/recipes/timetables');
const [{ now }, { setTimeout: realTimeout }] = [Date, globalThis];
const [AT_3, AT_9] = [{ cron: '0 3 * * *' }, { cron: '0 9 * * *' }];
/** Times are days of January 2030 with a time in UTC, such as '01T03:00'. */
const msOf = (time: string): number => Date.parse(`2030-01-${time}Z`);

test.after.each(() => {
  Date.now = now;
  globalThis.setTimeout = realTimeout;
});

/** The processes of one job. Their clock and their sleeps are under the test's control. */
class Service {
  readonly cluster = new KvCluster();
  readonly runs: string[] = [];
  readonly #stops = new Map<AbortController, { periods: PeriodOptions; running: Promise<void> }>();
  #sleepers: (() => void)[] = [];

  constructor() {
    // No other timer is this long.
    globalThis.setTimeout = ((wake: () => void, ms: number) => {
      if (ms > 50_000 && ms <= 61_000) this.#sleepers.push(wake);
      return realTimeout(wake, ms);
    }) as never;
  }

  async start(time: string, periods: PeriodOptions): Promise<this> {
    Date.now = () => msOf(time);
    const stop = new AbortController();
    const asleep = this.#sleepers.length;
    const work = ({ period }: { period: Date }): number => this.runs.push(period.toISOString().slice(8, 16));
    const running = schedule(this.cluster.process(), 'job', work, { ...periods, signal: stop.signal });
    this.#stops.set(stop, { periods, running });
    await until(() => this.#sleepers.length > asleep);
    return this;
  }

  /** Lets each running process check the time. */
  async wake(time: string): Promise<void> {
    Date.now = () => msOf(time);
    const count = this.#stops.size;
    for (const wake of this.#sleepers.splice(0)) wake();
    await until(() => this.#sleepers.length === count);
  }

  /** Stops the processes with these periods, or all. Returns the runs so far. */
  async stop(periods?: PeriodOptions): Promise<string[]> {
    for (const [stop, own] of this.#stops) {
      if (periods !== undefined && own.periods !== periods) continue;
      this.#stops.delete(stop);
      stop.abort();
      await own.running;
    }
    return this.runs;
  }

  /** Runs a process alone, until it sleeps. */
  async visit(...visits: [time: string, periods: PeriodOptions][]): Promise<string[]> {
    for (const [time, periods] of visits) await (await this.start(time, periods)).stop();
    return this.runs;
  }
}

test('a new job waits for its next match, also across a restart, and one with everyMs runs at once', async () => {
  const service = new Service();
  await service.visit(['01T12:00', AT_3]);
  await (await service.start('01T13:00', AT_3)).wake('02T03:00');
  assert.equal(await service.stop(), ['02T03:00']);
  assert.equal(await new Service().visit(['01T12:00', { everyMs: 86_400_000 }]), ['01T00:00']);
});

test('the latest run that an outage has delayed is made up, even if it is the first', async () => {
  assert.equal(await new Service().visit(['01T12:00', AT_3], ['04T12:00', AT_3], ['04T13:00', AT_3]), ['04T03:00']);
});

test('a job that is moved to another hour or zone, or moved back, waits', async () => {
  for (const moved of [AT_9, { ...AT_3, timeZone: 'America/New_York' }]) {
    const runs = await new Service().visit(
      ['01T02:00', AT_3],
      ['01T04:00', AT_3],
      ['01T12:00', moved],
      ['02T04:00', AT_3],
    );
    assert.equal(runs, ['01T03:00']);
  }
  const runs = await new Service().visit(['01T02:00', AT_3], ['01T02:30', { everyMs: 10_800_000 }], ['01T04:00', AT_3]);
  assert.equal(runs, ['01T00:00']);
});

test('a job of 0.13 makes up its run, unless it is moved with the upgrade', async () => {
  for (const [periods, expected] of [
    [AT_3, ['02T03:00']],
    [AT_9, []],
  ] as const) {
    const service = new Service();
    const { store } = recipeStore<number>(service.cluster.process(), 'schedule-done', 'job');
    await store.put('last', msOf('01T03:00'));
    assert.equal(await service.visit(['02T12:00', periods]), expected);
    // 0.13 must still find a number there.
    assert.is((await store.get('last'))?.value, msOf(expected[0] ?? '01T03:00'));
  }
});

async function rollout(): Promise<Service> {
  const service = await (await new Service().start('01T12:00', AT_3)).start('01T13:00', AT_9);
  await service.wake('01T13:01');
  return service;
}

test('two deployments side by side each run their matches', async () => {
  const service = await rollout();
  for (const time of ['02T02:00', '02T03:00', '02T08:00', '02T09:00']) await service.wake(time);
  assert.equal(await service.stop(), ['02T03:00', '02T09:00']);
});

test('two deployments side by side each make up their run', async () => {
  const service = await rollout();
  await service.stop();
  assert.equal(await service.visit(['02T12:00', AT_3], ['02T12:00', AT_9]), ['02T03:00', '02T09:00']);
});

test('the expression that a rollout has ended counts as new when it returns', async () => {
  const service = await rollout();
  await service.stop(AT_3);
  await service.wake('01T13:05');
  await service.stop();
  assert.equal(await service.visit(['02T04:00', AT_3]), []);
});

test('a process whose clock was ahead does not hold the job back', async () => {
  assert.equal(await new Service().visit(['20T12:00', AT_3], ['01T12:00', AT_3], ['02T12:00', AT_3]), ['02T03:00']);
});

test('a job that starts while its clock is ahead runs at the first match after the correction', async () => {
  const service = await new Service().start('20T12:00', AT_3);
  for (const time of ['01T12:00', '02T03:00']) await service.wake(time);
  assert.equal(await service.stop(), ['02T03:00']);
});

test.run();
