/** The order and the cost of jobs, counted in calls. */
import { setMaxListeners } from 'node:events';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { recipeStore } from '../../../../src/store/recipes/namespace.ts';
import { type Queue, queue } from '../../../../src/store/recipes/queue.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';
import { until } from '../../../support/until.ts';

const test = suite('store/recipes/job-claims');
const range = (count: number): number[] => Array.from({ length: count }, (_, i) => i);

async function drain(jobs: Queue<number>, count: number, concurrency = 1): Promise<number[]> {
  const stop = new AbortController();
  const seen: number[] = [];
  const work = async ({ value }: { value: number }) => void (seen.push(value) === count && stop.abort());
  await jobs.process(work, { concurrency, signal: stop.signal });
  return seen;
}

test('jobs run in the order of adding, also if the clock steps back', async () => {
  const cluster = new KvCluster();
  const jobs = queue<number>(cluster.process(), 'jobs');
  const { now } = Date;
  for (const i of range(600)) {
    Date.now = () => now() - 1000 * i;
    const added = jobs.add(i);
    Date.now = now;
    await added;
  }
  assert.equal(await drain(jobs, 600), range(600));
});

test('a job takes at most two commands and no reads, behind delayed jobs and at any concurrency', async () => {
  for (const concurrency of [1, 200]) {
    const cluster = new KvCluster();
    const jobs = queue<number>(cluster.process(), 'jobs');
    await Promise.all(range(3000).map(() => jobs.add(-1, { delayMs: 86_400_000 })));
    await Promise.all(range(300).map((i) => jobs.add(i)));
    const { commands, queries } = cluster;
    assert.equal(await drain(jobs, 300, concurrency), range(300));
    assert.ok(cluster.commands - commands <= (concurrency === 1 ? 600 : 310));
    assert.ok(cluster.queries - queries <= 1);
    assert.is(await jobs.delayed(), 3000);
  }
});

test('twenty worker processes share a backlog without competing for the same job', async () => {
  const cluster = new KvCluster();
  const producers = range(3).map(() => queue<number>(cluster.process(), 'jobs'));
  for (const i of range(600)) await producers[i % 3].add(i);
  const { commands } = cluster;
  const stop = new AbortController();
  const seen: number[] = [];
  const work = async ({ value }: { value: number }) => void (seen.push(value) === 600 && stop.abort());
  setMaxListeners(0, stop.signal);
  await Promise.all(
    range(20).map(() => queue<number>(cluster.process(), 'jobs').process(work, { signal: stop.signal })),
  );
  assert.equal(seen, range(600));
  assert.ok(cluster.commands - commands <= 2 * 600 + 2 * 20);
});

test('jobs that were stored with marker keys still run, ahead of newer ones', async () => {
  const cluster = new KvCluster();
  const { store } = recipeStore(cluster.process(), 'queue', 'jobs');
  const addWithMarker = (value: number, i: number) => {
    const place = `${1000 + i}`;
    const job = store.atomic().put(`job/${place}`, value).put(`wait/${place}`, { id: place, attempt: 0 });
    return (value < 0 ? job.put(`later/${place}`, '', { ttlMs: 3_600_000 }) : job).commit();
  };
  await Promise.all([...range(2500).map(() => -1), ...range(3)].map(addWithMarker));
  const after = queue<number>(cluster.process(), 'jobs');
  await after.add(3);
  assert.equal(await drain(after, 4), range(4));
  assert.equal([await after.delayed(), await after.status()], [2500, { waiting: 2500, taken: 0, failed: 0 }]);
  cluster.advance(3_600_000);
  assert.is((await drain(after, 2500, 100)).length, 2500);
  assert.equal(await after.status(), { waiting: 0, taken: 0, failed: 0 });
});

test('the producers and workers of two processes share a queue, and no attempt runs twice', async () => {
  const cluster = new KvCluster();
  const queues = range(2).map(() => queue<number>(cluster.process(), 'jobs'));
  const add = (i: number) => queues[i % 2].add(i, { delayMs: i % 5 === 0 ? 60_000 : 0 });
  const attempts: string[] = [];
  const jobsOf = queues.map(() => new Set<number>());
  const stop = new AbortController();
  const working = queues.map((jobs, side) => {
    const work = async ({ value, attempt }: { value: number; attempt: number }): Promise<void> => {
      attempts.push(`${value} ${attempt}`);
      jobsOf[side].add(value % 2);
      // Each side holds on to a job until the other has one too, so that both have claims at the same time.
      await until(() => jobsOf[1 - side].size > 0);
      if (value % 3 === 0 && attempt === 1) throw new Error('the first attempt fails');
    };
    return jobs.process(work, { concurrency: 3, signal: stop.signal, ttlMs: 1e12 });
  });
  await Promise.all(range(120).map(add));
  await until(async () => {
    cluster.advance(10_000);
    return Object.values(await queues[1].status()).every((count) => count === 0);
  });
  stop.abort();
  await Promise.all(working);
  const expected = range(120).flatMap((i) => (i % 3 === 0 ? [`${i} 1`, `${i} 2`] : [`${i} 1`]));
  assert.equal(attempts.sort(), expected.sort());
});

test('a failed attempt is repeated after a pause, and counts as delayed meanwhile', async () => {
  const cluster = new KvCluster();
  const jobs = queue<number>(cluster.process(), 'jobs', { attemptsMax: 12 });
  await jobs.add(1);
  const stop = new AbortController();
  const attempts: number[] = [];
  const work = ({ attempt }: { attempt: number }) => Promise.reject(attempts.push(attempt));
  const working = jobs.process(work, { signal: stop.signal, ttlMs: 86_400_000 });
  for (let attempt = 1; attempt < 12; attempt++) {
    await until(async () => attempts.length >= attempt && (await jobs.delayed()) === 1);
    if (attempts.length === attempt) cluster.advance(600_000);
  }
  await until(async () => (await jobs.status()).failed === 1);
  stop.abort();
  await working;
  assert.equal(attempts, range(13).slice(1));
});

test('a job is not lost if the command that ends it fails', async () => {
  const cluster = new KvCluster();
  const host = cluster.process();
  const jobs = queue<number>(host, 'jobs');
  await jobs.add(7);
  const stop = new AbortController();
  const work = async (): Promise<void> => {
    stop.abort();
    const { propose } = host;
    host.propose = () => {
      host.propose = propose;
      return Promise.reject(new Error('rejected'));
    };
  };
  await jobs.process(work, { signal: stop.signal });
  cluster.advance(10_000);
  assert.equal(await drain(jobs, 1), [7]);
});

test('a failed job keeps the start of a long error, and removing it frees its id', async () => {
  const cluster = new KvCluster();
  const jobs = queue<number>(cluster.process(), 'jobs', { attemptsMax: 1 });
  await jobs.add(1, { id: 'a' });
  assert.is(await jobs.remove('unknown'), false);
  const stop = new AbortController();
  const working = jobs.process(() => Promise.reject(new Error('x'.repeat(100_000))), { signal: stop.signal });
  await until(async () => (await jobs.status()).failed === 1);
  stop.abort();
  await working;
  for await (const { error } of jobs.failed()) assert.is(error, 'x'.repeat(1000));
  assert.is(await jobs.remove('a'), true);
  await jobs.add(2, { id: 'a' });
  assert.equal(await jobs.status(), { waiting: 1, taken: 0, failed: 0 });
  assert.throws(() => queue(new KvCluster().process(), 'jobs', { idsKeptMs: 0 }), /idsKeptMs/);
});

test.run();
