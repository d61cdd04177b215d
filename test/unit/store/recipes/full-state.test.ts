/** Recipes outlast a state that is at its memory limit. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { KeyvSynod } from '../../../../src/adapters/keyv.ts';
import { SynodError } from '../../../../src/base/errors.ts';
import { LATEST_LEVEL } from '../../../../src/base/rules.ts';
import { election, lock, queue, schedule } from '../../../../src/client/recipes/index.ts';
import { kv } from '../../../../src/store/open.ts';
import { recipeStore } from '../../../../src/store/recipes/namespace.ts';
import { mayGrow } from '../../../../src/wire/kv/encode.ts';
import { codeOf } from '../../../support/code-of.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';
import { until } from '../../../support/until.ts';

const FULL = 'ERR_SYNOD_STATE_FULL';

function fillable(cluster = new KvCluster()) {
  const host = Object.assign(cluster.process(), { isFull: false });
  const propose = host.propose.bind(host);
  host.propose = (key, command, options) =>
    host.isFull && mayGrow(command) ? Promise.reject(new SynodError(FULL, 'Full.')) : propose(key, command, options);
  return host;
}

const test = suite('client/recipes/full-state');

test('locks, elections and schedules work in a full state', async () => {
  const host = fillable();
  await kv(host).put('old', 'x');
  host.isFull = true;
  await (await lock(host, 'l')).release();
  await (await election(host, 'e').campaign('me')).release();
  assert.is(await codeOf(kv(host).put('lock', 'x')), FULL);
  const stop = new AbortController();
  const errors: unknown[] = [];
  const options = { everyMs: 2 ** 50, onError: (error: unknown) => errors.push(error), signal: stop.signal };
  await schedule(
    host,
    'purge',
    () =>
      kv(host)
        .delete('old')
        .then(() => stop.abort()),
    options,
  );
  assert.is((await recipeStore<number>(host, 'schedule-done', 'purge').store.get('last'))?.value, 0);
  assert.equal([errors, await kv(host).count('')], [[], 0]);
});

test('a finished job leaves only an id that its caller gave, and a refusal counts those', async () => {
  const host = fillable();
  const jobs = queue<string>(host, 'jobs', { attemptsMax: 1 });
  await jobs.add('plain');
  await jobs.add('named', { id: 'order-17' });
  const failing = await jobs.add('fails once');
  const run = async (count: number, failure?: string): Promise<void> => {
    const stop = new AbortController();
    let left = count;
    const work = async ({ value }: { value: string }): Promise<void> => {
      if (--left === 0) stop.abort();
      if (value === failure) throw new Error('failed');
    };
    await jobs.process(work, { signal: stop.signal });
  };
  await run(3, 'fails once');
  assert.ok(await jobs.retry(failing));
  await run(1);
  const left = await recipeStore(host, 'queue', 'jobs').store.list('').toArray();
  assert.equal(
    left.map(({ key }) => key),
    ['id/order-17'],
  );
  host.isFull = true;
  assert.match(
    await jobs.add('more').catch(({ code, message }) => `${code} ${message}`),
    /STATE_FULL .* ids of 1 finished/,
  );
});

test('Keyv does not serve a value that a full state kept it from replacing', async () => {
  const host = fillable();
  const cache = new KeyvSynod(host);
  await cache.set('price', 'old');
  host.isFull = true;
  assert.is(await codeOf(cache.set('price', 'new')), FULL);
  assert.is(await cache.get('price'), undefined);
});

test('a job that fails while the state is full gives up its claim', async () => {
  const host = fillable();
  const stop = new AbortController();
  const jobs = queue<number>(host, 'jobs');
  await jobs.add(1);
  host.isFull = true;
  const work = async (): Promise<void> => {
    stop.abort();
    throw new Error('failed');
  };
  await jobs.process(work, { ttlMs: 600_000, signal: stop.signal });
  assert.equal(await jobs.status(), { waiting: 1, taken: 0, failed: 0 });
});

test('a job of a group is repeated beyond ten attempts while the state is full', async () => {
  const cluster = new KvCluster().logRules(LATEST_LEVEL);
  const host = fillable(cluster);
  const [jobs, stop] = [queue<number>(host, 'jobs'), new AbortController()];
  await jobs.add(1, { group: 'ann' });
  host.isFull = true;
  assert.is(await codeOf(jobs.add(2, { delayMs: 5 })), FULL);
  function work({ attempt }: { attempt: number }): void {
    if (attempt <= 25) throw new Error('away');
    stop.abort();
  }
  const working = jobs.process(work, { ttlMs: 1e9, signal: stop.signal, onError() {} });
  await until(async () => {
    if ((await jobs.delayed()) > 0) cluster.advance(600_000);
    return stop.signal.aborted || (await jobs.status()).failed > 0;
  });
  stop.abort();
  await working;
  assert.equal(await jobs.status(), { waiting: 0, taken: 0, failed: 0 });
});

test.run();
