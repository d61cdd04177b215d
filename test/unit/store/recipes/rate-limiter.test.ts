/** Tests the rate limiter, which counts for all processes together in log time. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { rateLimiter } from '../../../../src/store/recipes/rate-limiter.ts';
import { codeOf } from '../../../support/code-of.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';

const LIMIT = { limit: 3, perMs: 300_000 };

const test = suite('store/recipes/rate-limiter');

test('all processes share one bucket per key, which refills steadily', async () => {
  const cluster = new KvCluster(4);
  const take = (count?: number) => rateLimiter(cluster.process(), 'api', LIMIT).take('ann', count);
  assert.equal([(await take()).remaining, (await take(2)).remaining], [2, 0]);
  const refused = await take();
  assert.equal([refused.ok, refused.remaining], [false, 0]);
  assert.ok(refused.retryAfterMs > 90_000 && refused.retryAfterMs <= 100_000);
  cluster.advance(refused.retryAfterMs);
  assert.is((await take()).ok, true);
  assert.is((await rateLimiter(cluster.process(), 'api', LIMIT).take('bob')).ok, true);
  cluster.advance(1_000_000);
  assert.is((await take(0)).remaining, 3);
});

test('a key with half an emoji is limited too', async () => {
  const limiter = rateLimiter(new KvCluster(4).process(), 'login', LIMIT);
  const key = 'ann😀'.slice(0, 4);
  assert.equal([(await limiter.take(key, 3)).ok, (await limiter.take(key)).ok], [true, false]);
});

test('invalid counts, keys and limits are rejected', async () => {
  const host = new KvCluster().process();
  assert.is(await codeOf(rateLimiter(host, 'api', LIMIT).take('ann', 4)), 'ERR_SYNOD_CONFIG');
  for (const key of [undefined, null, { id: 7 }])
    assert.is(await codeOf(rateLimiter(host, 'api', LIMIT).take(key as never)), 'ERR_SYNOD_KEY');
  const impossible = [
    [0, 1],
    [1.5, 1],
    [5000, 1],
    [1, 0],
  ] as const;
  for (const [limit, perMs] of impossible)
    assert.throws(() => rateLimiter(host, 'api', { limit, perMs }), /Invalid (limit|perMs)/);
});

test('after perMs is shortened, an exhausted bucket refills at the new rate', async () => {
  const cluster = new KvCluster();
  await rateLimiter(cluster.process(), 'api', { limit: 3, perMs: 1e9 }).take('ann', 3);
  const relaxed = rateLimiter(cluster.process(), 'api', LIMIT);
  assert.equal(await relaxed.take('ann'), { ok: false, remaining: 0, retryAfterMs: 100_000 });
  cluster.advance(100_000);
  assert.equal([(await relaxed.take('ann')).ok, (await relaxed.take('ann')).ok], [true, false]);
});

test('a limiter needs a name', () => {
  assert.throws(
    () => rateLimiter(new KvCluster().process(), undefined as never, { limit: 1, perMs: 1 }),
    /Invalid name/,
  );
});

test('an empty id is rejected, because all calls with it would count as one', async () => {
  const limiter = rateLimiter(new KvCluster().process(), 'api', { limit: 1, perMs: 1000 });
  for (const id of [null, '', {}]) assert.is(await codeOf(limiter.take('ann', 1, { id } as never)), 'ERR_SYNOD_CONFIG');
});

test('the longest period works, and a longer one is rejected as an option', async () => {
  const open = async (perMs: number) => rateLimiter(new KvCluster().process(), 'api', { limit: 2, perMs });
  const longest = Math.floor(2 ** 52 / 1000);
  assert.is((await (await open(longest)).take('ann')).remaining, 1);
  assert.is(await codeOf(open(longest + 1)), 'ERR_SYNOD_CONFIG');
});

test.run();
