/** The indexes of one replica: what they follow, when they answer, and when they fail. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LATEST_RULES } from '../../../../src/base/rules.ts';
import { encodeUtf8 } from '../../../../src/base/utf8.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import type { StoreContext } from '../../../../src/machine/definition/machine-definition.ts';
import type { StoreState } from '../../../../src/machine/definition/store-state.ts';
import { BorrowedSources } from '../../../../src/machine/environment/determinism.ts';
import type { EntryTree } from '../../../../src/machine/indexes/entry-tree.ts';
import type { Indexes } from '../../../../src/machine/indexes/indexes.ts';
import type { Leaf } from '../../../../src/machine/indexes/leaf.ts';
import { EXPIRING, type Page, type RangeReader } from '../../../../src/machine/indexes/range-reader.ts';
import { KvPort } from '../../../../src/machine/kv-port.ts';
import { TimeSlice } from '../../../../src/replica/apply/time-slice.ts';
import { calendar, encodeAtomic, encodeUpgrade, item } from '../../../../src/wire/kv/encode.ts';
import { OP_INDEX } from '../../../../src/wire/kv/index-format.ts';
import { KV_VERSION_REQUIRED } from '../../../../src/wire/kv/layout.ts';
import { ABSENT, encodeOperation, WAITING } from '../../../../src/wire/kv/message-commands.ts';
import { encodeRun } from '../../../../src/wire/kv/run.ts';
import { AppliedMachine } from '../../../support/applied-machine.ts';
import { forKv, IndexedReplica, kvCommand, type Row, times } from '../../../support/indexed-replica.ts';

const test = suite('machine/indexes');
const ALL = { all: { of: 'v*', by: (value: number) => [value] } };
const DAY_MS = 86_400_000;
/** A few thousand changes under such routing keys overrun the history. */
const longKey = (n: number): string => String(n).padEnd(900, 'k');

test('nothing is indexed before the first step, and no answer is partial', () => {
  const replica = new IndexedReplica(ALL).fill('a', 1000);
  assert.is(replica.indexes.all[0].entries.count, 0);
  const progress: number[] = [];
  for (; replica.indexes.isBusy; replica.indexes.step()) {
    assert.equal([replica.count('all'), replica.list('all'), replica.count('none')], [-WAITING, -WAITING, -ABSENT]);
    progress.push(Math.round(4 * replica.indexes.progress));
  }
  assert.equal([progress, replica.count('all')], [[0, 1, 2, 2, 3], 1000]);
});

test('a build ends without further steps, although keys are added ahead of it', () => {
  const replica = new IndexedReplica(ALL).fill('a', 1000);
  replica.indexes.step();
  for (const key of 'bcd') replica.fill(key, 500);
  assert.is(replica.count('all'), 2500);
});

test('a build counts the entries that wait for the tree, never exceeds its final size, and keeps advancing', () => {
  const replica = new IndexedReplica({ all: { of: 'v*', by: (value: number) => [(value * 7919) % 10_007] } });
  for (const key of 'abcdefgh') replica.fill(key, 1000);
  const { indexes } = replica;
  const seen: { bytes: number; count: number; progress: number }[] = [];
  while (indexes.isBusy) {
    indexes.step({ stride: 20, charge: () => true });
    const { bytes, count } = indexes.all[0].entries;
    seen.push({ bytes, count, progress: indexes.progress });
  }
  const rises = (i: number) => seen[i].progress > seen[i - 1].progress && seen[i].bytes >= seen[i - 1].bytes;
  assert.ok(seen.every((_, i) => i === 0 || rises(i)));
  assert.ok(seen.every(({ count }, i) => i === 0 || count - seen[i - 1].count <= 20 * 16));
  const final = seen[seen.length - 1];
  const scanned = seen.findLast(({ count }) => count === 0) as typeof final;
  assert.equal([final.count, Math.round((10 * scanned.bytes) / final.bytes)], [8000, 5]);
  let leaves = 0;
  const tree = indexes.all[0].entries as EntryTree;
  for (let leaf: Leaf | undefined = tree.select(0).leaf; leaf; leaf = leaf.next) leaves++;
  assert.is(Math.round(8000 / leaves / 10), 11, 'the leaves are nearly full');
});

