/** A misspelt option is refused by every call of a store and of the recipes. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { barrier, election, liveConfig, lock, queue, rateLimiter } from '../../../../src/client/recipes/index.ts';
import { checkNames, HOLD, PUT } from '../../../../src/client/store/check-options.ts';
import { kv } from '../../../../src/client/store/open.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';

const WRONG = { ttl: 5 } as never;

const test = suite('client/store/check-options');

test('the error names the options that there are; what is undefined says nothing', () => {
  assert.throws(() => checkNames({ ttl: 5 }, PUT), /^ttl: unknown option; known are if, lease, id, ttlMs, held, /);
  assert.throws(() => checkNames({ constructor: 5 }, PUT), /unknown option/);
  for (const options of [undefined, null, {}, { ttl: undefined }, { ttlMs: 5, consistency: 'stale' }])
    checkNames(options, PUT);
  checkNames({ timeout: 5, initial: true, limit: 1 }, HOLD);
});

test('no call passes over an option that it does not know, and nothing is done', async () => {
  const cluster = new KvCluster();
  const host = cluster.process();
  const store = kv(host);
  const limiter = rateLimiter(host, 'api', { limit: 5, perMs: 5 });
  const calls = [
    () => kv(host, WRONG),
    () => store.get('a', WRONG),
    () => store.put('a', 'x', WRONG),
    () => store.delete('a', WRONG),
    () => store.increment('a', 1, WRONG),
    () => store.touch('a', WRONG),
    () => store.update('a', () => 'x', WRONG),
    () => store.list('', WRONG),
    () => store.count('', WRONG),
    () => store.clear('', WRONG),
    () => store.watch('', WRONG),
    () => store.transaction(() => {}, WRONG),
    () => store.transaction((tx) => tx.put('a', 'x', WRONG)),
    () => store.atomic().put('a', 'x', WRONG),
    () => store.atomic().increment('a', 1, WRONG),
    () => store.atomic().delete('a').commit(WRONG),
    () => store.lease(WRONG),
    () => lock(host, 'job', WRONG),
    () => barrier(host, 'start', WRONG),
    () => liveConfig(host, 'checkout', WRONG),
    () => election(host, 'boss', WRONG),
    () => election(host, 'boss').campaign('me', WRONG),
    () => election(host, 'boss').leader(WRONG),
    () => election(host, 'boss').watch(WRONG),
    () => queue(host, 'jobs', WRONG),
    () => queue(host, 'jobs').add('job', WRONG),
    () => queue(host, 'jobs').process(async () => {}, WRONG),
    () => rateLimiter(host, 'api', WRONG),
    () => limiter.take('ann', 1, WRONG),
  ];
  for (const call of calls) {
    const error = await (async () => call())().then(
      () => undefined,
      (thrown: Error) => thrown,
    );
    assert.match(error?.message ?? 'done', /^ttl: unknown option; known are /, String(call));
  }
  assert.is(cluster.commands, 0);
});

test.run();
