/** What version 3 of the kv machine answers. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import {
  readAtomic,
  readChanges,
  readEntry,
  readInfo,
  readInspection,
  readRange,
} from '../../../../src/wire/kv/decode.ts';
import {
  calendar,
  encodeAtomic,
  encodeChanges,
  encodeInfo,
  encodeOnce,
  encodeRange,
  encodeUpgrade,
  type Item,
  item,
  leased,
  mayGrow,
} from '../../../../src/wire/kv/encode.ts';
import {
  KV_EXPIRED,
  KV_ID_REUSED,
  KV_NO_LEASE,
  KV_OVERFLOW,
  KV_REPLY_EVICTED,
  KV_SKIPPED,
  PARKED_DELAYED,
  RANGE_COUNT,
} from '../../../../src/wire/kv/layout.ts';
import { leaseKey, parkedKey } from '../../../../src/wire/kv/reserved-keys.ts';
import { encodeRun, readRun } from '../../../../src/wire/kv/run.ts';
import { KV_CONFLICT, KV_MALFORMED, KV_NOT_FOUND, KV_OK, kv } from '../../../../src/wire/kv/single-key.ts';
import { nameOfKvCall } from '../../../../src/wire/kv/trace-names.ts';
import { encodeIdempotent } from '../../../support/encode-idempotent.ts';
import { MachineCalls } from '../../../support/machine-calls.ts';

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const text = (value: Uint8Array): string => new TextDecoder().decode(value);
const [A, B, NONE, ID] = [bytes('a'), bytes('b'), bytes(''), new Uint8Array(16)];

function open(version = 3) {
  const calls = new MachineCalls(new KvMachine());
  calls.apply(encodeUpgrade(version));
  const run = (timeMs: number, ...items: Item[]) => readAtomic(calls.apply(encodeAtomic([], items), timeMs)).results;
  const statuses = (timeMs: number, ...items: Item[]) => run(timeMs, ...items).map(({ status }) => status);
  return { calls, run, statuses };
}

const test = suite('kv version 3');

test('new commands are malformed before the upgrade, and a nested upgrade does not count', () => {
  const { calls } = open(2);
  calls.apply(encodeOnce(ID, 10, encodeUpgrade(3)));
  assert.is(readInfo(calls.query(encodeInfo())).version, 2);
  for (const one of [item.append(A, B), item.put(A, B, leased(2)), item.guard(item.present(A))])
    assert.is(calls.apply(encodeAtomic([], [one]))[0], KV_MALFORMED);
});

test('one renewal keeps 100,000 keys, and all vanish when the lease expires', () => {
  const { calls, run, statuses } = open();
  const count = (timeMs: number) => readRange(calls.query(encodeRange(A, B, 0, RANGE_COUNT), timeMs)).count;
  assert.equal(statuses(0, item.put(A, B, leased(7))), [KV_NO_LEASE]);
  run(0, item.put(leaseKey(7), NONE, 10));
  for (let i = 0; i < 100; i++)
    run(0, ...Array.from({ length: 1000 }, (_, n) => item.append(bytes(`a${n}/`), NONE, leased(7))));
  run(9, item.touch(leaseKey(7), 10));
  assert.equal([count(18), count(19)], [100_000, 0]);
  assert.equal(statuses(19, item.touch(leaseKey(7), 10)), [KV_NOT_FOUND]);
  assert.is(count(0), 0);
});

/** Claims jobs of the queue with the prefix `q`, and returns the place, `wait/` value and payload of each. */
function claim(run: ReturnType<typeof open>['run'], timeMs: number, count: number): string[] {
  const results = run(timeMs, item.claim(bytes('q'), count, 10));
  return Array.from({ length: results.length >> 1 }, (_, i) => {
    const { key, value } = readEntry(results[2 * i]);
    return `${text(key).slice('qwait/'.length)} ${text(value)} ${text(results[2 * i + 1].value)}`;
  });
}

const job = (place: string, payload = 'x'): Item[] => [
  item.put(bytes(`qwait/${place}`), bytes('{9}')),
  item.put(bytes(`qjob/${place}`), bytes(payload)),
];

test('append and stamp write the revision of their command into a key and a value', () => {
  const { run } = open();
  for (let i = 0; i < 25; i++) run(0, item.put(B, B));
  const [appended, , read] = run(0, item.append(A, B), item.stamp(B, bytes('"--------------"'), 1), item.get(B));
  assert.equal([text(appended.value), text(read.value)], ['a0000000000001a', '"0000000000001a"']);
  assert.equal(run(0, item.stamp(B, bytes('"--------------"'), 3)), [], 'digits beyond the value are malformed');
});

test('a claim takes jobs in key order and counts attempts; delayed and abandoned jobs return to their place', () => {
  const { run, statuses } = open();
  const delayed = item.put(parkedKey(PARKED_DELAYED, bytes('qwait/0')), bytes('{0}'), 5);
  run(0, delayed, item.put(bytes('qjob/0'), A), ...job('1'), ...job('2', 'y'), ...job('3'));
  assert.equal([claim(run, 0, 2), claim(run, 4, 2)], [['1 {10} x', '2 {10} y'], ['3 {10} x']]);
  assert.equal(statuses(4, item.claim(bytes('q'), 1, 10)), [KV_NOT_FOUND]);
  assert.equal(claim(run, 10, 9), ['0 {1} a', '1 {11} x', '2 {11} y']);
});