test('an index that is dropped during its scan frees its entries, and the other one is still built', () => {
  const replica = new IndexedReplica({ ...ALL, other: { of: 'v*' } }).fill('a', 1000);
  replica.indexes.step();
  replica.indexes.setSuspended(0, true);
  const [{ entries, state }] = replica.build().indexes.all;
  assert.equal([entries.bytes, state, replica.count('other')], [0, 'suspended', 1000]);
});

test('a slow by pauses its slot, and runs after its commands', () => {
  const ms = Float64Array.of(1);
  const slice = new TimeSlice({ ms, read() {} }, 10);
  const replica = new IndexedReplica({ slow: { of: 'v*', by: () => [ms[0]++] } }, slice).build();
  const pauses: number[][] = [];
  replica.onPause = () => pauses.push([replica.replies.length, replica.indexes.all[0].entries.count]);
  replica.apply(...times(300, (i) => replica.command(`k${i}`, [{ name: 'v', value: i }])));
  assert.equal(
    pauses,
    times(29, (i) => [300, 10 * (i + 1)]),
  );
  assert.is(replica.count('slow'), 300);
});

test('a slot that deletes or expires more than the history holds causes no rebuild', () => {
  for (const way of ['clear', 'expire']) {
    const replica = new IndexedReplica(ALL).build();
    for (let i = 0; i < 18; i++) replica.fill(longKey(i).slice(0, way === 'clear' ? 300 : 900), 1000, { ttlMs: 50 });
    if (way === 'expire') replica.logTimeMs += 50;
    const clear = kvCommand(item.clear(encodeUtf8('{'), encodeUtf8('|')));
    replica.apply(...times(18, () => (way === 'clear' ? clear : replica.command('a', [{ name: 'w', value: 1 }]))));
    assert.is(replica.count('all'), 0, way);
  }
});

test('the messages and timers of one command cause no rebuild', () => {
  for (const way of ['send', 'setTimer'] as const) {
    const machine = defineMachine({
      ...{ name: 'many', version: 1, state: 'store' as const, indexes: ALL, query() {}, onTimer() {} },
      apply(state: StoreState, _command: null, context: StoreContext) {
        state.put('v', 1);
        for (let i = 0; i < (way === 'send' ? 5000 : 3000); i++)
          if (way === 'send') context.send('other', 'x'.repeat(900) as never);
          else context.setTimer(longKey(i), 1000);
      },
    });
    const replica = new AppliedMachine(machine, { shards: 1 }, { name: 'many' });
    replica.switchTo(1);
    replica.raiseRules(LATEST_RULES);
    const indexes = replica.machine.indexes as Indexes;
    replica.apply(forKv(encodeUpgrade(KV_VERSION_REQUIRED)));
    indexes.finish();
    replica.propose('a', null);
    assert.equal([indexes.isBuilding, indexes.takeCause(), indexes.all[0].entries.count], [false, undefined, 1], way);
  }
});

test('the writes of a timer count towards the next collection', () => {
  const machine = defineMachine({
    ...{ name: 'timed', version: 1, state: 'store' as const, indexes: ALL, query() {}, onTimer() {} },
    apply(_state: StoreState, timers: number, context: StoreContext) {
      for (let i = 0; i < timers; i++) context.setTimer(`t${i}`, 1000);
    },
  });
  const replica = new AppliedMachine(machine, { shards: 1 }, { name: 'timed' });
  replica.switchTo(1);
  replica.raiseRules(LATEST_RULES);
  replica.propose('first', 1);
  let writes = 0;
  (replica.machine.indexes as Indexes).noteWrites = (count = 0) => {
    writes += count;
  };
  const writesOf = (key: string, timers: number): number => {
    writes = 0;
    replica.propose(key, timers);
    return writes;
  };
  assert.is(writesOf('a', 10) - writesOf('b', 0), 20);
});

