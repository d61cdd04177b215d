/** `dropPartition` and `describe`, embedded and remote. The node simulator adds crashes and resharding. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient } from '../../../src/client/index.ts';
import { bytes, defineMachine, failedMessages, failedTimers, kv, openPort } from '../../../src/index.ts';
import { SWEPT_PER_STEP } from '../../../src/machine/kv/dropped-partitions.ts';
import { logDrop } from '../../../src/machine-calls/drop-partition.ts';
import { proposeBytes } from '../../../src/machine-calls/machine-call.ts';
import { HttpServer } from '../../../src/server/http/server.ts';
import { queue } from '../../../src/store/recipes/queue.ts';
import { openTestCluster } from '../../../src/testing/index.ts';
import { encodeOperation } from '../../../src/wire/kv/message-commands.ts';
import { OP_DROP } from '../../../src/wire/kv/partition-format.ts';
import { MachineModules } from '../../support/machine-modules.ts';
import { machine } from './tenant-machine.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: the machine has no types
type Any = any;

const timeoutMs = 120_000;
const HOUR_MS = 3_600_000;
const logger = { debug() {}, info() {}, warn() {}, error() {} };
const open = (shards = 4): Promise<Any> => openTestCluster({ machine, shards, timeoutMs, logger });
const codeOf = (call: Promise<unknown>) => call.then(() => 'none').catch((error) => error.code);

async function collect<Entry>(entries: AsyncIterable<Entry>): Promise<Entry[]> {
  const all: Entry[] = [];
  for await (const entry of entries) all.push(entry);
  return all;
}

async function connect(db: Any): Promise<Any> {
  const listen = { host: '127.0.0.1', port: 0 };
  const server = await HttpServer.open({ target: db.inBytes, payloadBytesMax: 1 << 16, timeoutMs, listen });
  const client = openClient({ url: server.url, timeoutMs });
  return { client, [Symbol.asyncDispose]: () => client.close().then(() => server.close()) };
}

/** Gives a partition a value, an id, a timer, a failed timer and a failed message. */
async function furnish(db: Any, name: string): Promise<void> {
  const key = `{${name}}user`;
  await db.propose(key, { put: { plan: `plan of ${name}` } }, { id: 'create' });
  await db.proposeAtomic([[key, { put: { seats: 1 } }]], { id: 'seats' });
  await db.propose(key, { timer: ['bill', HOUR_MS, { put: { billed: true } }] });
  await db.propose(key, { timer: ['broken', 1, { refuse: true }] });
  await db.propose(key, { send: ['other', name, { refuse: true, isFinal: true }] });
  await db.advance(10);
  await db.delivered();
}

const test = suite('integration: dropping and describing a partition');

for (const way of ['embedded', 'remote'])
  test(`${way}: a drop removes everything of one partition, and nothing of a similar name`, async () => {
    await using db = await open(1);
    await using remote = await connect(db);
    const caller = way === 'embedded' ? db : remote.client;
    for (const name of ['a', 'ab']) await furnish(db, name);
    const answers = caller.subscribe('{a}user', 'names');
    assert.equal((await answers.next()).value, ['plan', 'seats']);
    assert.equal([await caller.dropPartition('A'), await caller.dropPartition('a')], [false, true]);
    assert.is(await caller.dropPartition('a'), false);
    assert.equal((await answers.next()).value, []);
    await answers.return();
    assert.equal([await db.index('byValue').count(['a']), await db.index('byValue').count([])], [0, 2]);
    assert.equal(
      (await collect(failedMessages(db).list())).map(({ from }) => from),
      ['{ab}user'],
    );
    assert.equal(
      (await collect(failedTimers(db).list())).map(({ key }) => key),
      ['{ab}user'],
    );
    await db.advance(HOUR_MS);
    assert.equal(
      [await db.read('{a}user', 'names'), await db.read('{ab}user', 'names')],
      [[], ['billed', 'plan', 'seats']],
    );
    for (const name of ['a', 'ab'])
      await db.propose(`{${name}}user`, { put: { plan: 'new' } }, { id: 'create' }).catch(() => {});
    await db.proposeAtomic([['{a}user', { put: { seats: 2 } }]], { id: 'seats' });
    assert.equal(await db.read('{a}user', 'values'), { plan: 'new', seats: 2 });
    assert.is((await db.read('{ab}user', 'values')).plan, 'plan of ab');
  });

test('the handle of another thread drops and describes too', async () => {
  using scratch = new MachineModules();
  await using db: Any = await scratch.open(new URL('../../support/tenant-machine.js?version=1', import.meta.url).href);
  await using handle: Any = await openPort(db.port());
  await db.propose('{a}k', { put: 1 });
  assert.equal((await handle.describe('{a}k')).values, [{ key: 'n', value: 1 }]);
  await handle.dropPartition('a');
  assert.equal((await db.describe('{a}')).size, { values: 0, bytes: 0 });
});

