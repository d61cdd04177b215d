/** Each call gets its own outcome, once, while the table grows and request numbers wrap. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Receiver } from '../../../../src/api/calls.ts';
import { DEFAULT_DEADLINE, PendingCalls } from '../../../../src/coordinator/calls/pending-calls.ts';

function recorder(): Receiver<number> & { seen: [context: number, value: number][] } {
  const seen: [number, number][] = [];
  return {
    seen,
    reply: (context, bytes, offset) => seen.push([context, bytes[offset]]),
    fail: (context) => seen.push([context, -1]),
  };
}

const test = suite('coordinator/calls/pending-calls');

test('every call gets its own reply while the table grows, also with numbers beyond 2^32', () => {
  const calls = new PendingCalls();
  const receiver = recorder();
  const first = 2 ** 32 - 70;
  for (let i = 0; i < 250; i++) calls.add(first + i, first, receiver, i, DEFAULT_DEADLINE);
  for (let i = 0; i < 250; i++) calls.reply(first + i, Uint8Array.of(0, i), 1, 1);
  assert.equal(
    receiver.seen,
    Array.from({ length: 250 }, (_, i) => [i, i]),
  );
});

test('the late reply of an expired call does not reach a newer call', () => {
  const calls = new PendingCalls();
  const receiver = recorder();
  calls.add(1, 1, receiver, 1, 5);
  assert.is(calls.removeExpired(1, 5).length, 1);
  for (let number = 2; number <= 200; number++) calls.add(number, 1, receiver, number, 9);
  calls.reply(1, Uint8Array.of(7), 0, 1);
  assert.equal(receiver.seen, []);
});

test('publishing sets the default deadline and keeps explicit ones', () => {
  const calls = new PendingCalls();
  const receiver = recorder();
  calls.add(1, 1, receiver, 1, DEFAULT_DEADLINE);
  calls.add(2, 1, receiver, 2, 5);
  calls.published(1, 2, 9);
  assert.is(calls.nextDeadline, 5);
  assert.equal(calls.removeExpired(1, 8), [{ receiver, context: 2, deadline: 5 }]);
  assert.is(calls.nextDeadline, 9);
});

test('a removed call is not settled under its old number', () => {
  const calls = new PendingCalls();
  const receiver = recorder();
  calls.add(1, 1, receiver, 1, 3);
  assert.equal(calls.remove(1), { receiver, context: 1, deadline: 3 });
  calls.reply(1, Uint8Array.of(7), 0, 1);
  calls.remove(1).receiver.fail(1, new Error('dropped'));
  assert.equal(receiver.seen, []);
});

test.run();