test('a count waits for expiry only while a value of its index may have expired, however it got its expiry', () => {
  const key = encodeUtf8('{b}v0');
  const ways: [Uint8Array[], number][] = [
    [[], 1],
    [[kvCommand(item.touch(key, 60))], -WAITING],
    [[kvCommand(item.put(key, encodeUtf8('0'), 60))], -WAITING],
    [[kvCommand(item.touch(key, 60)), kvCommand(item.touch(key, 0))], 1],
    [[kvCommand(item.touch(key, DAY_MS))], 1],
    [[kvCommand(item.touch(key, 2 ** 50))], 1],
    [[kvCommand(item.touch(key, 60)), kvCommand(item.touch(key, DAY_MS))], 1],
    [[kvCommand(item.touch(key, DAY_MS)), kvCommand(item.touch(key, 60))], -WAITING],
    // The calendar jumps past the key's date.
    [[kvCommand(item.clock(1), item.touch(key, calendar(DAY_MS))), kvCommand(item.clock(DAY_MS - 55))], -WAITING],
  ];
  for (const [commands, count] of ways) {
    const replica = new IndexedReplica(ALL).build().fill('b', 1);
    replica.propose(
      'a',
      times(2500, (i) => ({ name: `w${i}`, value: 0, ttlMs: 50 })),
    );
    for (const command of commands) replica.apply(command);
    replica.logTimeMs += 60;
    replica.apply();
    assert.is(replica.count('all'), count);
  }
});

test('a count waits for the values that downtime has ended, and not for those written since', () => {
  const replica = new IndexedReplica({ all: { of: 'v*', by: (value, { key }) => [key, value] } }).build();
  replica.logTimeMs += DAY_MS;
  replica.fill('a', 5000, { ttlMs: 60_000 });
  replica.apply(kvCommand(item.clock(DAY_MS + 1)));
  Array.from(replica.machine.setCalendar?.(DAY_MS + 120_000, replica.logTimeMs, Number.POSITIVE_INFINITY) ?? []);
  replica.fill('b', 1, { ttlMs: 30_000 });
  assert.equal([replica.count('all', ['a']), replica.count('all', ['b'])], [-WAITING, 1]);
});

test('a count and an offset wait only for the entries that they cover', () => {
  const replica = new IndexedReplica({ all: { of: 'v*', by: (value, { key }) => [key, value] } }).build();
  replica.fill('a', 300, { ttlMs: DAY_MS }).fill('b', 2500, { ttlMs: 50 }).fill('c', 300);
  replica.logTimeMs += 50;
  replica.apply();
  assert.equal(
    ['a', 'b', 'c'].map((key) => replica.count('all', [key])),
    [300, -WAITING, 300],
  );
  const reader = replica.indexes.reader('all') as RangeReader;
  const all = { from: new Uint8Array(0), to: Uint8Array.of(0xfe), limit: 1 };
  const waits = (offset: number, isReverse: boolean) =>
    reader.walk({ ...all, offset, isReverse }, replica.logTimeMs, () => true) === EXPIRING;
  assert.equal([waits(299, false), waits(299, true), waits(800, false), waits(800, true)], [false, false, true, true]);
});

test('an index is incomplete until the values that it cannot sort are corrected', () => {
  const replica = new IndexedReplica(ALL).build().fill('a', 2, { value: {} });
  const seen = [[{ name: 'v0', value: 1 }], [{ name: 'v1' }]].map((writes) => {
    replica.propose('a', writes);
    return replica.indexes.all[0].isIncomplete;
  });
  assert.equal(seen, [true, false]);
});

test('a migration of many indexed values starts a rebuild', () => {
  const replica = new IndexedReplica(ALL).build();
  for (let i = 0; i < 5000; i += 50)
    replica.apply(...times(50, (n) => replica.command(longKey(i + n), [{ name: 'v', value: 0 }])));
  replica.switchTo(2);
  assert.equal([replica.indexes.isBuilding, replica.count('all')], [true, -WAITING]);
  assert.match(replica.indexes.takeCause() ?? '', 'its indexes again, because a migration');
  assert.equal([replica.build().count('all', [2]), replica.count('all')], [5000, 5000]);
});

