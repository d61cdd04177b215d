/** The history of entries and the ranges that a query reports, on one replica's applier. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { BYTES_RECEIVER, callQuery } from '../../../../src/api/calls.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { ENTRY_PERIOD_MS } from '../../../../src/machine/indexes/entry-history.ts';
import type { Indexes } from '../../../../src/machine/indexes/indexes.ts';
import { FOLLOWED_RANGES_MAX } from '../../../../src/machine/store-backed/read-set.ts';
import { StoreMeter } from '../../../../src/replica/status/store-meter.ts';
import { GAUGE_UNIT_BYTES, type MemoryGauge } from '../../../../src/rings/memory-gauge.ts';
import { readChanges } from '../../../../src/wire/kv/decode.ts';
import { encodeKeyChanges } from '../../../../src/wire/kv/encode.ts';
import { OP_ENTRY_CHANGES } from '../../../../src/wire/kv/index-format.ts';
import { HISTORY_BYTES_MAX } from '../../../../src/wire/kv/layout.ts';
import { ABSENT, encodeOperation } from '../../../../src/wire/kv/message-commands.ts';
import { type FollowedEntries, readFollowed, toFollowQuery } from '../../../../src/wire/subscription-protocol.ts';
import { SINGLE, senderTo } from '../../../support/atomic-bank.ts';
import { MessageShard } from '../../../support/message-shards.ts';
import { board, boardAt, saving } from '../../../support/task-board.ts';

const test = suite('machine/indexes/entry-history');
const COUNT = ['byDue', 'count', ['open']];

/** The tasks 0 to 9 are open, and due at ten times their numbers. */
function open(machine = board) {
  const shard = new MessageShard(machine, 0, 1).withLatestRules();
  shard.switchTo(1);
  shard.propose('user:1', { type: 'name', name: 'Ann' });
  const save = (n: number, due: number, status = 'open') => shard.propose(`task:${n}`, saving(due, 'user:1', status));
  for (let n = 0; n < 10; n++) save(n, 10 * n);
  const indexes = shard.machine.indexes as Indexes;
  indexes.finish();
  const ask = (query: Uint8Array) => callQuery(senderTo(shard), 'site', query, BYTES_RECEIVER);
  const follow = async (...calls: unknown[][]) =>
    readFollowed(await ask(toFollowQuery(SINGLE.encodeQuery('site', { type: 'attempt', calls })))).entries;
  /** Returns the number of changes that concern an answer, or undefined if the replica cannot tell. */
  const changes = async (entries: FollowedEntries | undefined) => {
    const [history, revision, bounds] = entries as FollowedEntries;
    const ranges = bounds.map(([from, to]) => ({ from: Buffer.from(from, 'base64'), to: Buffer.from(to, 'base64') }));
    const reply = await ask(encodeOperation(OP_ENTRY_CHANGES, [history], encodeKeyChanges(revision, 0, ranges)));
    return reply[0] === ABSENT ? undefined : readChanges(reply).changes.length;
  };
  const wait = (ms: number): void => {
    shard.logTimeMs += ms;
    shard.apply();
  };
  /** Each of these writes adds about 1 KB to the history. */
  const flood = (count: number): void => {
    const command = SINGLE.encodeCommand('task:long', saving(0, 'user:1', 'x'.repeat(980)));
    for (let sent = 0; sent < count; sent += 10) shard.apply(...new Array(10).fill(command));
  };
  return { shard, indexes, save, ask, follow, changes, wait, flood };
}

test('a range has the entries that arrive, leave or stay with another value, and no others', async () => {
  const { save, follow, changes } = open();
  const writes: [n: number, due: number, status: string, changes: number][] = [
    [20, 5, 'open', 1],
    [20, 5, 'open', 1],
    [20, 6, 'open', 2],
    [20, 6, 'done', 1],
    [20, 7, 'done', 0],
  ];
  for (const [n, due, status, wanted] of writes) {
    const entries = await follow(COUNT);
    save(n, due, status);
    assert.is(await changes(entries), wanted);
  }
});

test('a full page is followed from the start of its range to its last entry', async () => {
  const cases: [options: object, inside: number[], outside: number[]][] = [
    [{ limit: 2 }, [-1, 9], [11, 100]],
    [{ limit: 2, offset: 3 }, [-1, 39], [41]],
    [{ limit: 2, reverse: true }, [81, 100], [79]],
    [{ limit: 2, offset: 1, reverse: true, to: 85 }, [61, 84], [59, 85]],
    [{ limit: 11 }, [100], []],
    [{ limit: 2, offset: 9 }, [100], []],
  ];
  for (const [options, inside, outside] of cases)
    for (const due of [...inside, ...outside]) {
      const { save, follow, changes } = open();
      const entries = await follow(['byDue', 'list', ['open'], options]);
      save(20, due);
      assert.is(await changes(entries), Number(inside.includes(due)), `${due} with ${JSON.stringify(options)}`);
    }
  for (const [n, reverse] of [
    [1, false],
    [8, true],
  ] as const) {
    const { save, follow, changes } = open();
    const entries = await follow(['byDue', 'list', ['open'], { limit: 2, reverse }]);
    save(n, 10 * n);
    assert.is(await changes(entries), 1);
  }
});

test('the longest bounds still make a valid query', async () => {
  const { follow, changes } = open();
  assert.is(await changes(await follow(['byDue', 'count', ['x'.repeat(1018)]])), 0);
});

