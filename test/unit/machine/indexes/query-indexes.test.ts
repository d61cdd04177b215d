/** `context.index`, the wait for an index, and what the query of a subscription reports, on one replica's applier. */
import { rejects, throws } from 'node:assert/strict';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { BYTES_RECEIVER, callQuery } from '../../../../src/api/calls.ts';
import type { ReadOptions } from '../../../../src/api/options.ts';
import type { SynodError } from '../../../../src/base/errors.ts';
import { REPLY_BYTES_MAX } from '../../../../src/base/limits.ts';
import { defineMachine } from '../../../../src/index.ts';
import { emptyReply } from '../../../../src/machine/command-batch.ts';
import { CommandGate } from '../../../../src/machine/hosting/command-gate.ts';
import type { Indexes } from '../../../../src/machine/indexes/indexes.ts';
import { LISTED_ENTRIES_MAX } from '../../../../src/machine/indexes/query-indexes.ts';
import { FOLLOWED_KEYS_MAX, ReadSet } from '../../../../src/machine/store-backed/read-set.ts';
import { AtomicSender } from '../../../../src/machine-calls/atomic-calls.ts';
import { openIndex } from '../../../../src/machine-calls/index-reader.ts';
import { IndexAwaitingSender } from '../../../../src/machine-calls/index-wait.ts';
import { readFollowed, toFollowQuery } from '../../../../src/wire/subscription-protocol.ts';
import { TypedReceiver } from '../../../../src/wire/typed-protocol.ts';
import { SINGLE, senderTo } from '../../../support/atomic-bank.ts';
import { MessageShard } from '../../../support/message-shards.ts';
import { board, saving } from '../../../support/task-board.ts';

const test = suite('machine/indexes: indexes in queries');
const PAGE = { type: 'page' };
const CAUGHT = { type: 'attempt', calls: [['byDue', 'count']] };

/** The index of the result is not built yet. `onRead` is called before each query of `host`. */
function open(tasks = 3) {
  const shard = new MessageShard(board, 0, 1).withLatestRules();
  shard.switchTo(1);
  shard.propose('user:1', { type: 'name', name: 'Ann' });
  for (let from = 0; from < tasks; from += 50) {
    const numbers = Array.from({ length: Math.min(50, tasks - from) }, (_, i) => from + i);
    shard.apply(...numbers.map((n) => SINGLE.encodeCommand(`task:${n}`, saving(n))));
  }
  const host = {
    routing: { shards: 1, byTag: true as const },
    onRead: (): void => {},
    propose: () => Promise.reject(new Error('No command is expected.')),
    read(key: string, query: Uint8Array) {
      host.onRead();
      return callQuery(senderTo(shard), key, query, BYTES_RECEIVER);
    },
  };
  const sender = new IndexAwaitingSender(host);
  const read = (query: unknown, options?: ReadOptions) =>
    callQuery(sender, 'site', SINGLE.encodeQuery('site', query), new TypedReceiver(() => SINGLE), options);
  const attempt = (...calls: unknown[][]) => shard.read('site', { type: 'attempt', calls }) as unknown[];
  const follow = async (query: unknown) =>
    readFollowed(await host.read('site', toFollowQuery(SINGLE.encodeQuery('site', query))));
  return { shard, host, sender, read, attempt, follow, indexes: shard.machine.indexes as Indexes };
}

test("list and count give what the handle's index gives", async () => {
  const { host, attempt, indexes } = open(6);
  indexes.finish();
  const index = openIndex(host, 'byDue', async () => ({ codec: SINGLE.codec }));
  const [{ cursor }] = await index.list([], { offset: 1 }).toArray();
  for (const options of [
    {},
    { from: 1, to: 5 },
    { offset: 2, limit: 3, reverse: true },
    { after: cursor, offset: 1 },
  ]) {
    const entries = await index.list(['open'], options).toArray();
    assert.ok(entries.length > 0);
    assert.equal(attempt(['byDue', 'list', ['open'], options]), [entries]);
  }
  assert.equal(attempt(['byDue', 'count'], ['byDue', 'count', ['open'], { from: 4 }]), [6, 2]);
});

test('a wrong name, part or option is an error that names it', () => {
  const { attempt, indexes } = open();
  indexes.finish();
  const mistakes: [unknown[], RegExp][] = [
    [['byName', 'count'], /no index 'byName'/],
    [[7, 'count'], /Invalid index/],
    [['byDue', 'list', 'open'], /Invalid parts/],
    [['byDue', 'count', ['open'], { to: '2' }], /has numbers as part 2, but got the string/],
    [['byDue', 'list', [], { timeout: 1 }], /no option 'timeout'/],
    [['byDue', 'count', [], { limit: 1 }], /no option 'limit'/],
    [['byDue', 'list', [], 5], /Invalid options/],
    [['byDue', 'list', [], { offset: -1 }], /Invalid offset/],
  ];
  for (const [call, text] of mistakes) assert.match(attempt(call)[0] as string, text);
});

test('undefined does not stand for all parts', () => {
  const machine = defineMachine({
    state: 'store',
    transactions: true,
    indexes: { all: { of: 'n' } },
    apply: (state) => state.put('n', 1),
    query: (_state, method: 'list' | 'count', { index }) => void index('all')[method](undefined),
  });
  const shard = new MessageShard(machine, 0, 1).withLatestRules();
  shard.propose('a', null);
  (shard.machine.indexes as Indexes).finish();
  for (const method of ['list', 'count'])
    assert.throws(
      () => shard.read('a', method),
      (error: SynodError) => error.machineCode === 'ERR_SYNOD_KEY',
    );
});

