/** The seven users of the kv cursor give the expected answers, and refuse what does not fit. */

import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { hasShortReply } from '../../src/client/batcher.ts';
import { isShort } from '../../src/coordinator/calls/local-reads.ts';
import { writesProtectedKey } from '../../src/machine/kv/protected-keys.ts';
import { WrittenKeys } from '../../src/machine/kv/written-keys.ts';
import { recipeKeys, TURN_RECIPE } from '../../src/store/keyspace.ts';
import { canReroute } from '../../src/store/rerouting.ts';
import {
  encodeAtomic,
  encodeOnce,
  encodeRange,
  encodeUpgrade,
  type Item,
  item,
  mayGrow,
} from '../../src/wire/kv/encode.ts';
import { PARKED_TAKEN } from '../../src/wire/kv/layout.ts';
import { leaseKey, parkedKey, reservedKey } from '../../src/wire/kv/reserved-keys.ts';
import { RESERVED_TIMER } from '../../src/wire/kv/reserved-kinds.ts';
import { encodeRun } from '../../src/wire/kv/run.ts';
import { kv } from '../../src/wire/kv/single-key.ts';
import { nameOfKvCall } from '../../src/wire/kv/trace-names.ts';
import { effort } from '../support/effort.ts';
import { encodeIdempotent } from '../support/encode-idempotent.ts';
import { encodePuts } from '../support/encode-puts.ts';
import { bytes } from '../support/upgraded-kv.ts';

const test = suite('property/kv-cursor');
const RUNS = { numRuns: effort(1500, 15_000) };
const ROUTING = { shards: 2, byTag: true };

const ID = new Uint8Array(16).fill(7);
const recordOf = (id: Uint8Array): Uint8Array => Uint8Array.of(...reservedKey(0, 0), ...id);
const TIMER = reservedKey(RESERVED_TIMER, 3);
const key = fc.constantFrom(
  ...['a', 'bb', '{a}c', '{a}long', '{b}de'].map(bytes),
  ...[recordOf(ID), recordOf(ID.with(0, 8)), TIMER, leaseKey(5)],
  ...[bytes('wait/1'), TIMER].map((inner) => parkedKey(PARKED_TAKEN, inner)),
  ...['lock', TURN_RECIPE].map((recipe) => recipeKeys(recipe, 'b').encode('k')),
);
const value = fc.uint8Array({ maxLength: 6 });
const withPair = <T>(...makers: ((key: Uint8Array, other: Uint8Array) => T)[]): fc.Arbitrary<T> =>
  fc.tuple(fc.constantFrom(...makers), key, fc.oneof(key, value)).map(([make, one, other]) => make(one, other));

const check = withPair<Item>(
  (k) => item.revision(k, 0),
  (k) => item.not(item.present(k)),
  item.equals,
  item.empty,
);
const operation = withPair<Item>(
  item.put,
  item.delete,
  item.get,
  item.clear,
  item.first,
  item.append,
  item.inspect,
  item.copy,
  item.move,
  (k) => item.touch(k, 120_000),
  (k) => item.increment(k, 1),
  (k) => item.claim(k, 1, 1000),
  (k, v) => item.splice(k, 0, v),
  (k) => item.guard(item.present(k)),
  () => item.clock(1),
);
const few = <T>(one: fc.Arbitrary<T>, maxLength: number) => fc.array(one, { maxLength });
const atomic = fc.tuple(few(check, 2), few(operation, 2), few(operation, 1)).map((parts) => encodeAtomic(...parts));
const plain = fc.oneof(
  { weight: 4, arbitrary: atomic },
  withPair<Uint8Array>(
    kv.put,
    kv.get,
    kv.delete,
    (k) => kv.increment(k),
    (k, v) => kv.compareAndSwap(k, 0, v),
  ),
  withPair<Uint8Array>(
    (k, v) => encodeRange(k, v, v.length),
    () => encodeUpgrade(),
  ),
  fc.array(fc.tuple(key, value), { minLength: 1, maxLength: 3 }).map((puts) => encodePuts(puts as never)),
);
const single = fc.oneof(
  plain,
  plain.map((command) => encodeOnce(ID, 1000, command)),
  plain.map((command) => encodeIdempotent(ID, new Uint8Array(8), 1000, command)),
);
const runOf = (commands: Uint8Array[]): Uint8Array =>
  encodeRun({ client: ID, slot: 0, number: 1, deadlineMs: 1e9 }, commands);