test('a query with too many ranges reports none', async () => {
  const { follow } = open();
  const calls = new Array(FOLLOWED_RANGES_MAX).fill(['byDue', 'count']);
  assert.is((await follow(...calls))?.[2].length, FOLLOWED_RANGES_MAX);
  assert.is(await follow(...calls, COUNT), undefined);
});

test('a query that reads the time reports its kinds, because its ranges may move', async () => {
  const posts = defineMachine({
    version: 1,
    state: 'store',
    transactions: true,
    apply: (state, at: number) => state.put('at', at),
    query(_state, end: string, context) {
      const ends = {
        now: Date.now,
        date: () => new Date().getFullYear(),
        log: () => context.logTimeMs,
        fixed: () => 5,
      };
      return context.index('byTime').count([], { to: ends[end as 'now']() });
    },
    indexes: { byTime: { of: 'at', by: (at: number) => [at] } },
  });
  const shard = new MessageShard(posts, 0, 1).withLatestRules();
  shard.switchTo(1);
  shard.propose('post', 1);
  (shard.machine.indexes as Indexes).finish();
  const RealDate = Date;
  for (const end of ['now', 'fixed', 'date', 'fixed', 'log', 'fixed']) {
    const query = toFollowQuery(SINGLE.encodeQuery('feed', end));
    const { prefixes, entries } = readFollowed(await callQuery(senderTo(shard), 'feed', query, BYTES_RECEIVER));
    assert.equal([end, prefixes, entries !== undefined], [end, [''], end === 'fixed']);
  }
  assert.is(Date, RealDate);
  // The shard goes on logging its time.
  assert.is(shard.machine.user?.readsTime, true);
});

test('no history vouches for the answer of another replica or build', async () => {
  const [one, other] = [open(), open()];
  const entries = await one.follow(COUNT);
  await other.follow(COUNT);
  assert.equal([await one.changes(entries), await other.changes(entries)], [0, undefined]);
  const rebuilds = [() => one.indexes.reset(), () => [true, false].map((is) => one.indexes.setSuspended(0, is))];
  for (const rebuild of rebuilds) {
    const before = await one.follow(COUNT);
    rebuild();
    one.indexes.finish();
    assert.is(one.indexes.historyBytes, 0);
    const after = await one.follow(COUNT);
    one.save(20, 1);
    assert.equal([await one.changes(before), await one.changes(after)], [undefined, 1]);
  }
});

test('no history vouches for an answer of an earlier version, even without a migration', async () => {
  const { shard, follow, changes } = open(boardAt(2));
  const before = await follow(COUNT);
  shard.switchTo(2);
  assert.equal([await changes(before), await changes(await follow(COUNT))], [undefined, 0]);
});

test('a malformed query gets the reply of an unknown history', async () => {
  const { ask, follow } = open();
  const [history, revision] = (await follow(COUNT)) as FollowedEntries;
  const range = { from: Uint8Array.of(0), to: Uint8Array.of(1) };
  const query = encodeOperation(OP_ENTRY_CHANGES, [history], encodeKeyChanges(revision, 0, [range]));
  for (let length = 8; length < query.length; length++)
    assert.equal([...(await ask(query.slice(0, length)))], [ABSENT]);
});

test('the history is recorded only from the first subscription until it has gone unread for two periods', async () => {
  const { shard, indexes, save, follow, changes, wait } = open();
  const isRecording = () => [indexes.historyBytes > 0, indexes.all[0].entries.onEntry !== undefined];
  shard.read('site', { type: 'attempt', calls: [COUNT] });
  assert.equal(isRecording(), [false, false]);
  const entries = await follow(COUNT);
  for (let period = 0; period < 5; period++) wait(ENTRY_PERIOD_MS);
  save(20, 1);
  wait(ENTRY_PERIOD_MS);
  assert.equal([await changes(entries), isRecording()], [1, [true, true]]);
  save(20, 2);
  for (let period = 0; period < 2; period++) wait(ENTRY_PERIOD_MS);
  assert.equal([await changes(entries), isRecording()], [undefined, [false, false]]);
});

test('the history of a quiet shard stays small, and shrinks after a burst', async () => {
  const { indexes, save, follow, changes, wait, flood } = open();
  const first = await follow(COUNT);
  const writeEachSecond = async (): Promise<void> => {
    for (let second = 0; second < 300; second++) {
      const entries = await follow(COUNT);
      wait(1000);
      save(20, second);
      assert.ok(await changes(entries));
    }
    assert.ok(indexes.historyBytes <= 8192, `${indexes.historyBytes} bytes`);
  };
  await writeEachSecond();
  assert.is(await changes(first), undefined);
  flood(1000);
  assert.ok(indexes.historyBytes >= 1e6);
  await writeEachSecond();
});

test('the history has a limit, and counts among the buffers of its shard', async () => {
  const { shard, indexes, follow, changes, flood } = open();
  const units: number[] = [];
  const gauge = {
    setBuffers: (_: unknown, _share: number, count: number) => units.push(count),
    setShare() {},
    setFreed() {},
  };
  const meter = new StoreMeter(shard.machine, new SharedArrayBuffer(1 << 14), gauge as unknown as MemoryGauge, false);
  const first = await follow(COUNT);
  for (let i = 0; i < 5; i++) await follow(COUNT).then(() => flood(1000));
  assert.equal([indexes.historyBytes, await changes(first)], [HISTORY_BYTES_MAX, undefined]);
  meter.measure(0);
  indexes.reset();
  meter.measure(0);
  assert.is((units[0] - units[1]) * GAUGE_UNIT_BYTES, HISTORY_BYTES_MAX);
});

test.run();
