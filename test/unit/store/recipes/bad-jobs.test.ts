/** A job that crashes or blocks its process does not take the jobs beside it along. */
import { mock } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { json } from '../../../../src/api/codecs/codecs.ts';
import { SynodError } from '../../../../src/base/errors.ts';
import { recipeStore } from '../../../../src/store/recipes/namespace.ts';
import { queue } from '../../../../src/store/recipes/queue.ts';
import type { TakenJob } from '../../../../src/store/recipes/queue-workers.ts';
import { mayGrow } from '../../../../src/wire/kv/encode.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';
import { until } from '../../../support/until.ts';

const test = suite('client/recipes/bad-jobs');
/** Claims expire only when a test moves the time. */
const TTL_MS = 600_000;

test.after.each(() => mock.restoreAll());

type Work = (job: TakenJob<number>, crash: () => void) => unknown;

async function stage(count: number, attemptsMax = 10) {
  const cluster = new KvCluster();
  const jobs = queue<number>(cluster.process(), 'jobs');
  for (let value = 0; value < count; value++) await jobs.add(value);
  const runs = new Array<number>(count).fill(0);
  const errors: SynodError[] = [];
  const isDrained = () => jobs.status().then(({ waiting, taken }) => waiting + taken === 0);
  /** Runs a worker until the queue is empty or `work` has crashed it, and then lets its claims and delays expire. `skip` passes idle time. */
  const run = async (
    work: Work,
    { ttlMs = TTL_MS, host = cluster.process(), skip = (_ms: number): void => {} } = {},
  ): Promise<void> => {
    const stop = new AbortController();
    const crash = (): void => {
      host.propose = () => Promise.reject(new SynodError('ERR_SYNOD_CLOSED', 'The process has ended.'));
      stop.abort();
    };
    const working = queue<number>(host, 'jobs', { attemptsMax }).process(
      async (job) => {
        if (stop.signal.aborted) return;
        runs[job.value] += 1;
        await work(job, crash);
      },
      { concurrency: 10, ttlMs, signal: stop.signal, onError: (error) => errors.push(error as SynodError) },
    );
    await until(async () => {
      const { waiting, taken } = await jobs.status();
      if (taken === 0 && waiting > 0 && waiting === (await jobs.delayed())) skip(TTL_MS / 10);
      return stop.signal.aborted || waiting + taken === 0;
    }, 100 * TTL_MS);
    stop.abort();
    await working;
    cluster.advance(2 * ttlMs);
  };
  const failed = async (): Promise<number[]> => {
    const values = [];
    for await (const { value } of jobs.failed()) values.push(value);
    return values;
  };
  return { cluster, jobs, runs, errors, run, failed, isDrained };
}

const crashAtOnce: Work = (_job, crash) => crash();

/** Returns a function that moves all clocks without a turn of the event loop, as a blocked thread does. */
function blocker(): (ms: number) => void {
  const now = performance.now.bind(performance);
  let blockedMs = 0;
  mock.method(performance, 'now', () => now() + blockedMs);
  return (ms) => {
    blockedMs += ms;
  };
}

for (const attemptsMax of [2, 3, 10])
  test(`only the jobs that crash their process fail (attemptsMax: ${attemptsMax})`, async () => {
    for (const bad of [[0], [9], [3, 4, 15]]) {
      const { run, runs, failed, isDrained } = await stage(25, attemptsMax);
      while (!(await isDrained())) await run(({ value }, crash) => (bad.includes(value) ? crash() : turn()));
      assert.equal(await failed(), bad);
      assert.ok(
        runs.every((count, value) => count >= 1 && count <= (bad.includes(value) ? attemptsMax : 3)),
        `${runs}`,
      );
    }
  });

test('jobs still run together after one crash, and after any number of reported failures', async () => {
  const { cluster, jobs, run, runs, failed } = await stage(5, 5);
  await run(crashAtOnce);
  runs.fill(1);
  const running = run(async ({ attempt }) => {
    await until(() => runs.every((count) => count >= attempt));
    if (attempt < 5) throw new Error('not yet');
  });
  for (const attempt of [2, 3, 4]) {
    await until(async () => runs[0] > attempt || (runs[0] === attempt && (await jobs.delayed()) === 5));
    cluster.advance(10_000);
  }
  await running;
  assert.equal([runs, await failed()], [[5, 5, 5, 5, 5], []]);
});

test('a job that runs alone can wait for a new job, and no other suspect joins it', async () => {
  const { jobs, run } = await stage(2, 1000);
  for (let i = 0; i < 2; i++) await run(crashAtOnce);
  const done = new Set<number>();
  const work: Work = async ({ value }) => {
    if (value === 0) await jobs.add(2).then(() => until(() => done.has(2)));
    done.add(value);
  };
  await run(work, { ttlMs: 500 });
  assert.equal([...done], [2, 0, 1]);
});

test('a new job does not wait for all suspects', async () => {
  const { jobs, run, failed } = await stage(10, 2);
  await run(crashAtOnce);
  await jobs.add(10);
  const block = blocker();
  const order: number[] = [];
  await run(({ value }) => order.push(value) && block(60_000), { skip: block });
  assert.equal([order.slice(0, 3), order.length, await failed()], [[0, 10, 1], 11, []]);
});

test('jobs that have failed often under an earlier release run together', async () => {
  const { cluster, run, runs } = await stage(5);
  const { store } = recipeStore<unknown>(cluster.process(), 'queue', 'jobs', { '': json }, {});
  for await (const { key, value } of store.list('wait/')) await store.put(key, { ...(value as object), attempt: 4 });
  const attempts: number[] = [];
  await run(({ attempt }) => attempts.push(attempt) && until(() => !runs.includes(0)));
  assert.equal(attempts, [5, 5, 5, 5, 5]);
});

test('suspects run even if a full state cannot take them back', async () => {
  const { cluster, run, failed } = await stage(3, 3);
  for (let i = 0; i < 2; i++) await run(crashAtOnce);
  const host = cluster.process();
  const propose = host.propose.bind(host);
  host.propose = (key, command, options) =>
    mayGrow(command)
      ? Promise.reject(new SynodError('ERR_SYNOD_STATE_FULL', 'The state is full.'))
      : propose(key, command, options);
  await run(() => {}, { host });
  assert.equal(await failed(), []);
});

for (const share of [0.04, 0.2, 0.45])
  test(`jobs that each block the thread for ${share} of ttlMs run once`, async () => {
    const { run, runs, errors } = await stage(20);
    const block = blocker();
    await run(() => block(share * TTL_MS));
    assert.equal([new Set(runs), errors], [new Set([1]), []]);
  });

test('jobs that block together until their claims expire are reported, and none fails', async () => {
  const { run, runs, errors, failed } = await stage(10);
  const block = blocker();
  await run(() => turn().then(() => block(TTL_MS / 5)), { skip: block });
  assert.equal([await failed(), Math.max(...runs)], [[], 3]);
  assert.is(
    errors.length,
    runs.reduce((sum, count) => sum + count - 1, 0),
  );
  for (const { code, message } of errors) assert.match(`${code} ${message}`, /^ERR_SYNOD_LOST .*raise ttlMs/);
});

test('a result whose reply was lost is not reported as a lost claim', async () => {
  const { cluster, run, runs, errors } = await stage(1);
  const host = cluster.process();
  await run(() => Object.assign(host, { lostAnswers: 1 }), { host });
  assert.equal([runs, errors], [[1], []]);
});

test.run();
