/** Which gets a holder of a read grant may answer while received slots are not applied (W7). */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import {
  calendar,
  encodeAtomic,
  encodeOnce,
  encodeRange,
  type Item,
  item,
  leased,
} from '../../../../src/wire/kv/encode.ts';
import { EXPIRIES_MAX, PARKED_DELAYED } from '../../../../src/wire/kv/layout.ts';
import { leaseKey, parkedKey } from '../../../../src/wire/kv/reserved-keys.ts';
import { encodeRun } from '../../../../src/wire/kv/run.ts';
import { KV_PUT } from '../../../../src/wire/kv/single-key.ts';
import { encodeIdempotent } from '../../../support/encode-idempotent.ts';
import { encodePuts } from '../../../support/encode-puts.ts';
import { bytes } from '../../../support/kv-steps.ts';
import { MarkedFollower, singleKey, UNIX_MS } from '../../../support/marked-follower.ts';

const [A, B, ABSENT, VALUE] = ['a', 'b', 'absent', '1'].map(bytes);
const ID = new Uint8Array(16);
const write = (...items: Item[]): Uint8Array => encodeAtomic([], items);
const readable = (follower: MarkedFollower): boolean[] => [A, B, ABSENT].map((key) => follower.mayGet(key));

const test = suite('machine/kv/unapplied-slots');

test('W7: a write with a TTL, with an id or from a remote client holds back only its own key, until it is applied', () => {
  const put = write(item.put(A, VALUE, 500));
  const named = encodeIdempotent(ID, new Uint8Array(8), 1000, put);
  const run = encodeRun({ client: ID, slot: 0, number: 1, deadlineMs: 1000 }, [write(item.get(B)), named]);
  for (const command of [
    singleKey(KV_PUT, A, 500),
    encodePuts([['a', '1']]),
    put,
    encodeOnce(ID, 1000, put),
    named,
    run,
  ]) {
    const follower = new MarkedFollower(write(item.put(B, VALUE, 500))).receive(command);
    assert.not.ok(follower.isCurrent(A));
    assert.equal(readable(follower), [false, true, true]);
    assert.equal(readable(follower.apply()), [true, true, true]);
  }
});

test('a range, a lease, the clock and an unknown command hold back every key', () => {
  const items = [item.clear(A, B), item.delete(leaseKey(2)), item.append(A, VALUE), item.clock(1)];
  for (const command of [...items.map((one) => write(one)), singleKey(31, A), write(item.put(A, VALUE)).slice(0, -4)])
    assert.equal(readable(new MarkedFollower().receive(command)), [false, false, false]);
});

test('a listing and a reserved key need every received slot, and every read needs the floor', () => {
  const follower = new MarkedFollower();
  assert.not.ok(follower.mayGet(A, follower.applied + 1));
  assert.ok(follower.mayAnswer(encodeRange(A, B)));
  follower.receiveTime(1);
  assert.equal([follower.mayAnswer(encodeRange(A, B)), follower.mayGet(leaseKey(2))], [false, false]);
});

/** A follower at log time 1, whose key A expires after 100 ms in the named way, and B after 900 ms. */
function expiring(way: string): MarkedFollower {
  const items = (key: Uint8Array, ms: number): Item[] => {
    const ttl = way.includes('date') ? calendar(UNIX_MS + 1 + ms) : ms;
    if (!way.includes('lease')) return [item.put(key, VALUE, ttl)];
    return [item.put(leaseKey(ms), VALUE, ttl), item.put(key, VALUE, leased(ms))];
  };
  return new MarkedFollower(write(...items(A, 100), ...items(B, 900)));
}

test('W7: time holds back only the keys that it expires', () => {
  for (const way of ['ttl', 'date', 'lease', 'lease with a date']) {
    const follower = expiring(way);
    assert.equal(readable(follower.receiveTime(40)), [true, true, true], way);
    assert.equal(readable(follower.receiveTime(60)), [false, true, true], way);
    assert.not.ok(follower.isCurrent(A), way);
    assert.equal(readable(expiring(way).receiveTime(0, 100)), [!way.includes('date'), true, true], way);
  }
});

test('W7: an absent key is held back while it is parked, but not by a parked job', () => {
  const parking = (key: Uint8Array) => new MarkedFollower(write(item.put(parkedKey(PARKED_DELAYED, key), VALUE, 5)));
  const follower = parking(ABSENT).receiveTime(5);
  assert.equal([follower.isCurrent(ABSENT), follower.mayGet(ABSENT)], [false, false]);
  assert.ok(parking(bytes('\xffsynod\0queue')).receiveTime(5).mayGet(ABSENT));
});

test('W7: an expired key that is not removed yet is held back, since the calendar may go back', () => {
  const keys = [...Array.from({ length: 2 * EXPIRIES_MAX }, (_, n) => bytes(`${n}`)), A];
  for (const describes of [true, false]) {
    const follower = new MarkedFollower(write(...keys.map((key) => item.put(key, VALUE, calendar(UNIX_MS + 50)))));
    follower.receiveTime(0, 100).apply(1, describes).receiveTime(0);
    assert.equal([follower.isCurrent(A), follower.mayGet(A)], [false, false]);
  }
});

test.run();