test('a backup after a drop holds no key, value or reply of the partition', async () => {
  using scratch = new MachineModules();
  await using db = await open(1);
  for (const name of ['a', 'ab']) await furnish(db, name);
  await db.propose('{a}ann@1', { put: { 'ann@2': 1 }, timer: ['ann@3', HOUR_MS, { to: 'ann@4' }] }, { id: 'x' });
  await db.dropPartition('a');
  await db.backup(join(scratch.root, 'backup'));
  const backup = readFileSync(join(scratch.root, 'backup'));
  assert.equal(
    ['plan of ab"', 'plan of a"', 'ann@'].map((text) => backup.includes(text)),
    [true, false, false],
  );
});

test('a watch from the beginning finds no value of a dropped partition, and misses no change of another', async () => {
  await using db = await open(1);
  for (const name of ['a', 'ab']) await db.propose(`{${name}}user`, { put: { mail: name } });
  await db.dropPartition('a');
  await db.propose('{ab}user', { put: { last: 1 } });
  const seen: string[] = [];
  for await (const { type, key } of kv(db, { machineValues: true, codec: bytes }).watch('{a', {
    after: 'begin',
  }) as Any) {
    seen.push(`${type} ${key}`);
    if (key.endsWith('last')) break;
  }
  assert.equal(seen, ['delete {a}{user}mail', 'put {ab}{user}mail', 'delete {a}{user}mail', 'put {ab}{user}last']);
});

test('a large partition is empty from the drop on, and keeps what is written during its sweep', async () => {
  await using db = await open(1);
  const count = 10 * SWEPT_PER_STEP;
  for (let at = 0; at < count; at += 1000) await db.propose(`{a}k${at}`, { fill: 1000 });
  const old = { timer: ['bill', HOUR_MS, { put: { billed: 'old' } }], put: { old: 1 } };
  await db.propose('{a}z', old, { id: 'one' });
  await db.propose('{a}zz', { timer: ['soon', 1000, { put: { fired: true } }] });
  const before = (await db.describe('{a}')).size;
  assert.is(before.values, count + 1);
  // One batch holds these, so the sweep has taken at most two steps.
  const [, seen] = await Promise.all([
    logDrop(db.inBytes, 'a'),
    db.propose('{a}z', { timer: ['bill', 2 * HOUR_MS, { put: { billed: 'new' } }], put: { new: 1 } }, { id: 'one' }),
  ]);
  assert.equal(seen, ['new']);
  const during = [kv(db, { machineValues: true }).count('{a}'), db.index('byValue').count(['a']), db.advance(1000)];
  assert.equal((await Promise.all(during)).slice(0, 2), [1, 1]);
  await db.dropPartition('other');
  await db.advance(HOUR_MS);
  assert.equal([await db.read('{a}z', 'values'), await db.read('{a}zz', 'values')], [{ new: 1 }, {}]);
  await db.advance(HOUR_MS);
  assert.equal(await db.read('{a}z', 'values'), { billed: 'new', new: 1 });
});

test('messages that are under way never reach the next partition with the name', async () => {
  await using db = await open(1);
  const put = (name: string) => ({ put: { [name]: true } });
  const sendAll = (when: string) => [
    db.propose('{a}user', { send: ['own', 'a', put(when)], job: when }),
    db.propose('{a}user', { send: ['payee', 'b', put(when)] }),
    db.propose('{a}refused', { send: ['payee', 'b', { refuse: true }] }),
    db.propose('{a}asker', { send: ['replier', 'b', { reply: put(when) }] }),
    db.propose('{b}payer', { send: ['payee', 'a', put(when)] }),
  ];
  const keys = ['{a}own', '{a}refused', '{a}asker', '{a}payee', '{b}payee', '{b}replier', '{b}payer'];
  const readAll = () => Promise.all(keys.map((key) => db.read(key, 'values')));
  const returned = { returned: 'ERR_SYNOD_DROPPED' };
  for (const round of [1, 2]) {
    await Promise.all([...sendAll('old'), db.dropPartition('a')]);
    await db.delivered();
    assert.equal(await readAll(), [{}, {}, {}, {}, { old: true }, returned, returned]);
    await db.dropPartition('b');
    await Promise.all(sendAll('new'));
    await db.delivered();
    const arrived = { new: true };
    assert.equal(await readAll(), [arrived, { returned: 'REFUSED' }, arrived, arrived, arrived, {}, {}]);
    assert.is((await queue(db, 'mail').status()).waiting, 2 * round);
    await db.dropPartition('b');
  }
});

