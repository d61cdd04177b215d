/** An option that is present but undefined never removes a guard, and a point in time is no duration. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { fastifySessionStore } from '../../../src/adapters/session.ts';
import { synodDriver } from '../../../src/adapters/unstorage.ts';
import { liveConfig, lock, queue, schedule } from '../../../src/client/recipes/index.ts';
import { kv } from '../../../src/store/open.ts';
import { KvCluster } from '../../support/kv-cluster.ts';

const test = suite('store: undefined options and Unix times');

const unset = (name: string) => ({ [name]: undefined }) as never;
async function refuses(call: () => unknown, message: RegExp): Promise<void> {
  const outcome = await (async () => call())().then(String, (error: Error) => error.message);
  assert.match(outcome, message, `${call}`);
}

test('an undefined condition, lock, lease, prefix, codec or bound is refused, and nothing changes', async () => {
  const host = new KvCluster().process();
  const store = kv(host);
  await store.put('k', '1');
  for (const call of [
    ...['if', 'held', 'lease'].map((name) => () => store.put('k', '2', unset(name))),
    () => store.delete('k', unset('if')),
    () => store.increment('k', 1, unset('held')),
    () => store.touch('k', { ttlMs: 1, if: undefined } as never),
    () => store.update('k', () => '2', unset('lease')),
    () => store.clear('', unset('held')),
    () => store.clear({ from: 'a', to: undefined } as never),
    () => store.clear({ from: undefined, to: 'z' } as never),
    () => store.atomic().delete('k').commit(unset('held')),
    () => store.transaction((tx) => tx.put('k', '2', unset('lease'))),
    () => kv(host, unset('prefix')),
    () => kv(host, unset('codec')),
    () => queue(host, 'jobs').add(1, unset('held')),
    () => queue(host, 'jobs', unset('codec')),
    () => liveConfig(host, 'app', { defaults: {}, codec: undefined } as never),
    () => synodDriver(host, unset('prefix')),
    () => fastifySessionStore(host, unset('prefix')),
  ])
    await refuses(call, /is (present but )?undefined/);
  await refuses(() => store.deleteMany(['k'], unset('held')), /held: unknown option/);
  assert.equal([(await store.get('k'))?.value, await store.ttl('k')], ['1', Number.POSITIVE_INFINITY]);
  for (const name of ['id', 'ttlMs', 'timeout', 'signal']) assert.ok(await store.put('k', '1', unset(name)));
});

test('a duration that looks like a Unix time is refused, and a century is not', async () => {
  const host = new KvCluster().process();
  const [store, ms] = [kv(host), Date.now() + 1000];
  for (const call of [
    () => store.put('k', '1', { ttlMs: ms }),
    () => store.putMany([['k', '1']], { ttlMs: ms }),
    () => store.lease({ ttlMs: ms }),
    () => kv(host, { idsKeptMs: ms }),
    () => lock(host, 'report', { ttlMs: ms }),
    () => queue(host, 'jobs').add(1, { delayMs: ms }),
    () => schedule(host, 'report', () => {}, { everyMs: ms }),
    () => fastifySessionStore(host, { ttlMs: ms }),
  ])
    await refuses(call, /looks like a Unix time/);
  assert.is(await store.count(''), 0);
  assert.ok(await store.put('k', '1', { ttlMs: 100 * 365 * 86_400_000 }));
});

test.run();
