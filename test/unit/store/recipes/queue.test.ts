/** Tests job ids, delays and retries. queue-workers.test covers faults of workers. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Codec, json } from '../../../../src/api/codecs/codecs.ts';
import { SynodError } from '../../../../src/base/errors.ts';
import { queue } from '../../../../src/store/recipes/queue.ts';
import { mayGrow } from '../../../../src/wire/kv/encode.ts';
import { codeOf } from '../../../support/code-of.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';
import { until } from '../../../support/until.ts';

const test = suite('store/recipes/queue');

test('a repeated add creates no second job, even after the first is done', async () => {
  const cluster = new KvCluster();
  const mails = queue<string>(cluster.process(), 'mails');
  await mails.add('hello', { id: 'order-17' });
  await mails.add('hello', { id: 'order-17' });
  assert.equal(await mails.status(), { waiting: 1, taken: 0, failed: 0 });
  const controller = new AbortController();
  const done: string[] = [];
  const working = mails.process(async ({ id }) => void done.push(id), { signal: controller.signal });
  await until(async () => (await mails.status()).waiting === 0);
  await mails.add('hello', { id: 'order-17' });
  await mails.add('bye');
  await until(() => done.length === 2);
  controller.abort();
  await working;
  assert.is(done.filter((id) => id === 'order-17').length, 1);
});

test('a delayed job runs when its delay has passed in log time', async () => {
  const cluster = new KvCluster();
  const mails = queue<string>(cluster.process(), 'mails');
  await mails.add('later', { delayMs: 60_000 });
  await mails.add('now');
  const controller = new AbortController();
  const done: string[] = [];
  const working = mails.process(async ({ value }) => void done.push(value), { signal: controller.signal });
  // Claims also expire in log time, so the first job must be finished before time is advanced.
  await until(async () => (await mails.status()).waiting === 1 && (await mails.status()).taken === 0);
  cluster.advance(60_000);
  await until(() => done.length === 2);
  controller.abort();
  await working;
  assert.equal(done, ['now', 'later']);
});

test('a job that cannot be decoded fails without affecting others', async () => {
  const cluster = new KvCluster();
  const host = cluster.process();
  await queue<number>(host, 'sums').add(1, { id: 'old' });
  const word: Codec<string> = {
    encode: json.encode,
    decode(value) {
      const found: unknown = json.decode(value);
      if (typeof found === 'string') return found;
      throw new Error('no word');
    },
  };
  const words = queue<string>(host, 'sums', { codec: word, attemptsMax: 1 });
  const controller = new AbortController();
  const done: string[] = [];
  const working = words.process(async ({ value }) => void done.push(value), { signal: controller.signal });
  await words.add('new');
  await Promise.race([working, until(async () => done.length === 1 && (await words.status()).failed === 1)]);
  for await (const { id, error } of words.failed())
    assert.equal([id, error], ['old', 'Cannot decode the job. no word']);
  controller.abort();
  await working;
});

test('a job that fails too often is listed as failed with its error, and can be retried', async () => {
  const cluster = new KvCluster();
  const mails = queue<string>(cluster.process(), 'mails', { attemptsMax: 1 });
  await mails.add('broken', { id: 'b' });
  const controller = new AbortController();
  let isFixed = false;
  const work = async (): Promise<void> => {
    if (!isFixed) throw new Error('no such address');
  };
  const working = mails.process(work, { signal: controller.signal });
  await until(async () => (await mails.status()).failed === 1);
  for await (const job of mails.failed()) assert.equal(job, { id: 'b', value: 'broken', error: 'no such address' });
  isFixed = true;
  assert.is(await mails.retry('b'), true);
  assert.is(await mails.retry('unknown'), false);
  await until(async () => Object.values(await mails.status()).every((count) => count === 0));
  controller.abort();
  await working;
  assert.is(await codeOf(mails.process(work, { concurrency: 0 })), 'ERR_SYNOD_CONFIG');
  assert.is(await codeOf(mails.process(undefined as never)), 'ERR_SYNOD_CONFIG');
  assert.throws(() => queue(cluster.process(), 'mails', { attemptsMax: 0 }), /Invalid attemptsMax/);
});

test('a job fails although the state has no room for its error, and can be retried', async () => {
  const host = new KvCluster().process();
  const jobs = queue(host, 'jobs', { attemptsMax: 1 });
  await jobs.add('job', { id: 'one' });
  const propose = host.propose.bind(host);
  host.propose = (key, command, options) =>
    mayGrow(command) ? Promise.reject(new SynodError('ERR_SYNOD_STATE_FULL', 'Full.')) : propose(key, command, options);
  const stop = new AbortController();
  await jobs.process(async () => Promise.reject(stop.abort()), { signal: stop.signal });
  assert.equal(await jobs.status(), { waiting: 0, taken: 0, failed: 1 });
  for await (const { id, error } of jobs.failed()) assert.match(`${id} ${error}`, /^one .*memory limit/);
  host.propose = propose;
  assert.ok(await jobs.retry('one'));
});

test('an id with a lone surrogate is rejected, because it would collide with other ids', async () => {
  const jobs = queue(new KvCluster().process(), 'mails');
  const code = await jobs.add(1, { id: 'a\ud800' }).catch((error) => error.code);
  assert.equal([code, await jobs.add(2, { id: 'a\u{1f600}' })], ['ERR_SYNOD_CONFIG', 'a\u{1f600}']);
});

test.run();