test('a claim respects the taken/ and later/ keys that workers of the previous release write', () => {
  const { run, statuses } = open();
  run(0, ...job('1'), ...job('2'), ...job('3'), item.put(bytes('qtaken/1'), A, 7), item.put(bytes('qlater/2'), A, 5));
  assert.equal(claim(run, 0, 9), ['3 {10} x']);
  assert.equal(statuses(0, item.get(bytes('qwait/2')), item.get(bytes('qlater/2'))), [KV_NOT_FOUND, KV_NOT_FOUND]);
  assert.equal([claim(run, 4, 9), claim(run, 5, 9), claim(run, 7, 9)], [[], ['2 {10} x'], ['1 {10} x']]);
});

test('a claim stops before its reply gets too long to be stored, but always takes one job', () => {
  const { run, statuses } = open();
  run(0, ...job('1', 'x'.repeat(62_000)), ...job('2'));
  assert.equal(statuses(0, item.claim(bytes('q'), 2, 10)), [KV_OK, KV_OK, KV_OK]);
  assert.equal(claim(run, 0, 2), ['2 {10} x']);
});

test('a calendar expiry follows the clock and a TTL does not', () => {
  const { run, statuses } = open();
  run(0, item.clock(1000), item.put(A, A, calendar(1500)), item.put(B, B, 500));
  assert.is(readInspection(run(100, item.inspect(A))[0]).remainingMs, 400);
  run(100, item.clock(9000));
  assert.equal(statuses(100, item.get(A), item.get(B)), [KV_NOT_FOUND, KV_OK]);
});

test('a guard skips operations, and splice and move change values', () => {
  const { run, statuses } = open();
  assert.equal(statuses(0, item.guard(item.present(A)), item.put(B, B), item.splice(A, 2, B)), [
    KV_CONFLICT,
    KV_SKIPPED,
    KV_OK,
  ]);
  assert.is(text(run(0, item.splice(A, -1, A), item.move(A, B), item.get(B))[2].value), '\0\0ba');
  assert.equal(statuses(0, item.guard(item.empty(A, B)), item.guard(item.uniform(B, A))), [KV_OK, KV_CONFLICT]);
});

test('counters add like 64-bit integers', async () => {
  const { run } = open();
  const int64 = fc.oneof(fc.bigInt(-(2n ** 63n), 2n ** 63n - 1n), fc.bigInt(-(2n ** 32n), 2n ** 32n));
  await fc.assert(
    fc.property(int64, int64, (one, other) => {
      const [, sum] = run(0, item.put(A, bytes(`${one}`)), item.add(A, bytes(`${other}`)));
      if (BigInt.asIntN(64, one + other) === one + other) assert.is(text(sum.value), `${one + other}`);
      else assert.is(sum.status, KV_OVERFLOW);
    }),
  );
});

test('changes are filtered by range and keep their position; a query cannot write', () => {
  const { calls, run } = open();
  run(0, item.put(B, B), item.put(A, A), item.put(B, A));
  const { changes, next } = readChanges(calls.query(encodeChanges(0, 0, [{ from: A, to: B }])));
  assert.equal(changes, [{ kind: 1, revision: 1, key: A, value: A, index: 1, isLast: false }]);
  assert.equal(next, { after: 1, skip: 0 });
  assert.equal(readAtomic(calls.query(encodeAtomic([], [item.get(B)]))).results[0].value, A);
  assert.is(calls.query(encodeAtomic([], [item.delete(B)]))[0], KV_MALFORMED);
});

test('an id reports another fingerprint and a reply that was too long to store', () => {
  const { calls, run } = open();
  const send = (print: number) => calls.apply(encodeIdempotent(ID, new Uint8Array(8).fill(print), 10, kv.get('a')))[0];
  run(0, item.put(A, new Uint8Array(70_000)));
  assert.equal([send(1), send(1), send(2)], [KV_OK, KV_REPLY_EVICTED, KV_ID_REUSED]);
});

test('a run is applied once, however late a copy arrives', () => {
  const { calls } = open();
  const send = (number: number, timeMs: number) =>
    readRun(calls.apply(encodeRun({ client: ID, slot: 3, number, deadlineMs: 50 }, [kv.increment('n')]), timeMs));
  assert.equal(send(1, 0).replies, send(1, 5).replies);
  assert.equal([send(2, 6).status, send(1, 7).status, send(2, 50).status], [KV_OK, KV_CONFLICT, KV_EXPIRED]);
  assert.is(kv.decodeReply(calls.apply(kv.get('n'), 50)).number, 2);
});

test('a full shard still accepts a run of deletions, and traces see through an id', () => {
  const header = { client: ID, slot: 0, number: 1, deadlineMs: 1 };
  const deletion = encodeIdempotent(ID, new Uint8Array(8), 1, kv.delete('a'));
  assert.not.ok(mayGrow(encodeRun(header, [kv.get('abc'), deletion])));
  assert.ok(mayGrow(encodeRun(header, [deletion, kv.put('a', 'b')])));
  assert.is(nameOfKvCall(deletion, false), 'delete');
});

test.run();
