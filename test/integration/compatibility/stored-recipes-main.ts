/**
 * `stored-recipes-main.js CHECKOUT FILE` writes the fixture of stored-recipes.test with the release that is built in
 * CHECKOUT. The process ends while it holds locks, a lease and a job, as if it had crashed.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { packDirectory } from '../../support/stored-directory.ts';
import { until } from '../../support/until.ts';
import { loadRelease } from './release-api.ts';

const [checkout, file] = process.argv.slice(2);
const { kv, openCluster, lock, election, queue, liveConfig, rateLimiter } = await loadRelease(checkout);
const directory = mkdtempSync(join(tmpdir(), 'synod-fixture-'));
const cluster = await openCluster({ directory, shards: 2, replicas: 1 });
const store = kv(cluster);
const ttlMs = 3_600_000;

const changes = store.watch('event/');
const events = changes[Symbol.asyncIterator]();
for (const key of ['event/1', 'event/2', 'event/3']) await store.put(key, 'seen');
for (let i = 0; i < 3; i++) await events.next();
await store.put('cursor', changes.cursor);
await events.return?.();
for (let i = 4; i < 10; i++) await store.put(`event/${i}`, 'unseen');

await store.put('token', `${(await lock(cluster, 'report', { ttlMs })).token}`);
await lock(cluster, 'catalog', { ttlMs, mode: 'shared' });
await election(cluster, 'scheduler', { ttlMs }).campaign('old leader');
const lease = await store.lease({ ttlMs });
for (let i = 0; i < 6; i++) await store.put(`service/${i}`, 'up', { lease });
for (const shard of [0, 1]) await cluster.snapshot(shard);

await (await liveConfig(cluster, 'app', { defaults: { limit: 1 } })).update(() => ({ limit: 7 }));
await rateLimiter(cluster, 'api', { limit: 1, perMs: 24 * ttlMs }).take('ann');
const jobs = queue<string>(cluster, 'mail', { attemptsMax: 1 });
const add = async (id: string, delayMs = 0): Promise<void> => {
  await jobs.add(id, { id, delayMs });
  const addedAt = Date.now();
  await until(() => Date.now() > addedAt);
};
for (const id of ['done', 'failed', 'taken', 'first']) await add(id);
await add('delayed', ttlMs);
await add('second');
await new Promise<void>((isTaken) => {
  const work = async ({ id }: { id: string }): Promise<void> => {
    if (id === 'failed') throw new Error('no such address');
    if (id === 'taken') await new Promise(() => isTaken());
  };
  jobs.process(work, { ttlMs }).catch(() => {});
});

await cluster.close();
writeFileSync(file, packDirectory(directory));
rmSync(directory, { recursive: true });
process.exit(0);
