import { execFile, spawnSync } from 'node:child_process';
import { setTimeout as pause } from 'node:timers/promises';
import { promisify } from 'node:util';
import { createKeyv } from '@keyv/redis';
import { Redis } from 'ioredis';
import { RedisStore } from 'rate-limit-redis';
import { RateLimiterRedis } from 'rate-limiter-flexible';
import { Mutex } from 'redis-semaphore';
import Redlock from 'redlock';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { startRedisNodes, until } from './redis-nodes.mjs';

const PYTHON = process.env.PYTHON ?? '/usr/bin/python3';
const range = (count) => Array.from({ length: count }, (_, i) => i);
const output = async (program, ...args) => (await promisify(execFile)(program, args)).stdout.trim();

let cluster;
let clients = [];
beforeAll(async () => {
  cluster = await startRedisNodes();
  clients = cluster.nodes.map(({ url }) => new Redis(url).on('error', () => {}));
});
afterAll(async () => {
  for (const client of clients) client.disconnect();
  await cluster?.close();
});

/** Defines a test that is skipped, with a message, unless the command `probe` succeeds. */
function testWith(packages, [program, ...args], title, run) {
  const isThere = spawnSync(program, args).status === 0;
  if (!isThere) console.warn(`Skipped "${title}": apt install ${packages}`);
  test.skipIf(!isThere)(title, run);
}

/** Each caller adds to a counter with GET and SET, which loses updates unless `exclusively` is a lock. */
async function countUnderLock(key, exclusively) {
  const callers = range(6).map(async (i) => {
    const client = clients[i % 3];
    for (const _ of range(5)) await exclusively(client, async () => client.set(key, Number(await client.get(key)) + 1));
  });
  await Promise.all(callers);
  expect(await clients[0].get(key)).toBe('30');
}

test('redlock', () =>
  countUnderLock('redlock', async (client, work) => {
    const lock = await new Redlock([client], { retryCount: -1, retryDelay: 10, retryJitter: 10 }).lock('rl', 30_000);
    await work();
    await (await lock.extend(30_000)).unlock();
  }));

test("redis-semaphore's Mutex", () =>
  countUnderLock('mutex', async (client, work) => {
    const mutex = new Mutex(client, 'm', { acquireTimeout: 50_000, lockTimeout: 30_000 });
    await mutex.acquire();
    await work();
    await mutex.release();
  }));

test('rate-limiter-flexible', async () => {
  const limiters = clients.map((storeClient) => new RateLimiterRedis({ storeClient, points: 40, duration: 600 }));
  const results = await Promise.allSettled(range(90).map((i) => limiters[i % 3].consume('ann')));
  expect(results.filter(({ status }) => status === 'fulfilled')).toHaveLength(40);
  const { consumedPoints, msBeforeNext } = await limiters[0].get('ann');
  expect([consumedPoints, msBeforeNext > 0 && msBeforeNext <= 600_000]).toEqual([90, true]);
});

test('rate-limit-redis', async () => {
  const stores = clients.map((client) => new RedisStore({ sendCommand: (...words) => client.call(...words) }));
  await Promise.all(stores.map((store) => store.init({ windowMs: 600_000 })));
  const hits = await Promise.all(range(60).map(async (i) => (await stores[i % 3].increment('ann')).totalHits));
  expect(hits.sort((a, b) => a - b)).toEqual(range(60).map((i) => i + 1));
  await clients[1].script('FLUSH');
  await stores[0].decrement('ann');
  expect((await stores[1].get('ann')).totalHits).toBe(59);
});

test('@keyv/redis with its batch calls, in database 1', async () => {
  const cache = createKeyv(`${cluster.nodes[1].url}/1`, { throwOnErrors: true });
  const keys = range(20).map((i) => `k${i}`);
  await cache.setMany(keys.map((key) => ({ key, value: { key }, ttl: 600_000 })));
  expect(await cache.getMany(keys)).toEqual(keys.map((key) => ({ key })));
  await cache.deleteMany(keys.slice(1));
  expect(await cache.hasMany(['k0', 'k1'])).toEqual([true, false]);
  await cache.disconnect();
});

