/** Calls between keys, and subscriptions to queries across keys, through every kind of handle and client. */
import { rejects } from 'node:assert/strict';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient } from '../../../src/client/index.ts';
import { kv, openPort } from '../../../src/index.ts';
import { FOLLOWED_KEYS_MAX } from '../../../src/machine/store-backed/read-set.ts';
import { HttpServer } from '../../../src/server/http/server.ts';
import { RespServer } from '../../../src/server/resp/server.ts';
import { upgradeTo } from '../../../src/server/resp/upgrade.ts';
import { openTestCluster } from '../../../src/testing/index.ts';
import { TYPED_INDEX_PENDING } from '../../../src/wire/typed-protocol.ts';
import { board, runs, saving } from '../../support/task-board.ts';

const test = suite('integration: calls between keys');
const timeout = 120_000;
const CALLERS = ['cluster', 'port', 'resp', 'http'] as const;

async function open(kind: (typeof CALLERS)[number]) {
  const cluster = await openTestCluster({ machine: board, timeoutMs: timeout });
  const options = { target: cluster.inBytes, payloadBytesMax: 1 << 16, timeoutMs: timeout };
  const upgrade = kind === 'resp' && { upgrade: upgradeTo(new RespServer(options)) };
  const server = await HttpServer.open({ ...options, listen: { host: '127.0.0.1', port: 0 }, ...upgrade });
  const remote = () => openClient<typeof board>({ url: server.url, timeoutMs: timeout });
  const opened = kind === 'cluster' ? cluster : kind === 'port' ? await openPort(cluster.port()) : remote();
  await cluster.propose('user:1', { type: 'name', name: 'Ann' });
  await cluster.propose('user:2', { type: 'name', name: 'Bob' });
  await cluster.propose('task:1', saving(1));
  const close = async (): Promise<void> => {
    for (const one of [opened, server, cluster]) await one.close();
  };
  return { cluster, caller: opened as typeof cluster, [Symbol.asyncDispose]: close };
}

const next = async (answers: AsyncIterator<unknown>): Promise<unknown> => (await answers.next()).value;

for (const kind of CALLERS)
  test(`${kind}: a command calls, a query joins, and a subscription follows what it has read`, async () => {
    await using all = await open(kind);
    const { cluster, caller } = all;
    await rejects(caller.propose('task:2', saving(0, 'user:none')), { machineCode: 'NO_USER' });
    const first = { total: 1, rows: ['task:1 Ann'] };
    assert.equal(await caller.read('site', { type: 'page' }, { consistency: 'lease' }), first);
    assert.equal(await caller.readAtomic([['site', { type: 'page' }]]), [first]);

    await using page = caller.subscribe('site', { type: 'page' });
    assert.equal(await next(page), first);
    await cluster.propose('task:0', saving(0, 'user:2'));
    assert.equal(await next(page), { total: 2, rows: ['task:0 Bob', 'task:1 Ann'] });
    await cluster.propose('user:2', { type: 'name', name: 'Cy', ttlMs: 60_000 });
    assert.equal(await next(page), { total: 2, rows: ['task:0 Cy', 'task:1 Ann'] });
    await cluster.advance(60_000);
    assert.equal(await next(page), { total: 2, rows: ['task:0 null', 'task:1 Ann'] });
    await kv(cluster, { machineValues: true }).delete('{task:0}task');
    assert.equal(await next(page), first);

    await using owner = caller.subscribe('site', { type: 'owner', of: 'task:1' });
    assert.is(await next(owner), 'Ann');
    await cluster.propose('user:2', { type: 'name', name: 'Dee' });
    await cluster.propose('task:1', saving(1, 'user:2'));
    assert.is(await next(owner), 'Dee');
    // Both subscriptions share one feed, so once `ann` has seen a change, `owner` has been offered it too.
    await using ann = caller.subscribe('user:1', null);
    const [pending, before] = [next(owner), runs.count];
    for (const name of ['Eve', 'Flo']) {
      await cluster.propose('user:1', { type: 'name', name });
      assert.is(await next(ann), name);
    }
    await cluster.propose('user:2', { type: 'name', name: 'Gil' });
    assert.equal([await pending, runs.count], ['Gil', before + 1]);
  });

test('a subscription that reads very many keys misses no change', async () => {
  await using all = await open('cluster');
  const keys = Array.from({ length: FOLLOWED_KEYS_MAX + 2 }, (_, n) => `user:${n}`);
  await using names = all.cluster.subscribe('site', { type: 'names', keys });
  assert.equal(await next(names), ['Ann', 'Bob']);
  await all.cluster.propose(`user:${FOLLOWED_KEYS_MAX + 1}`, { type: 'name', name: 'Zoe' });
  assert.equal(await next(names), ['Ann', 'Bob', 'Zoe']);
});

test('a subscription and a read wait while the node answers that an index is being built', async () => {
  await using all = await open('resp');
  const handle = all.cluster.inBytes;
  const sendQuery = handle.sendQuery.bind(handle);
  let pending = 0;
  handle.sendQuery = (key, query, receiver, context, options) => {
    if (pending === 0 || !Buffer.from(query).includes('page')) return sendQuery(key, query, receiver, context, options);
    pending -= 1;
    receiver.reply(context, Uint8Array.of(TYPED_INDEX_PENDING), 0, 1);
  };
  await using page = all.caller.subscribe('site', { type: 'page' });
  for (const answer of [() => next(page), () => all.caller.read('site', { type: 'page' })]) {
    pending = 2;
    assert.equal([await answer(), pending], [{ total: 1, rows: ['task:1 Ann'] }, 0]);
  }
});

test.run();
