/** The order and the cost of jobs, counted in calls. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Queue, queue } from '../../../../src/client/recipes/queue.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';
import { until } from '../../../support/until.ts';

const test = suite('client/recipes/ready-jobs');
const range = (count: number): number[] => Array.from({ length: count }, (_, i) => i);

async function drain(jobs: Queue<number>, count: number, concurrency = 1): Promise<number[]> {
  const stop = new AbortController();
  const seen: number[] = [];
  const work = async ({ value }: { value: number }) => void (seen.push(value) === count && stop.abort());
  await jobs.process(work, { concurrency, signal: stop.signal });
  return seen;
}

test('jobs run in the order of adding, also if the clock steps back', async () => {
  const jobs = queue<number>(new KvCluster().process(), 'jobs');
  const { now } = Date;
  for (const i of range(600)) {
    Date.now = () => now() - 1000 * i;
    const added = jobs.add(i);
    Date.now = now;
    await added;
  }
  assert.equal(await drain(jobs, 600), range(600));
});

test('a job takes two commands and few reads, behind delayed jobs and at any concurrency', async () => {
  for (const concurrency of [1, 200]) {
    const cluster = new KvCluster();
    const jobs = queue<number>(cluster.process(), 'jobs');
    await Promise.all(range(3000).map(() => jobs.add(-1, { delayMs: 86_400_000 })));
    await Promise.all(range(300).map((i) => jobs.add(i)));
    const { commands, queries } = cluster;
    assert.equal(await drain(jobs, 300, concurrency), range(300));
    assert.is(cluster.commands - commands, 600);
    assert.ok(cluster.queries - queries < 900);
    assert.is(await jobs.delayed(), 3000);
  }
});

test('a backlog larger than the window is worked off completely', async () => {
  const jobs = queue<number>(new KvCluster().process(), 'jobs');
  await Promise.all(range(11_000).map((i) => jobs.add(i)));
  assert.equal(await drain(jobs, 11_000, 100), range(11_000));
});

test('a failed job keeps the start of a long error, and removing it frees its id', async () => {
  const jobs = queue<number>(new KvCluster().process(), 'jobs', { attemptsMax: 1 });
  await jobs.add(1, { id: 'a' });
  assert.is(await jobs.remove('a'), false);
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
