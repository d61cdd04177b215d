/** The adapters without their libraries. `npm run verify -- ecosystem` runs them with the libraries. */
import { promisify } from 'node:util';
import { kv } from 'synod';
import { openTestCluster } from 'synod/testing';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { KeyvSynod } from '../../src/adapters/keyv.ts';
import { expressSessionStore, fastifySessionStore } from '../../src/adapters/session.ts';
import { synodDriver } from '../../src/adapters/unstorage.ts';

const test = suite('adapters');

test('invalid arguments are rejected at once', async () => {
  await using cluster = await openTestCluster();
  assert.throws(() => new KeyvSynod(cluster, { prefix: '' }), /would delete every key/);
  assert.throws(() => new KeyvSynod(undefined as never), /cluster/);
  assert.throws(() => synodDriver(cluster, { base: 'a' } as never), /Unknown option base/);
  assert.throws(() => fastifySessionStore(cluster, { ttlMs: 0 }), /Invalid ttlMs/);
  assert.throws(() => expressSessionStore(cluster as never, cluster), /express-session module/);
});

test('a session expires with its cookie, and touch extends it without overwriting it', async () => {
  await using cluster = await openTestCluster();
  const store = fastifySessionStore(cluster, { ttlMs: 600_000 });
  const [get, set, touch] = [promisify(store.get), promisify(store.set), promisify(store.touch)];
  const cookie = (ms: number) => ({ expires: new Date(Date.now() + ms) });
  await set('default', {});
  await set('expired', { cookie: cookie(-1) });
  await set('touched', Object.assign({ cookie: cookie(600_000) }, { user: 'ann' }));
  await touch('touched', { cookie: cookie(7_200_000) });
  assert.is(await kv(cluster).count('session/'), 2);
  await cluster.advance(3_600_000);
  assert.equal([await get('default'), (await get('touched')).user], [null, 'ann']);
  assert.is(await get('x'.repeat(2000)), null);
});

test.run();