test('a query that meets an unfinished index is repeated until it is complete, even if it catches the error', async () => {
  const { shard, host, sender, read, indexes } = open();
  const readAtomic = () => new AtomicSender(sender, SINGLE).read([['site', CAUGHT]], undefined);
  const page = { total: 3, rows: ['task:0 Ann', 'task:1 Ann'] };
  for (const [call, answer] of [
    [() => read(PAGE), page],
    [() => read(CAUGHT), [3]],
    [readAtomic, [[3]]],
  ] as const) {
    let reads = 0;
    indexes.reset();
    host.onRead = () => void (++reads === 3 && indexes.finish());
    assert.equal([await call(), reads], [answer, 3]);
  }
  indexes.reset();
  await rejects(read(CAUGHT, { timeout: 3 }), { code: 'ERR_SYNOD_TIMEOUT', message: /building.*'byDue'/ });
  await rejects(read(CAUGHT, { signal: AbortSignal.abort() }), { code: 'ERR_SYNOD_ABORTED' });
  assert.is(shard.read('site', { type: 'owner', of: 'task:1' }), 'Ann');
});

test('a query of a dropped index fails, even if it catches the error', async () => {
  const { sender, read, indexes } = open();
  indexes.setSuspended(0, true);
  const readAtomic = () => new AtomicSender(sender, SINGLE).read([['site', PAGE]], undefined);
  for (const call of [() => read(PAGE), () => read(CAUGHT), readAtomic])
    await rejects(call, { code: 'ERR_SYNOD_STATE_FULL', message: /'byDue' does not fit/ });
});

test('an index and the keys that a query reads agree while many values expire', () => {
  const { shard, indexes } = open(0);
  indexes.finish();
  const keys = Array.from({ length: 3000 }, (_, n) => `task:${n}`);
  for (let from = 0; from < keys.length; from += 50)
    shard.apply(...keys.slice(from, from + 50).map((key) => SINGLE.encodeCommand(key, { ...saving(1), ttlMs: 10 })));
  shard.logTimeMs += 10;
  shard.apply();
  assert.equal(shard.read('task:2999', null), undefined);
  for (const query of [PAGE, CAUGHT]) throws(() => shard.read('site', query), { code: 'ERR_SYNOD_TIMEOUT' });
  for (const _ of keys.slice(0, 5)) shard.apply();
  assert.equal(shard.read('site', PAGE), { total: 0, rows: [] });
});

test('the lists of one query have a limit in all, beyond which they fail', () => {
  const quarter = LISTED_ENTRIES_MAX / 4;
  const { shard, indexes } = open(quarter);
  indexes.finish();
  const limits = [quarter, quarter, quarter, quarter];
  throws(() => shard.read('site', { type: 'sizes', limits: [1, ...limits] }), /more than 10000 entries/);
  assert.equal(shard.read('site', { type: 'sizes', limits: [...limits, 0] }), [...limits, 0]);
});

test("the reply to a subscription names the keys that were read, and an index's kind", async () => {
  const { shard, follow, indexes } = open();
  indexes.finish();
  const dependencies = async (query: unknown) => {
    const { reply, keys, prefixes } = await follow(query);
    assert.equal(SINGLE.decodeReply(reply), shard.read('site', query));
    return [keys, prefixes];
  };
  assert.equal(await dependencies({ type: 'owner', of: 'task:1' }), [['task:1', 'user:1'], []]);
  assert.equal(await dependencies({ type: 'owner', of: 'task:none' }), [['task:none'], []]);
  assert.equal(await dependencies(PAGE), [['user:1'], ['task:']]);
  assert.equal(await dependencies({ type: 'names', keys: [] }), [[], []]);
  const keys = Array.from({ length: FOLLOWED_KEYS_MAX }, (_, n) => `user:${n}`);
  assert.equal(await dependencies({ type: 'names', keys: [...keys, 'user:1'] }), [keys, []]);
  assert.equal(await dependencies({ type: 'names', keys: [...keys, 'user:more'] }), [[], ['']]);
});

test('a long answer leaves its subscription to follow the whole shard', () => {
  const set = new ReadSet();
  set.addKey('k'.repeat(100));
  const reply = Object.assign(emptyReply(new Uint8Array(REPLY_BYTES_MAX)), { capacity: 100, length: 80 });
  set.appendTo(reply);
  const { reply: answer, ...rest } = readFollowed(reply.bytes.subarray(0, reply.length));
  assert.equal([answer.length, rest], [80, { keys: [], prefixes: [''] }]);
  set.appendTo(reply);
  assert.ok(reply.length > reply.capacity);
});

test("a node checks the key of a subscription's query as that of a read", () => {
  const gate = new CommandGate(board.definition, 'json');
  const admit = (key: string, isShardOf = () => true) =>
    gate.admit(toFollowQuery(SINGLE.encodeQuery(key, PAGE)), false, { isShardOf });
  assert.equal(admit('site'), toFollowQuery(SINGLE.encodeQuery('site', PAGE)));
  throws(() => admit('other'), { code: 'ERR_SYNOD_KEY', message: /must begin with/ });
  throws(() => admit('site', () => false), { code: 'ERR_SYNOD_KEY', message: /another shard/ });
});

test.run();
