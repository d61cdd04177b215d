/** Tests the history of changes, which is searched by revision and bounded in bytes. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { HISTORY_PERIOD_MS, KvHistory } from '../../../../src/machine/kv/history.ts';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import { type HistoryAnswer, readHistory } from '../../../../src/wire/kv/decode.ts';
import { CHANGE_DELETE, CHANGE_PUT, HISTORY_BYTES_MAX, RANGE_BYTES_MAX } from '../../../../src/wire/kv/layout.ts';

function answer(history: KvHistory, after: number, skip: number, capacity: number): Uint8Array {
  const bytes = new Uint8Array(1 << 20);
  const reply = { bytes, words: new Int32Array(bytes.buffer), offset: 0, capacity, length: 0 };
  history.read(after, skip, reply);
  return bytes.slice(0, reply.length);
}

const read = (history: KvHistory, after: number, skip = 0): HistoryAnswer =>
  readHistory(answer(history, after, skip, 1 << 20));

/** Adds a change whose 4-byte key is its revision, with a value of `valueLength` bytes. */
function add(history: KvHistory, revision: number, valueLength: number): void {
  const words = new Int32Array(1 + ((valueLength + 3) >> 2)).fill(revision);
  history.add(CHANGE_PUT, revision, words, 0, 4, 1, valueLength);
}

const test = suite('machine/kv/history');

test('history drops its oldest changes and records the last revision dropped', () => {
  const history = new KvHistory(0);
  const size = 1000;
  const count = 3 * Math.floor(HISTORY_BYTES_MAX / (20 + size));
  for (let revision = 1; revision <= count; revision++) add(history, revision, size);
  assert.ok(history.bytes <= HISTORY_BYTES_MAX && history.bytes > HISTORY_BYTES_MAX - 2 * size);
  assert.is(history.floor, count - history.bytes / (20 + size));
  for (const after of [history.floor, history.floor + 1, count - 500, count - 1])
    assert.is(read(history, after).changes[0]?.revision, after + 1);
  assert.equal(read(history, count).changes, []);
});

test('a reply stops at its size limit, and the next one continues there', () => {
  const history = new KvHistory(0);
  for (let revision = 1; revision <= 100; revision++) add(history, revision, 10_000);
  const first = read(history, 0);
  assert.ok(first.hasMore && first.changes.length === Math.floor(RANGE_BYTES_MAX / 10_020));
  assert.is(read(history, first.changes.length).changes[0]?.revision, first.changes.length + 1);
  const tooLong = answer(history, 0, 0, 5000);
  assert.is(tooLong.length, 24 + 10_020, 'a change that does not fit is told by its length');
  assert.ok(tooLong.subarray(24).every((byte) => byte === 0));
});

test('skip passes over single changes within one revision', () => {
  const history = new KvHistory(5);
  for (let i = 0; i < 4000; i++) add(history, 6, 8);
  add(history, 7, 8);
  assert.is(read(history, 5, 3999).changes.length, 2);
  assert.is(read(history, 6).changes[0]?.revision, 7);
});

test('a copied history is restored completely', () => {
  const history = new KvHistory(0);
  for (let revision = 1; revision <= 50; revision++) add(history, revision, revision);
  const other = new KvHistory(0);
  other.load(history.copy());
  assert.equal(read(other, 0), read(history, 0));
  assert.is(KvHistory.end(history.copy(), 0), 6);
});

test('a change stays for one to two periods, also through a snapshot', () => {
  let history = new KvHistory(0);
  const start = 1.8e12;
  const revisionsAt = (periods: number, revision: number): number[] => {
    const restored = new KvHistory(history.floor);
    assert.is(history.copy().byteLength, history.bytes);
    restored.load(history.copy());
    history = restored;
    history.age(start + periods * HISTORY_PERIOD_MS, revision);
    return read(history, history.floor).changes.map((change) => change.revision);
  };
  add(history, 1, 8);
  assert.equal(revisionsAt(0, 1), [1]);
  add(history, 2, 8);
  assert.equal([revisionsAt(0.99, 2), history.dueMs], [[1, 2], start + HISTORY_PERIOD_MS]);
  assert.equal([revisionsAt(1, 2), revisionsAt(1.99, 2), revisionsAt(2, 2)], [[2], [2], []]);
  assert.equal([history.floor, history.bytes, history.dueMs], [2, 0, Number.POSITIVE_INFINITY]);
  add(history, 3, 8);
  assert.equal([revisionsAt(1000, 3), revisionsAt(3, 3), revisionsAt(4, 3)], [[3], [3], []], 'a clock was far ahead');
});

test('redacted puts become deletions in their places, also in a ring that has wrapped', () => {
  const history = new KvHistory(0);
  const count = 10_000;
  for (let revision = 1; revision <= count; revision++) add(history, revision, 1001);
  history.age(1.8e12, count);
  const { floor, dueMs } = history;
  history.redact((key) => key[0] % 2 === 0);
  add(history, count + 1, 1001);
  assert.equal([history.floor, history.dueMs], [floor, dueMs]);
  for (let revision = floor + 1; revision <= count + 1; revision += 37) {
    const [{ kind, value, ...change }] = read(history, revision - 1).changes;
    const expected = revision % 2 === 0 ? [CHANGE_DELETE, 0] : [CHANGE_PUT, 1001];
    assert.equal([change.revision, kind, value.length], [revision, ...expected]);
  }
});

test("a batch's date ages the history only until the machine has a calendar", () => {
  const [machine, startMs] = [new KvMachine(), Date.UTC(2030, 0, 1)];
  const history = machine.records.upgrade(3, 0);
  add(history, 1, 4);
  machine.ageHistory(0, startMs);
  assert.is(history.dueMs, startMs + HISTORY_PERIOD_MS);
  machine.setCalendar(startMs, 0);
  machine.ageHistory(1000, startMs + 5 * HISTORY_PERIOD_MS);
  assert.is(history.dueMs, startMs + HISTORY_PERIOD_MS);
  machine.ageHistory(HISTORY_PERIOD_MS, 0);
  assert.is.not(history.dueMs, startMs + HISTORY_PERIOD_MS);
});

test.run();