test('a failed message of the new partition can be retried', async () => {
  await using db = await open();
  await db.dropPartition('a');
  await furnish(db, 'a');
  const [{ id, error }] = await collect(failedMessages(db).list());
  assert.equal(error, { code: 'REFUSED' });
  await failedMessages(db).retry(id);
  await db.delivered();
  assert.is((await collect(failedMessages(db).list())).length, 1);
});

test('a bad name, a machine without partitions and a forged drop are refused', async () => {
  await using db = await open();
  await using remote = await connect(db);
  for (const caller of [db, remote.client]) {
    for (const name of ['', '{a}', 'a}', 7, undefined, 'x'.repeat(999), '\ud800'])
      assert.is(await codeOf(caller.dropPartition(name)), 'ERR_SYNOD_KEY');
    for (const key of ['', 'user', '{}', 7]) assert.is(await codeOf(caller.describe(key)), 'ERR_SYNOD_KEY');
    assert.is(await codeOf(caller.dropPartition('a', { id: 'x' })), 'ERR_SYNOD_CONFIG');
    await caller.dropPartition('x'.repeat(998));
  }
  const forged = encodeOperation(OP_DROP, [], Buffer.from('{a}'));
  for (const options of [{}, { id: 'x' }])
    assert.is(await codeOf(proposeBytes(remote.client, '{a}', forged, options)), 'ERR_SYNOD_ACCESS');
  await using whole: Any = await openTestCluster({
    machine: defineMachine({ state: 'store', apply() {}, query() {} }),
  });
  assert.is(await codeOf(whole.dropPartition('a')), 'ERR_SYNOD_CONFIG');
});

for (const way of ['embedded', 'remote'])
  test(`${way}: describe gives the records of one key, and the size of a partition`, async () => {
    await using db = await open();
    await using remote = await connect(db);
    const caller = way === 'embedded' ? db : remote.client;
    for (const name of ['a', 'ab']) await furnish(db, name);
    await db.propose('{a}user2', { fill: 1001, timer: ['other', HOUR_MS, {}] });
    const { timers, failedMessages, failedTimers, ...rest } = await caller.describe('{a}user');
    assert.equal(rest, {
      ...{ key: '{a}user', shard: db.shardOf('{a}'), size: { values: 2, bytes: 13 + 11 + 14 + 1 } },
      values: Object.entries({ plan: 'plan of a', seats: 1 }).map(([key, value]) => ({ key, value })),
      ...{ pendingMessages: [], isTruncated: false },
    });
    assert.equal(timers, [{ name: 'bill', value: { put: { billed: true } }, dueAt: timers[0].dueAt }]);
    assert.ok(timers[0].dueAt > new Date(Date.now() + HOUR_MS / 2));
    assert.equal(
      failedMessages.map(({ to, command }: Any) => [to, command]),
      [['{a}other', { refuse: true, isFinal: true }]],
    );
    assert.equal(
      failedTimers.map(({ name, error }: Any) => [name, error.code]),
      [['broken', 'REFUSED']],
    );
    const many = await caller.describe('{a}user2');
    assert.equal([many.values.length, many.size.values, many.isTruncated], [1000, 1001, true]);
    const size = { values: 1003, bytes: rest.size.bytes + many.size.bytes };
    assert.equal(await caller.describe('{a}'), { key: '{a}', shard: rest.shard, size });
  });

test('describe shows a damaged value as bytes', async () => {
  await using db = await open();
  await kv(db, { machineValues: true, codec: bytes }).put('{a}{user}balance', Buffer.from('5,5'));
  const { values } = await db.describe('{a}user');
  assert.equal([...values[0].value], [...Buffer.from('5,5')]);
});

test('describe serves machines without partitions', async () => {
  const at = new Date(Date.now() + HOUR_MS);
  const handlers = { onTimer() {}, query() {} };
  const store = defineMachine({
    ...handlers,
    state: 'store',
    apply(state, _command, { setTimer }) {
      state.put('n', 1);
      setTimer('t', at);
    },
  });
  const plain = defineMachine({
    ...handlers,
    init: () => ({}),
    apply: (_state, _command, { setTimer }) => void setTimer('t', at),
  });
  for (const [one, values] of [
    [store, [{ key: 'n', value: 1 }]],
    [plain, []],
  ] as Any) {
    await using db: Any = await openTestCluster({ machine: one, shards: 2 });
    assert.equal((await db.describe('ann')).timers, []);
    await db.propose('ann', null);
    const described = await db.describe('ann');
    assert.equal([described.values, described.timers], [values, [{ name: 't', dueAt: at, value: undefined }]]);
  }
});

test.run();
