/** Changing the shard count of real clusters: what follows its key, what is refused, and data of earlier releases. */
import { cpSync, existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { keysOfShards } from '../../../src/api/routing.ts';
import { lock, queue, rateLimiter } from '../../../src/client/recipes/index.ts';
import {
  type Cluster,
  type ClusterOptions,
  kv,
  type Machine,
  openCluster,
  restore,
  type SynodError,
} from '../../../src/index.ts';
import { codeOf } from '../../support/code-of.ts';
import { COUNTER_MACHINE } from '../../support/counter-path.ts';
import { effort } from '../../support/effort.ts';
import { runCli } from '../../support/run-cli.ts';
import { unpackFixture } from '../../support/stored-directory.ts';

const HOUR_MS = 3_600_000;
const KEYS = Array.from({ length: 24 }, (_, n) => `key-${n}`);
const ENTRY = new URL('../../../src/index.js', import.meta.url).href;
const STORE_BACKED = `state: 'store', query: (s) => s.get('sum') ?? 0,
  apply(s, by) { s.put('sum', (s.get('sum') ?? 0) + by); return s.get('sum'); }`;
const SUMS = `init: () => ({}), apply: (s, { key, by }) => (s[key] = (s[key] ?? 0) + by), query: (s, key) => s[key] ?? 0`;
const KEYED = 'exportByKey: (s) => Object.entries(s), importByKey(s, key, sum) { s[key] = sum; }';

const test = suite('integration: resharding');
/** Runs only in the long run. */
const long = effort(test.skip, test);
let root = '';
let modules = 0;

test.before.each(() => {
  root = mkdtempSync(join(tmpdir(), 'synod-reshard-'));
});
test.after.each(() => rmSync(root, { recursive: true, force: true }));

const data = (): string => join(root, 'data');
const base = (): ClusterOptions => ({ directory: data(), durability: 'fs', replicas: 1 });
const open = (options: ClusterOptions = {}): Promise<Cluster> => openCluster({ ...base(), ...options });
const openTyped = (options: ClusterOptions) =>
  openCluster<Machine<unknown, unknown, unknown>>({ ...base(), ...options });

function define(fields: string): string {
  const file = join(root, `machine-${modules++}.mjs`);
  writeFileSync(file, `import { defineMachine } from '${ENTRY}';\nexport default defineMachine({ ${fields} });`);
  return file;
}

async function rejects(call: Promise<unknown>, code: string, message: RegExp): Promise<void> {
  const error = await call.then(
    () => undefined,
    (cause: SynodError) => cause,
  );
  assert.is(error?.code, code, error?.stack);
  assert.match(error?.message as string, message);
}

const first = async <Event>(events: AsyncIterable<Event>): Promise<Event | undefined> => {
  for await (const event of events) return event;
  return undefined;
};

async function cursorOf(cluster: Cluster, prefix: string): Promise<string> {
  const watch = kv(cluster).watch(prefix, { initial: true });
  for await (const { type } of watch) if (type === 'ready') break;
  return watch.cursor;
}

test('keys, revisions, tags, leases, locks, queues, rate limits and ids follow, and old positions are recognized', async () => {
  const replicas = effort(1, 3);
  const before = await open({ shards: 4, replicas });
  const old = kv(before);
  const lease = await old.lease({ ttlMs: HOUR_MS });
  await Promise.all(KEYS.map((key, n) => old.put(key, key, [{}, { ttlMs: HOUR_MS }, { lease }][n % 3])));
  await Promise.all(KEYS.map((key) => old.increment(`count/${key}`, 1, { id: key })));
  await old.atomic().put('{ann}a', '1').put('{ann}b', '2').commit();
  const entries = await old.list('').toArray();
  const { token } = await lock(before, 'held', { ttlMs: HOUR_MS });
  for (const job of [1, 2]) await queue(before, 'jobs').add(job, { id: `job-${job}` });
  await queue(before, 'jobs').add(9, { delayMs: HOUR_MS });
  const limit = { limit: 2, perMs: 24 * HOUR_MS };
  await Promise.all(KEYS.map((key) => rateLimiter(before, 'api', limit).take(key)));
  const cursors = { '': await cursorOf(before, ''), '{ann}': await cursorOf(before, '{ann}') };
  const sessions = await Promise.all(keysOfShards({ shards: 4, byTag: true }).map((key) => before.session({ key })));
  for (const session of sessions) session.detach();
  await before.close();

  await rejects(open({ shards: 3, replicas }), 'ERR_SYNOD_DIRECTORY_MISMATCH', /shards: 3 and reshard: 'rolling'/);
  const steps = new Set<string>();
  const logger = { debug() {}, info: ({ step }: { step?: string }) => step && steps.add(step), warn() {}, error() {} };
  await using cluster = await open({ shards: 3, replicas, workers: 2, reshard: true, logger });
  assert.equal([...steps], ['recover', 'read', 'write', 'switch', 'done']);
  assert.equal([cluster.status().shards.length, cluster.status().workers.length], [3, 2 * replicas]);
  const store = kv(cluster);
  await Promise.all(KEYS.map((key) => store.increment(`count/${key}`, 1, { id: key })));
  assert.equal(await store.list('').toArray(), entries);
  for (const { key, value, revision } of entries) assert.equal(await store.get(key), { value, revision });
  assert.ok((await store.atomic().check('{ann}a', 'present').delete('{ann}b').commit()).ok);
  assert.is(await lock(cluster, 'held', { ifAvailable: true }), undefined);
  for (const key of KEYS.slice(0, 6)) {
    await using other = await lock(cluster, key);
    assert.ok(other.token > Math.max(token, ...entries.map(({ revision }) => revision)));
    assert.is((await rateLimiter(cluster, 'api', limit).take(key)).remaining, 0);
  }
  const [jobs, done, stop] = [queue<number>(cluster, 'jobs'), [] as number[], new AbortController()];
  await jobs.add(7, { id: 'job-1' });
  await jobs.add(3);
  await jobs.process(async ({ value }) => void (done.push(value) === 3 && stop.abort()), { signal: stop.signal });
  assert.equal([done, await jobs.delayed()], [[1, 2, 3], 1]);

  for (const [prefix, after] of Object.entries(cursors)) {
    assert.is(await codeOf(first(store.watch(prefix, { after }))), 'ERR_SYNOD_REVISION_GONE');
    assert.equal(await first(store.watch(prefix, { after, initial: true })), { type: 'reset' });
  }
  assert.is(await codeOf(first(store.watch('', { after: await cursorOf(cluster, '{ann}') }))), 'ERR_SYNOD_CONFIG');
  for (const session of sessions)
    assert.is(await codeOf(cluster.session({ token: session.token })), 'ERR_SYNOD_SESSION_EXPIRED');
});

test('data of the first release moves, and keeps routing by the whole key', async () => {
  unpackFixture('cluster-4fc4c1e.br', data());
  await using cluster = await open({ shards: 5, replicas: 3, reshard: true });
  for (let n = 0; n < 120; n++)
    assert.is((await kv(cluster).get(`key-${n}`))?.value, `${n < 50 ? 'first' : 'second'} ${n}`);
  assert.is(Number(kv.decodeReply(await cluster.propose('counter', kv.increment('counter', 1))).number), 16);
  assert.is((await cluster.routing).byTag, false);
});

test('keys, ids, leased keys, locks and jobs of 8113388 move, with a warning about the single shard', async () => {
  unpackFixture('store-8113388.br', data());
  const warnings: string[] = [];
  const logger = { debug() {}, info() {}, warn: (_: object, text: string) => warnings.push(text), error() {} };
  await using cluster = await open({ shards: 6, reshard: true, logger });
  const store = kv(cluster);
  assert.equal([(await store.get('session'))?.value, (await store.get('service'))?.value], ['ann', 'up']);
  await store.increment('visits', 1, { id: 'first' });
  assert.is((await store.get('visits'))?.value, '1');
  assert.is(await lock(cluster, 'report', { ifAvailable: true }), undefined);
  assert.is((await queue(cluster, 'mail').status()).waiting, 1);
  assert.ok(warnings.some((text) => text.includes('had one shard')));
});

long(
  'a plain machine of 8113388 moves once it has the two methods, and a machine added to its kv data does',
  async () => {
    unpackFixture('machine-json-8113388.br', data());
    const dice = define(`init: () => ({ rolls: [] }), query: (s) => s.rolls,
    apply(s, c, { random }) { Math.random(); s.rolls.push(Math.floor(random() * c)); return s.rolls.at(-1); },
    exportByKey: (s) => s.rolls.map((roll) => ['k', roll]), importByKey: (s, _key, roll) => s.rolls.push(roll)`);
    {
      await using cluster = await openTyped({ machine: dice, shards: 3, reshard: true });
      assert.equal(await cluster.read('k', 0), [729804, 396180, 674209, 476860]);
      assert.is((await kv(cluster).get('b'))?.value, 'after');
    }
    for (const fields of [STORE_BACKED, `${SUMS}, ${KEYED}`]) {
      rmSync(data(), { recursive: true });
      unpackFixture('kv-snapshot-8113388.br', data());
      await using cluster = await openTyped({ machine: define(fields), shards: 3, reshard: true });
      assert.equal([(await kv(cluster).get('a'))?.value, await cluster.read('k', 'k')], ['b', 0]);
    }
  },
);

test('a store-backed machine needs no code, in a directory or in a backup', async () => {
  const machine = define(`name: 'sums', version: 1, ${STORE_BACKED}`);
  const before = await openTyped({ machine, shards: 2 });
  await Promise.all(KEYS.map((key, n) => before.propose(key, n)));
  await before.backup(join(root, 'backup'));
  await before.close();
  await restore(join(root, 'backup'), join(root, 'restored'), { shards: 5 });
  for (const options of [{ shards: 3, reshard: true }, { directory: join(root, 'restored') }]) {
    await using cluster = await openTyped({ machine, ...options });
    assert.is(cluster.status().shards.length, options.shards ?? 5);
    for (const [n, key] of KEYS.entries()) assert.is(await cluster.propose(key, 100), 100 + n);
  }
});

long('a machine without the methods is refused untouched, moves with them, and is migrated afterwards', async () => {
  const plain = define(`name: 'sums', version: 1, ${SUMS}`);
  const before = await openTyped({ machine: plain, shards: 2 });
  await Promise.all(KEYS.map((key, by) => before.propose(key, { key, by })));
  await kv(before).put('beside', 'kv');
  const file = join(root, 'backup');
  await before.backup(file);
  await before.close();
  const stored = readFileSync(join(data(), 'cluster.json'), 'utf8');
  await rejects(open({ machine: plain, shards: 3, reshard: true }), 'ERR_SYNOD_RESHARD', /has no exportByKey/);
  assert.is(readFileSync(join(data(), 'cluster.json'), 'utf8'), stored);
  const restored = join(root, 'restored');
  await rejects(restore(file, restored, { shards: 3 }), 'ERR_SYNOD_RESHARD', /--machine/);
  assert.not.ok(existsSync(restored));

  const keyed = define(`name: 'sums', version: 1, ${SUMS}, ${KEYED}`);
  await (await open({ machine: keyed, shards: 3, reshard: true })).close();
  const { code, stderr } = await runCli(['restore', file, restored, '--shards', '5', '--machine', keyed]);
  assert.is(code, 0, stderr);
  const doubling =
    'migrations: { 2: (s) => Object.fromEntries(Object.entries(s).map(([key, sum]) => [key, 2 * sum])) }';
  for (const directory of [data(), restored]) {
    await using cluster = await openTyped({
      directory,
      machine: define(`name: 'sums', version: 2, ${SUMS}, ${doubling}`),
    });
    for (const [n, key] of KEYS.entries()) assert.is(await cluster.read(key, key), 2 * n);
    assert.is((await kv(cluster).get('beside'))?.value, 'kv');
  }
});

test('more workers take effect without another count, for any machine, and sessions continue', async () => {
  const before = await open({ machine: COUNTER_MACHINE, shards: 2 });
  const session = await before.session();
  await session.propose(new Uint8Array(8));
  session.detach();
  await before.close();
  await rejects(
    open({ machine: COUNTER_MACHINE, shards: 3, reshard: true }),
    'ERR_SYNOD_RESHARD',
    /counter\.js.* has no/,
  );
  await using cluster = await open({ machine: COUNTER_MACHINE, workers: 2, reshard: true });
  assert.equal([cluster.status().shards.length, cluster.status().workers.length], [2, 2]);
  assert.is((await cluster.session({ token: session.token })).lastApplied, 1);
});

test('fewer workers lower the number of logs, and workers that do not fit are refused', async () => {
  const logs = (): string[] => readdirSync(join(data(), 'replica-0')).filter((name) => name.startsWith('log-'));
  {
    await using before = await open({ shards: 16, workers: 2 });
    await Promise.all(KEYS.map((key) => kv(before).put(key, key)));
  }
  const tooMany = open({ workers: 16, reshard: true, memoryBytesMax: 512 * 2 ** 20 });
  await rejects(tooMany, 'ERR_SYNOD_CONFIG', /Resharding to 16 workers needs .* of memory/);
  assert.equal(logs(), ['log-0', 'log-1']);
  await using cluster = await open({ workers: 1, reshard: true });
  assert.equal([logs(), await kv(cluster).count('key-')], [['log-0'], KEYS.length]);
});

test('keys under another routing key are refused, and the directory keeps its count and data', async () => {
  const [route, key] = keysOfShards({ shards: 2, byTag: true });
  const before = await open({ shards: 2 });
  // A node checks this for remote clients, but an embedded handle takes any routing key.
  await before.propose(route, kv.put(key, 'stray'));
  await before.close();
  await rejects(open({ shards: 3, reshard: true }), 'ERR_SYNOD_RESHARD', /1 key was written under another routing key/);
  assert.not.ok(readdirSync(data(), { recursive: true }).some((name) => name.includes('reshard')));
  await using cluster = await open({ shards: 2, reshard: true });
  assert.is(kv.decodeReply(await cluster.read(route, kv.get(key))).status, 'ok');
  assert.is(await codeOf(open({ shards: 1, reshard: true })), 'ERR_SYNOD_DIRECTORY_LOCKED');
});

long('a lost replica is rebuilt by resharding, and a copy from before the change is refused', async () => {
  const three = { replicas: 3, lostReplicas: 'rejoin' } as const;
  const before = await open({ ...three, shards: 2 });
  await Promise.all(KEYS.map((key) => kv(before).put(key, key)));
  await before.close();
  const [home, copy] = [join(data(), 'replica-0'), join(root, 'copy')];
  cpSync(home, copy, { recursive: true });
  rmSync(home, { recursive: true });
  await (await open({ ...three, shards: 3, reshard: true })).close();
  rmSync(home, { recursive: true });
  cpSync(copy, home, { recursive: true });
  await rejects(open(three), 'ERR_SYNOD_DIRECTORY_MISMATCH', /from before the shard count changed/);
  rmSync(home, { recursive: true });
  await using cluster = await open(three);
  assert.is(await kv(cluster).count(''), KEYS.length);
});

test('an invalid count and an unknown option of restore are configuration errors', async () => {
  for (const shards of [0, 1.5, 16_385, Number.NaN]) {
    await rejects(open({ shards, reshard: true }), 'ERR_SYNOD_CONFIG', /^shards/);
    await rejects(restore('backup', data(), { shards }), 'ERR_SYNOD_CONFIG', /^shards/);
  }
  await rejects(restore('backup', data(), { shard: 2 } as never), 'ERR_SYNOD_CONFIG', /unknown option/);
  await rejects(restore('backup', data(), 3 as never), 'ERR_SYNOD_CONFIG', /expected an object/);
  assert.is((await runCli(['restore', 'backup', data(), '--shards', '0'])).code, 2);
  assert.not.ok(existsSync(data()));
});

test('the memory check counts the state that is only in the WAL', async () => {
  const options = { workers: 1, memoryBytesMax: 384 * 2 ** 20, reshard: true };
  const value = 'v'.repeat(100_000);
  await using before = await open({ ...options, shards: 2 });
  for (const key of KEYS) await kv(before).put(key, value);
  await before.close();
  // An empty state would just fit with this count.
  await rejects(open({ ...options, shards: 737 }), 'ERR_SYNOD_CONFIG', /Set shards to at most \d+,/);
  await using after = await open({ ...options, shards: 2 });
  assert.is(await kv(after).count('key-'), KEYS.length);
});

test.run();
