/** Recipes outlast a state that is at its memory limit. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../../src/base/errors.ts';
import { queue, schedule } from '../../../../src/client/recipes/index.ts';
import { recipeStore } from '../../../../src/client/recipes/namespace.ts';
import { mayGrow } from '../../../../src/machine/kv/protocol/encode.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';
import { until } from '../../../support/until.ts';

const FULL = 'ERR_SYNOD_STATE_FULL';

function fillable() {
  const host = Object.assign(new KvCluster().upgrade().process(), { isFull: false });
  const propose = host.propose.bind(host);
  host.propose = (key, command, options) =>
    host.isFull && mayGrow(command) ? Promise.reject(new SynodError(FULL, 'Full.')) : propose(key, command, options);
  return host;
}

const test = suite('client/recipes/full-state');

test('a schedule reports a full state, and then runs and records its job once', async () => {
  const host = fillable();
  const stop = new AbortController();
  const events: string[] = [];
  const work = (): void => {
    events.push('run');
    host.isFull = true;
  };
  const onError = (error: unknown): void => {
    events.push((error as SynodError).code);
    host.isFull = false;
  };
  host.isFull = true;
  const running = schedule(host, 'report', work, { everyMs: 2 ** 50, retryMs: 1, onError, signal: stop.signal });
  const { store } = recipeStore<number>(host, 'schedule-done', 'report');
  await Promise.race([running, until(async () => (await store.get('last')) !== undefined)]);
  stop.abort();
  await running;
  assert.equal(events, [FULL, 'run', FULL]);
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

test.run();
