/** Remote clients stay open while their node is restored with another shard count, and the manual's page runs. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { shardOf } from '../../../src/api/routing.ts';
import { type Client, openClient } from '../../../src/client/index.ts';
import { liveConfig, lock, queue } from '../../../src/client/recipes/index.ts';
import { kv, type Node, openNode, restore } from '../../../src/index.ts';
import { recipeStore } from '../../../src/store/recipes/namespace.ts';
import { codeOf } from '../../support/code-of.ts';
import { effort } from '../../support/effort.ts';
import { freePorts } from '../../support/node-process.ts';
import { paste } from '../../support/pasted-shell.ts';
import { until } from '../../support/until.ts';

const ROOT = fileURLToPath(new URL('../../../../', import.meta.url));
const KEYS = Array.from({ length: 40 }, (_, n) => `key-${100 + n}`);
const [OLD, NEW] = [2, 5].map((shards) => ({ shards, byTag: true }));

const test = suite('integration: resharding with remote clients');
const long = effort(test.skip, test);
let root = '';

test.before.each(() => {
  root = mkdtempSync(join(tmpdir(), 'synod-reshard-clients-'));
});
test.after.each(() => rmSync(root, { recursive: true, force: true }));

async function checkFirstCalls(node: Node, clients: readonly Client[]): Promise<void> {
  const [getting, putting, listing, counting, clearing, splitting] = clients;
  const values = await Promise.all(KEYS.map(async (key) => (await kv(getting).get(key))?.value));
  assert.equal([values, (await getting.routing).shards], [KEYS, NEW.shards]);
  await Promise.all(KEYS.map((key) => kv(putting).put(`new/${key}`, key)));
  for (const key of KEYS) assert.is((await kv(node).get(`new/${key}`))?.value, key);
  assert.equal(
    (await kv(listing).list('key-').toArray()).map(({ key }) => key),
    KEYS,
  );
  assert.is(await kv(counting).count('key-'), KEYS.length);
  assert.equal([await kv(clearing).clear('gone/'), await kv(node).count('gone/')], [KEYS.length, 0]);
  const isSplit = (key: string) => shardOf(key, OLD) === shardOf('a', OLD) && shardOf(key, NEW) !== shardOf('a', NEW);
  const split = kv(splitting)
    .atomic()
    .put('a', '1')
    .put(KEYS.find(isSplit) as string, '2');
  assert.is(await codeOf(split.commit()), 'ERR_SYNOD_CROSS_SHARD');
  assert.is(await kv(node).get('a'), undefined);
}

test('the first call of each kind after the change sees all keys, and holds and watches continue', async () => {
  const [peer, port] = await freePorts(2);
  const options = { id: 1, members: `1@127.0.0.1:${peer}`, client: { listen: port }, workers: 1 };
  const clients: Client[] = [];
  let node = await openNode({ ...options, directory: join(root, 'old'), shards: OLD.shards, bootstrap: true });
  await using _cleanup = {
    [Symbol.asyncDispose]: async () => void (await Promise.all([...clients, node].map((one) => one.close()))),
  };
  await node.ready();
  // Each kind of call has its own client, so that it starts with the old count.
  while (clients.length < 9) clients.push(openClient({ url: `http://127.0.0.1:${port}`, timeoutMs: 60_000 }));
  for (const client of clients) await kv(client).put('other', 'v');
  const [joining, holding, watching, ...others] = clients;
  const lease = await kv(holding).lease({ ttlMs: 600_000 });
  await Promise.all(KEYS.flatMap((key) => [kv(node).put(key, key), kv(node).put(`gone/${key}`, key)]));
  await Promise.all(KEYS.map((key) => kv(holding).put(`leased/${key}`, key, { lease })));
  const held = await lock(holding, 'report', { ttlMs: 600_000 });
  const events: string[] = [];
  const stop = new AbortController();
  const watched = (async () => {
    for await (const event of kv(watching).watch('key-', { initial: true, signal: stop.signal }))
      events.push(event.type);
  })();
  await until(() => events.includes('ready'));

  await node.backup(join(root, 'backup'));
  await node.close();
  await restore(join(root, 'backup'), join(root, 'new'), { shards: NEW.shards });
  node = await openNode({ ...options, directory: join(root, 'new') });
  await node.ready();

  await checkFirstCalls(node, others);
  await until(() => events.filter((type) => type === 'ready').length === 2);
  const joined = kv(joining).watch('key-');
  await Promise.all(KEYS.map((key) => kv(joining).delete(key)));
  let deletes = 0;
  for await (const _event of joined) if (++deletes === KEYS.length) break;
  await until(() => events.filter((type) => type === 'delete').length === KEYS.length);
  assert.is(events.lastIndexOf('ready') - events.lastIndexOf('reset') - 1, KEYS.length);
  stop.abort();
  await watched;

  assert.is(await kv(node).count('leased/'), KEYS.length);
  await lease.release();
  assert.is(await kv(node).count('leased/'), 0);
  assert.is(await lock(node, 'report', { ifAvailable: true }), undefined);
  await held.release();
  await using next = await lock(node, 'report');
  assert.ok(next.token > held.token);
});

test('a queue worker, a waiting lock, a live configuration and calls during the downtime continue', async () => {
  const [peer, port] = await freePorts(2);
  const options = { id: 1, members: `1@127.0.0.1:${peer}`, client: { listen: port }, workers: 1 };
  await using client = openClient({ url: `http://127.0.0.1:${port}`, timeoutMs: 60_000 });
  await using old = await openNode({ ...options, directory: join(root, 'old'), shards: OLD.shards, bootstrap: true });
  await old.ready();
  const [done, stop] = [[] as number[], new AbortController()];
  const working = queue<number>(client, 'jobs').process(async ({ value }) => void done.push(value), {
    signal: stop.signal,
    ttlMs: 600_000,
  });
  await queue(old, 'jobs').add(1);
  await until(async () => done.length === 1 && (await queue(old, 'jobs').status()).taken === 0);
  const held = await lock(client, 'report', { ttlMs: 600_000 });
  const waiting = lock(client, 'report', { ttlMs: 600_000 });
  await using config = await liveConfig(client, 'checkout', { defaults: { limit: 0 } });
  const tickets = recipeStore(old, 'lock', 'report').store;
  await until(async () => (await tickets.count('')) === 2);

  await old.backup(join(root, 'backup'));
  await old.close();
  const reads = Promise.all(KEYS.map((key) => kv(client).get(key)));
  await restore(join(root, 'backup'), join(root, 'new'), { shards: NEW.shards });
  await using node = await openNode({ ...options, directory: join(root, 'new') });
  await node.ready();

  assert.is((await reads).length, KEYS.length);
  await queue(node, 'jobs').add(2);
  await until(() => done.includes(2));
  stop.abort();
  await working;
  await held.release();
  await (await waiting).release();
  await using other = await liveConfig(node, 'checkout', { defaults: { limit: 0 } });
  await other.update(() => ({ limit: 5 }));
  await until(() => config.value.limit === 5);
});

const blocksOf = (language: string): string[] =>
  [...readFileSync(join(ROOT, 'src/docs/shards.md'), 'utf8').matchAll(/```(\w+)\n(.*?)```/gs)]
    .filter((block) => block[1] === language)
    .map((block) => block[2]);

long('the programs of the manual print what their comments say', () => {
  mkdirSync(join(root, 'node_modules'));
  symlinkSync(ROOT, join(root, 'node_modules', 'synod'));
  for (const block of blocksOf('js')) {
    writeFileSync(join(root, 'program.mjs'), block);
    const { status, stdout, stderr } = spawnSync(process.execPath, ['program.mjs'], { cwd: root, encoding: 'utf8' });
    assert.is(status, 0, stderr);
    assert.match(stdout, /console\.log\(.*\/\/ (.*)/.exec(block)![1]);
  }
});

long("the manual's script moves three nodes to five shards", async () => {
  const output = await paste(`set -e\ntrap 'kill $PIDS 2>/dev/null || true' EXIT\n${blocksOf('sh')[0]}`);
  assert.match(output, /Resharding from 2 to 5 shards: done[\s\S]*^hello/m);
});

test('a lease keeps track of all its keys if the shard count changes and returns between two renewals', async () => {
  const [peer, port] = await freePorts(2);
  const options = { id: 1, members: `1@127.0.0.1:${peer}`, client: { listen: port }, directory: root, reshard: true };
  await using client = openClient({ url: `http://127.0.0.1:${port}`, timeoutMs: 60_000 });
  const store = kv(client);
  const first = KEYS.find((key) => shardOf(key, OLD) === 1) as string;
  const second = KEYS.find((key) => shardOf(key, NEW) === 1 && shardOf(key, OLD) === 0) as string;
  await using before = await openNode({ ...options, shards: OLD.shards, bootstrap: true });
  // A lease always knows the shard of its random name, so one lease would show a loss only half of the time.
  const leases = await Promise.all(Array.from({ length: 16 }, () => store.lease({ ttlMs: 3_600_000 })));
  const putAll = (tag: string) =>
    Promise.all(leases.map((lease, at) => store.put(`key-{${tag}}${at}`, 'v', { lease })));
  await putAll(first);
  await before.close();
  await using between = await openNode({ ...options, shards: NEW.shards });
  assert.is(await store.count('key-'), leases.length);
  await putAll(second);
  await between.close();
  await using _after = await openNode({ ...options, shards: OLD.shards });
  assert.is(await store.count('key-'), 2 * leases.length);
  await Promise.all(leases.map((lease) => lease.release()));
  await until(async () => (await store.count('key-')) === 0);
});

test.run();