test('a migration of other values causes no build and no wait, and its few indexed values are followed', () => {
  for (const of of ['w', 'w*']) {
    const replica = new IndexedReplica({ all: { of, by: (value) => [value] } }).build();
    for (let i = 0; i < 5000; i += 50)
      replica.apply(...times(50, (n) => replica.command(longKey(i + n), [{ name: 'x', value: 0 }])));
    replica.propose('a', [{ name: 'w', value: 0 }]);
    replica.switchTo(2);
    assert.equal([replica.indexes.takeCause(), replica.count('all')], [undefined, 1]);
  }
  const replica = new IndexedReplica(ALL).build().fill('a', 1).fill('b', 1);
  let passed = 0;
  // The switch ends the history of entries, which would remove an ordinary listener.
  Object.defineProperty(replica.indexes.all[0].entries, 'onEntry', { get: () => () => passed++, set() {} });
  replica.switchTo(2);
  assert.equal([replica.indexes.isBuilding, passed], [false, 0]);
  assert.equal([replica.build().count('all', [2]), passed], [2, 2]);
});

test('a command that overruns the history causes a rebuild only if keys with a hash tag are lost', () => {
  for (const first of ['c', '{']) {
    const replica = new IndexedReplica(ALL).build().fill('a', 1);
    const put = (n: number) => item.put(encodeUtf8(`${first}${longKey(n)}}v`), encodeUtf8('0'), 50);
    for (let i = 0; i < 7000; i += 250) replica.apply(kvCommand(...times(250, (n) => put(i + n))));
    replica.logTimeMs += 50;
    // Each command of a run removes a thousand expired keys.
    const header = { client: new Uint8Array(16), slot: 0, number: 1, deadlineMs: replica.logTimeMs + 1000 };
    const commands = times(6, () => encodeAtomic([], [item.delete(encodeUtf8('other'))]));
    replica.apply(forKv(encodeRun(header, commands)));
    assert.equal([replica.count('all'), replica.build().count('all')], [first === 'c' ? 1 : -WAITING, 1]);
  }
});

test('no entry outlives a restored snapshot', () => {
  const replica = new IndexedReplica(ALL).build().fill('a', 5);
  replica.install(new IndexedReplica({}).fill('b', 2).image());
  assert.is(replica.indexes.all[0].entries.bytes, 0, 'their memory is free before the build begins');
  assert.equal([replica.count('all'), replica.build().count('all')], [-WAITING, 2]);
});

test('a query waits while expired values that could affect it await removal', () => {
  checkExpiring(new IndexedReplica(ALL).build());
});

function checkExpiring(replica: IndexedReplica): void {
  replica.fill('a', 2500, { ttlMs: 50 }).fill('b', 1, { value: 'kept' });
  replica.logTimeMs += 50;
  replica.apply();
  assert.equal([replica.count('all'), replica.list('all')], [-WAITING, -WAITING]);
  assert.equal(replica.list('all', ['kept']), [['{b}v0', 'kept']]);
  const all = { from: new Uint8Array(0), to: Uint8Array.of(0xfe), offset: 1, limit: 1, isReverse: false };
  const walk = (page: Page) => (replica.indexes.reader('all') as RangeReader).walk(page, replica.logTimeMs, () => true);
  assert.is(walk({ ...all, offset: replica.indexes.all[0].entries.count - 1 }), EXPIRING);
  replica.apply();
  assert.is(replica.count('all'), 1);
}

