/** So many per time, for all processes together, by log time. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { rateLimiter } from '../../../../src/client/recipes/rate-limiter.ts';
import { codeOf } from '../../../support/code-of.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';

const LIMIT = { limit: 3, perMs: 300_000 };

const test = suite('client/recipes/rate-limiter');

test('all processes take from one allowance, which refills steadily', async () => {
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

test('what can never be taken is an error', async () => {
  const host = new KvCluster().process();
  assert.is(await codeOf(rateLimiter(host, 'api', LIMIT).take('ann', 4)), 'ERR_SYNOD_CONFIG');
  const impossible = [
    [0, 1],
    [1.5, 1],
    [5000, 1],
    [1, 0],
  ] as const;
  for (const [limit, perMs] of impossible)
    assert.throws(() => rateLimiter(host, 'api', { limit, perMs }), /whole numbers from 1 on/);
});

test.run();