testWith('python3-redis', [PYTHON, '-c', 'import redis'], 'redis-py with Lock', async () => {
  const program = `
import redis, sys, threading
clients = [redis.from_url(url) for url in sys.argv[1:]]
def count(client):
    for _ in range(5):
        with client.lock('py', timeout=30, sleep=0.01) as lock:
            lock.extend(5)
            client.set('python', int(client.get('python') or 0) + 1)
threads = [threading.Thread(target=count, args=[clients[i % 3]]) for i in range(6)]
for thread in threads: thread.start()
for thread in threads: thread.join()
print(clients[0].pipeline().get('python').exists('py').execute())`;
  expect(await output(PYTHON, '-c', program, ...cluster.nodes.map(({ url }) => url))).toBe("[b'30', 0]");
});

testWith('python3-django-redis', [PYTHON, '-c', 'import django_redis'], 'django-redis', async () => {
  const program = `
import sys, threading
from django.conf import settings
settings.configure(CACHES={url: {'BACKEND': 'django_redis.cache.RedisCache', 'LOCATION': url + '/1'} for url in sys.argv[1:]})
from django.core.cache import caches
urls = sys.argv[1:]
cache = caches[urls[0]]
cache.set_many({'attempts': 0, 'page': 'x' * 100000})
def count(url):
    for _ in range(50): caches[url].incr('attempts')
threads = [threading.Thread(target=count, args=[urls[i % 3]]) for i in range(8)]
for thread in threads: thread.start()
for thread in threads: thread.join()
print(cache.get('attempts'), len(cache.get('page')), cache.delete_pattern('pa*'))`;
  expect(await output(PYTHON, '-c', program, ...cluster.nodes.map(({ url }) => url))).toBe('400 100000 1');
});

testWith('php-cli php-redis', ['php', '--ri', 'redis'], 'phpredis sessions with locking', async () => {
  const program = `
session_id('ann');
for ($i = 0; $i < 10; $i++) { session_start(); $_SESSION['visits'] = ($_SESSION['visits'] ?? 0) + 1; session_write_close(); }`;
  const php = ({ port }) => {
    const session = ['save_handler=redis', `save_path="tcp://127.0.0.1:${port}"`, 'use_cookies=0', 'cache_limiter='];
    const locking = ['locking_enabled=1', 'lock_retries=-1', 'lock_wait_time=2000'];
    const settings = [...session.map((one) => `session.${one}`), ...locking.map((one) => `redis.session.${one}`)];
    return output('php', ...settings.flatMap((one) => ['-d', one]), '-d', 'display_errors=1', '-r', program);
  };
  expect(await Promise.all(cluster.nodes.map(php))).toEqual(['', '', '']);
  expect(await clients[0].get('PHPREDIS_SESSION:ann')).toBe('visits|i:30;');
  expect(await clients[0].exists('PHPREDIS_SESSION:ann_LOCK')).toBe(0);
});

test('holders of a redlock never overlap while the leader is killed and paused', { timeout: 180_000 }, async () => {
  const [holders, overlaps] = [new Set(), []];
  let [grants, isRunning] = [0, true];
  const callers = range(6).map(async (i) => {
    const redlock = new Redlock([clients[i % 3]], { retryCount: 0 }).on('clientError', () => {});
    while (isRunning) {
      const lock = await redlock.lock('contested', 1500).catch(() => pause(5));
      // A lock that arrives after its lease has ended is not held.
      if (lock === undefined || lock.expiration <= Date.now()) continue;
      overlaps.push(...[...holders].filter((other) => other.expiration > Date.now()));
      holders.add(lock);
      grants += 1;
      await pause(10);
      holders.delete(lock);
      await lock.unlock().catch(() => {});
    }
  });
  const progress = (goal = grants + 10) => until(() => grants >= goal);
  for (const fault of ['kill', 'pause']) {
    await progress();
    const leader = await until(async () => {
      for (const node of cluster.nodes) if (await node.isLeader()) return node;
    });
    if (fault === 'kill') await leader.kill();
    else leader.process.kill('SIGSTOP');
    await progress();
    if (fault === 'kill') await leader.start();
    else leader.process.kill('SIGCONT');
  }
  await progress();
  isRunning = false;
  await Promise.all(callers);
  expect(overlaps).toHaveLength(0);
});
