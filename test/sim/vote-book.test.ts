/**
 * Tests the checker that derives chosen values from durable records, and that reports messages sent before their
 * records are durable.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ACCEPTED, PREPARE, PROMISE } from '../../src/paxos/message.ts';
import { KIND_LEARNED, KIND_PROMISE, KIND_VOTE, KIND_VOTE_AGAIN } from '../../src/storage/wal/format.ts';
import { emptyRecord } from '../../src/storage/wal/headers.ts';
import type { RecoveredRecord } from '../../src/storage/wal/wal.ts';
import { VoteBook } from './vote-book.ts';

const record = (kind: number, ballot: number, slot = 0, valueCrc = 1): RecoveredRecord => ({
  ...emptyRecord(),
  epoch: 1,
  kind,
  ballot,
  slot,
  valueCrc,
});

const test = suite('sim vote book');

test('a vote may be acknowledged only once it is durable, and only in its own ballot', () => {
  const book = new VoteBook(3);
  book.onRecord(1, record(KIND_VOTE, 7, 4));
  book.onFrame(1, ACCEPTED, 7, 4, 5);
  assert.is(book.violation, '');
  book.onFrame(1, ACCEPTED, 7, 4, 6);
  assert.match(book.violation, /member 1 answered for a vote in slot 5 at 7 that is not durable/);
});

test('neither a promise nor a PREPARE may be sent before the promise is durable', () => {
  for (const kind of [PROMISE, PREPARE]) {
    const book = new VoteBook(3);
    book.onRecord(2, record(KIND_PROMISE, 7));
    book.onFrame(2, kind, 7, 0, 0);
    assert.is(book.violation, '');
    book.onFrame(2, kind, 8, 0, 0);
    assert.match(book.violation, /own promise is not durable/);
  }
});

test('a restarted member is credited only with the state that it recovered', () => {
  const book = new VoteBook(3);
  book.onRecord(0, record(KIND_VOTE, 7, 4));
  book.onStart(0);
  book.onFrame(0, ACCEPTED, 7, 4, 5);
  assert.match(book.violation, /not durable/);
});

test('two values in one ballot and slot are a violation', () => {
  const book = new VoteBook(3);
  book.onRecord(0, record(KIND_VOTE, 7, 4, 11));
  book.onRecord(1, record(KIND_VOTE, 7, 4, 12));
  assert.match(book.violation, /two values were voted for in slot 4 at ballot 7/);
});

test('two values chosen in one slot are a violation, even if their votes never coexisted', () => {
  const book = new VoteBook(3);
  book.onRecord(0, record(KIND_VOTE, 7, 4, 11));
  book.onRecord(0, record(KIND_VOTE, 8, 4, 12));
  book.onRecord(1, record(KIND_VOTE_AGAIN, 7, 4, 11));
  assert.is(book.violation, '');
  book.onRecord(2, record(KIND_VOTE, 8, 4, 12));
  assert.match(book.violation, /slot 4 was chosen at ballot 7 and with another value at 8/);
});

test('a watermark past a slot without a quorum of votes in one ballot is a violation', () => {
  const book = new VoteBook(3);
  for (const member of [0, 1]) book.onRecord(member, record(KIND_VOTE, 7, 0));
  book.onCommit(0, 1);
  assert.is(book.violation, '');
  book.onRecord(0, record(KIND_VOTE, 7, 1));
  book.onRecord(1, record(KIND_VOTE, 8, 1));
  book.onRecord(2, record(KIND_LEARNED, 8, 1));
  book.onCommit(2, 2);
  assert.match(book.violation, /member 2 takes slot 1 for chosen, and no quorum voted for it/);
});

test('a quorum of five is three', () => {
  const book = new VoteBook(5);
  for (const member of [0, 1]) book.onRecord(member, record(KIND_VOTE, 7, 0));
  book.onCommit(0, 1);
  assert.match(book.violation, /no quorum/);
});

test.run();