const command = fc.oneof({ weight: 3, arbitrary: single }, few(single, 3).map(runOf));
const damage = (commands: fc.Arbitrary<Uint8Array>) =>
  fc
    .tuple(commands, fc.nat(), fc.constantFrom(0, 1, 7, 10, 11, 12, 127, 255, -1))
    .map(([whole, at, byte]) =>
      byte < 0 ? whole.slice(0, 1 + (at % whole.length)) : whole.with(at % whole.length, byte),
    );

const latin1 = (key: Uint8Array): string => String.fromCharCode(...key);

/** Returns the keys that `visit` reports, or undefined if the command may write others too. */
function keysOf(
  visit: (onKey: (bytes: Uint8Array, at: number, length: number) => void) => boolean,
): string[] | undefined {
  const keys: string[] = [];
  return visit((all, at, length) => keys.push(latin1(all.subarray(at, at + length)))) ? keys : undefined;
}

/** Asks all seven, with the payload at an odd offset between other bytes. */
function answersOf(payload: Uint8Array) {
  const around = Uint8Array.of(255, ...payload, ...new Uint8Array(8).fill(255));
  const [view, end] = [around.subarray(1, 1 + payload.length), 1 + payload.length];
  return {
    keys: keysOf((onKey) => new WrittenKeys(onKey).visit(around, 1, end)),
    isProtected: writesProtectedKey(around, 1, end),
    mayGrow: mayGrow(view),
    name: nameOfKvCall(view, false),
    canReroute: canReroute(view, 'a', ROUTING),
    hasShortReply: hasShortReply(view),
    isShort: isShort(view),
  };
}

const [A, TAGGED, FAR, V] = ['a', '{a}c', '{b}de', 'v'].map(bytes);
const [LOCK, TURN] = ['lock', TURN_RECIPE].map((recipe) => recipeKeys(recipe, 'b').encode('k'));
const RECORD = recordOf(ID);
const only = (...operations: Item[]): Uint8Array => encodeAtomic([], operations, []);
const ANY = undefined;

/**
 * Each row has a command, the keys that it may write, its name in traces, and the questions whose answer is true. Calls
 * are routed by the key `a`, and FAR, LOCK and TURN belong to the other shard.
 */