test('a bad part sorts as null, a value whose by fails is left out, and the log names both', () => {
  const unprintable = Object.defineProperty(new Error(), 'message', { get: () => assert.unreachable() });
  const mistakes: [() => unknown, RegExp][] = [
    [() => [{}], /takes null for that part: "Invalid part: .* {}/],
    [() => [Symbol('s')], /Invalid part: .* Symbol/],
    [() => null, /leaves it out: .*expected an array/],
    [() => assert.unreachable('a\n\x1b[2J\x9b\u2028'), /: "a\\n\\u001b\[2J\\u009b\\u2028"$/],
    [() => 'open', /expected an array/],
    [() => Promise.reject(new Error('late')), /must be synchronous/],
    [
      () => {
        throw unprintable;
      },
      /cannot be shown/,
    ],
  ];
  for (const [at, [mistake, why]] of mistakes.entries()) {
    const isListed = at < 2;
    const warnings: string[] = [];
    const odd = { of: 'v*', by: (value: number) => (value < 0 ? (mistake() as never) : [value]) };
    const replica = new BorrowedSources(undefined, (text) => warnings.push(text)).lendTo(
      () => new IndexedReplica({ odd, ...ALL }),
    );
    replica.build().fill('a', 3).fill('a', 2, { value: -1 });
    const [index] = replica.indexes.all;
    const counts = () => [replica.count('odd'), replica.count('odd', [null]), index.unsortable];
    assert.equal([counts(), index.failures, warnings.length], [isListed ? [3, 2, 2] : [1, 0, 2], 2, 2]);
    assert.match(warnings[0], 'the index "odd" cannot sort the value "v0" of "a"');
    assert.match(warnings[0], why);
    assert.match(warnings[1], 'the value "v1" of "a"');
    replica.fill('a', 1);
    assert.equal(replica.list('odd'), [...(isListed ? [['{a}v1', -1]] : []), ['{a}v0', 0], ['{a}v2', 2]]);
    assert.equal(counts(), isListed ? [3, 1, 1] : [2, 0, 1]);
    replica.fill('a', 2);
    assert.equal(counts(), [3, 0, 0]);
  }
});

test('a part that cannot be sorted leaves the other parts alone, and a missing one is not counted', () => {
  const replica = new IndexedReplica({ pairs: { of: 'v*', by: ({ status, total }) => [status, total] } }).build();
  const orders = [{ status: ['paid'], total: 8 }, { status: 'open', total: {} }, { total: 9 }, null];
  for (const [key, value] of orders.entries()) replica.fill(`${key}`, 1, { value });
  const keysOf = (...parts: unknown[]) => (replica.list('pairs', parts) as Row[]).map(([key]) => key[1]).join('');
  assert.equal([keysOf(), keysOf(null, 8), keysOf('open', null)], ['021', '0', '1']);
  assert.is(replica.indexes.all[0].unsortable, 3);
});

test('the count of unsortable values follows rewrites, expiry and rebuilds, also for the longest key', () => {
  const replica = new IndexedReplica(ALL).build();
  const [index] = replica.indexes.all;
  for (let round = 0; round < 2; round++) replica.fill('a', 2, { value: {} }).fill('b', 3, { value: [], ttlMs: 10 });
  const longest = encodeUtf8('{c}'.padEnd(1024, 'v'));
  replica.apply(kvCommand(item.put(longest, encodeUtf8('{}'))));
  assert.is(index.unsortable, 6);
  replica.install(replica.image());
  assert.equal([replica.build().count('all', [null]), index.unsortable], [6, 6]);
  replica.logTimeMs += 2000;
  replica.apply(kvCommand(item.delete(longest)));
  assert.is(index.unsortable, 2);
});

test('an unreadable value is left out and counted, the longest key has an entry, and a key without a routing key has none', () => {
  const replica = new IndexedReplica({ ...ALL, keys: { of: '*' }, misspelled: { of: 'w' } }).build();
  replica.fill('a', 1, { value: 'x'.repeat(1012) }).fill('b', 1, { value: 'x'.repeat(1013) });
  const put = (key: string, text: string) => item.put(encodeUtf8(key), encodeUtf8(text));
  replica.apply(kvCommand(put('{c}v', 'not JSON'), put('{}v', '1'), put('{v', '1'), put('{d}'.padEnd(1024, 'v'), '1')));
  assert.equal([replica.count('all'), replica.count('keys')], [3, 3]);
  assert.equal(
    replica.indexes.all.map(({ unsortable }) => unsortable),
    [1, 1, 0],
  );
  replica.propose('c', [{ name: 'v' }]);
  assert.equal(
    (replica.list('all') as Row[]).map(([key]) => key),
    ['{d}'.padEnd(1024, 'v'), '{a}v0', '{b}v0'],
  );
  assert.equal([replica.count('keys'), replica.indexes.unmatched], [3, ['misspelled']]);
});

test('any number of unsortable values can be deleted, their memory counts, and few are logged', () => {
  const warnings: string[] = [];
  const replica = new BorrowedSources(undefined, (text) => warnings.push(text)).lendTo(() => new IndexedReplica(ALL));
  replica.build();
  for (let key = 0; key < 30; key++) replica.fill(`k${key}`, 50, { value: {} });
  const { entries } = replica.indexes.all[0];
  assert.ok(entries.bytes > 2 * 1500 * 50);
  assert.is(warnings.length, 10);
  for (let key = 0; key < 30; key++) {
    assert.equal([replica.count('all'), replica.indexes.all[0].unsortable], [1500 - 50 * key, 1500 - 50 * key]);
    replica.fill(`k${key}`, 50, { value: undefined });
  }
  assert.equal([replica.count('all'), entries.bytes], [0, 0]);
});

test('a by that is no function is named', () => {
  const indexes = { other: { of: 'v*', by: 'status' as never } };
  assert.throws(() => new IndexedReplica(indexes), /indexes.other.by must be a function/);
});

test('a page has every value whole, also if those of one batch exceed a reply of the store', () => {
  const lengths = [...times(40, (n) => 7 * n), ...times(4, (n) => 300_000 + n), ...times(5, (n) => n)];
  const rows = lengths.map((length, n): Row => [`{k${100 + n}}v`, String.fromCharCode(65 + (n % 26)).repeat(length)]);
  const replica = new IndexedReplica({ all: { of: 'v' } }).build();
  for (const [n, [, value]] of rows.entries()) replica.propose(`k${100 + n}`, [{ name: 'v', value }]);
  assert.equal(replica.list('all'), rows);
  assert.equal(replica.list('all', [], 17, true), rows.toReversed());
  // A page is full before it reaches the values that exceed the store's reply, whereas a query's list goes on.
  const all = { from: new Uint8Array(0), to: Uint8Array.of(0xfe), offset: 0, limit: rows.length, isReverse: false };
  const texts: string[] = [];
  (replica.indexes.reader('all') as RangeReader).walk(all, replica.logTimeMs, (_, { bytes }, from, to) => {
    texts.push(Buffer.from(bytes.subarray(from, to)).toString());
    return true;
  });
  assert.ok(rows.every(([, value], n) => texts[n] === JSON.stringify(value)));
});

test('a page copies at most one value that it has no room for', () => {
  const replica = new IndexedReplica({ all: { of: 'v*' } }).build().fill('a', 8, { value: 'x'.repeat(100_000) });
  const { read } = KvPort.prototype;
  let copied = 0;
  KvPort.prototype.read = function (...args) {
    const length = read.apply(this, args);
    copied += length;
    return length;
  };
  try {
    assert.is((replica.list('all') as Row[]).length, 8);
  } finally {
    KvPort.prototype.read = read;
  }
  assert.is(Math.floor(copied / 100_000), 2 * 8 - 1);
});

test('a malformed query is refused', () => {
  const replica = new IndexedReplica(ALL).build();
  for (const numbers of [[], [0, 0, 4, 0], [0, 0, 3, -1], [Number.NaN, 0, 3, 0], [0, 0, 1.5, 0]])
    assert.match(
      Buffer.from(replica.ask(encodeOperation(OP_INDEX, numbers, encodeUtf8('all')))).toString(),
      'malformed',
    );
});

test.run();
