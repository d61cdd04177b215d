/**
 * Tests queue workers that die, pause or are cut off. Every job must be done, and the last worker has the highest
 * token.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../../src/base/errors.ts';
import { queue } from '../../../../src/store/recipes/queue.ts';
import type { TakenJob } from '../../../../src/store/recipes/queue-workers.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';
import { until } from '../../../support/until.ts';

const test = suite('store/recipes/queue-workers');

test('without faults, the workers of several processes run each job exactly once', async () => {
  const cluster = new KvCluster();
  const jobs = queue<number>(cluster.process(), 'jobs');
  for (let n = 0; n < 40; n++) await jobs.add(n);
  const done: number[] = [];
  const controller = new AbortController();
  const options = { signal: controller.signal, concurrency: 4 };
  const processes = [1, 2, 3].map(() =>
    queue<number>(cluster.process(), 'jobs').process(async ({ value }) => void done.push(value), options),
  );
  await until(() => done.length === 40);
  controller.abort();
  await Promise.all(processes);
  assert.is(new Set(done).size, 40);
  assert.equal(await jobs.status(), { waiting: 0, taken: 0, failed: 0 });
});

test('a job whose worker is cut off or paused goes to another, with a higher token', async () => {
  const cluster = new KvCluster();
  const lost = cluster.process();
  await queue<string>(lost, 'jobs').add('report');
  const taken: TakenJob<string>[] = [];
  const { signal, abort } = ((controller) => ({ signal: controller.signal, abort: () => controller.abort() }))(
    new AbortController(),
  );
  let finish = (): void => {};
  const paused = new Promise<void>((resolve) => (finish = resolve));
  const slowly = async (job: TakenJob<string>): Promise<void> => {
    taken.push(job);
    await paused;
  };
  const first = queue<string>(lost, 'jobs').process(slowly, { signal, ttlMs: 200 });
  await until(() => taken.length === 1);
  lost.isCut = true;
  const second = queue<string>(cluster.process(), 'jobs').process(async (job) => void taken.push(job), { signal });
  await until(() => taken.length === 2);
  const [one, other] = taken as [TakenJob<string>, TakenJob<string>];
  assert.ok(one.signal.aborted && !other.signal.aborted);
  assert.ok(other.token > one.token);
  assert.equal([one.attempt, other.attempt], [1, 2]);
  lost.isCut = false;
  abort();
  finish();
  await Promise.all([first, second]);
  assert.equal(await queue(lost, 'jobs').status(), { waiting: 0, taken: 0, failed: 0 });
});

test('workers survive a period without a leader, and lost replies', async () => {
  const cluster = new KvCluster();
  const host = cluster.process();
  const jobs = queue<string>(host, 'jobs');
  await jobs.add('report');
  const propose = host.propose.bind(host);
  let refusals = 2;
  host.propose = (...call) => {
    if (refusals-- > 0) return Promise.reject(new SynodError('ERR_SYNOD_NO_LEADER', 'Nobody leads.'));
    return propose(...call);
  };
  host.lostAnswers = 1;
  const controller = new AbortController();
  const done: string[] = [];
  const work = async ({ value }: TakenJob<string>): Promise<void> => void done.push(value);
  const working = jobs.process(work, { signal: controller.signal, ttlMs: 100 });
  await Promise.race([working, until(() => done.length === 1)]);
  assert.equal(done, ['report']);
  controller.abort();
  await working;
});

test('the signal of a job can be read through a proxy, an heir and a copy of the job', async () => {
  const jobs = queue<number>(new KvCluster().process(), 'jobs');
  await jobs.add(1);
  const controller = new AbortController();
  const taken: TakenJob<number>[] = [];
  const working = jobs.process(async (job) => void taken.push(job), { signal: controller.signal });
  await until(() => taken.length === 1);
  controller.abort();
  await working;
  const [job] = taken;
  assert.instance(job.signal, AbortSignal);
  for (const wrapped of [new Proxy(job, {}), Object.create(job), { ...job }]) assert.is(wrapped.signal, job.signal);
});

test.run();