// biome-ignore format: one row per command
const ANSWERS: Record<string, [Uint8Array, Uint8Array[] | undefined, string | undefined, string]> = {
  'a put': [kv.put(A, V), [A], 'put', 'mayGrow canReroute hasShortReply'],
  'a put in another shard': [kv.put(FAR, V), [FAR], 'put', 'mayGrow hasShortReply'],
  'a get': [kv.get(A), [A], 'get', 'canReroute isShort'],
  'a delete': [kv.delete(TAGGED), [TAGGED], 'delete', 'canReroute hasShortReply'],
  'an increment': [kv.increment(A), [A], 'increment', 'mayGrow canReroute hasShortReply'],
  'a swap': [kv.compareAndSwap(A, 0, V), [A], 'put', 'mayGrow canReroute hasShortReply'],
  'a short range': [encodeRange(A, V, 32), ANY, 'list', 'canReroute isShort'],
  'a long range': [encodeRange(A, V, 33), ANY, 'list', 'canReroute'],
  'an upgrade': [encodeUpgrade(), ANY, 'upgrade', 'canReroute'],
  'several puts': [encodePuts([['a', 'v'], ['{a}c', '']]), [A, TAGGED], 'put', 'mayGrow'],
  'a checked put': [encodeAtomic([item.equals(TAGGED, V)], [item.put(A, V)], []), [A], 'put', 'mayGrow canReroute hasShortReply'],
  'a checked get': [encodeAtomic([item.revision(A, 0)], [item.get(A)], []), [], 'get', 'canReroute isShort'],
  'a check in another shard': [encodeAtomic([item.revision(FAR, 0)], [item.delete(A)], []), [A], 'delete', 'hasShortReply'],
  'a check of a turn': [encodeAtomic([item.revision(TURN, 0)], [item.delete(A)], []), [A], 'delete', 'canReroute hasShortReply'],
  'both branches': [encodeAtomic([item.present(A)], [item.delete(A)], [item.put(TAGGED, V)]), [A, TAGGED], 'transaction', 'mayGrow canReroute hasShortReply'],
  'a copy': [only(item.copy(A, TAGGED)), [TAGGED, A], 'transaction', 'mayGrow canReroute'],
  'a move to a timer': [only(item.move(A, TIMER)), ANY, 'transaction', 'isProtected mayGrow canReroute'],
  'a clear': [only(item.clear(A, V)), ANY, 'clear', 'canReroute'],
  'a clear without an end': [only(item.clear(A, bytes(''))), ANY, 'clear', 'isProtected canReroute'],
  'a put of a lock': [only(item.put(LOCK, V)), [LOCK], 'put', 'hasShortReply'],
  'a put of a lease': [only(item.put(leaseKey(5), V)), ANY, 'put', 'canReroute hasShortReply'],
  'a delete of a parked record': [only(item.delete(parkedKey(PARKED_TAKEN, RECORD))), ANY, 'delete', 'isProtected canReroute hasShortReply'],
  'a touch of a record': [only(item.touch(RECORD, 120_000)), ANY, 'touch', 'isProtected canReroute hasShortReply'],
  'a delete of its own record': [encodeOnce(ID, 1000, only(item.delete(RECORD))), ANY, 'delete', 'isProtected canReroute'],
  'an idempotent put': [encodeIdempotent(ID, new Uint8Array(8), 1000, kv.put(A, V)), [A], 'put', 'mayGrow canReroute hasShortReply'],
  'a padded run': [runOf([kv.delete(A), kv.delete(FAR), kv.delete(TAGGED)]), [A, FAR, TAGGED], undefined, 'canReroute'],
  'a run that ends with a put': [runOf([kv.delete(A), kv.put(TAGGED, V)]), [A, TAGGED], undefined, 'mayGrow canReroute'],
  'a run that ends with a timer': [runOf([kv.delete(A), kv.delete(TIMER)]), ANY, undefined, 'isProtected canReroute'],
};

for (const [what, [payload, ...expected]] of Object.entries(ANSWERS))
  test(`the answers for ${what}`, () => {
    const { keys, name, ...questions } = answersOf(payload);
    const affirmed = Object.entries(questions).flatMap(([question, answer]) => (answer ? [question] : []));
    assert.equal([keys, name, affirmed.join(' ')], [expected[0]?.map(latin1), expected[1], expected[2]]);
  });

test('no whole or damaged command makes a user of the cursor throw', async () => {
  await fc.assert(
    fc.property(fc.oneof(command, damage(command)), (payload) => assert.not.throws(() => answersOf(payload))),
    RUNS,
  );
});

test('a malformed command in a run hides no protected key after it', async () => {
  await fc.assert(
    fc.property(damage(single), (first) => answersOf(runOf([first, kv.delete(TIMER)])).isProtected),
    RUNS,
  );
});

test('a truncated transaction may grow the state, may write any key, and is not read locally', async () => {
  await fc.assert(
    fc.property(atomic, fc.nat(), fc.boolean(), (whole, cut, isInRun) => {
      const part = whole.slice(0, 1 + (cut % (whole.length - 1)));
      const { keys, mayGrow, isShort } = answersOf(isInRun ? runOf([part]) : part);
      assert.equal([keys, mayGrow, isShort], [undefined, true, false]);
    }),
    RUNS,
  );
});

test.run();
