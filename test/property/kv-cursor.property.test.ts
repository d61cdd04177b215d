/** The seven users of the kv cursor agree with their own parsers of release 0.7, and refuse what does not fit. */

import fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { align, wordAt } from '../../src/base/bits.ts';
import { hasShortReply } from '../../src/client/remote/batcher.ts';
import { recipeKeys, TURN_RECIPE } from '../../src/client/store/keyspace.ts';
import { canReroute } from '../../src/client/store/rerouting.ts';
import { isShort } from '../../src/coordinator/calls/local-reads.ts';
import { KvMachine } from '../../src/machine/kv/machine.ts';
import {
  encodeAtomic,
  encodeOnce,
  encodeRange,
  encodeUpgrade,
  type Item,
  item,
  mayGrow,
} from '../../src/machine/kv/protocol/encode.ts';
import {
  KV_RUN,
  KV_VERSION_LATEST,
  ONCE_KEPT_MS_MIN,
  PARKED_TAKEN,
  RESERVED_TIMER,
  RUN_HEADER_BYTES,
} from '../../src/machine/kv/protocol/layout.ts';
import { writesProtectedKey } from '../../src/machine/kv/protocol/protected-keys.ts';
import { leaseKey, parkedKey, reservedKey } from '../../src/machine/kv/protocol/reserved-keys.ts';
import { encodeRun } from '../../src/machine/kv/protocol/run.ts';
import { KV_MALFORMED, kv } from '../../src/machine/kv/protocol/single-key.ts';
import { nameOfKvCall } from '../../src/machine/kv/protocol/trace-names.ts';
import { WrittenKeys } from '../../src/machine/kv/written-keys.ts';
import * as earlier from '../support/earlier-walkers.ts';
import { effort } from '../support/effort.ts';
import { encodeIdempotent } from '../support/encode-idempotent.ts';
import { encodePuts } from '../support/encode-puts.ts';
import { MachineCalls } from '../support/machine-calls.ts';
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
  (k) => item.touch(k, ONCE_KEPT_MS_MIN),
  (k) => item.touch(k, ONCE_KEPT_MS_MIN - 1),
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

/** True if the kv machine takes the command, and every command within it. */
function isAccepted(payload: Uint8Array): boolean {
  const calls = new MachineCalls(new KvMachine());
  calls.apply(encodeUpgrade(KV_VERSION_LATEST));
  if (calls.apply(payload)[0] === KV_MALFORMED) return false;
  // Each command of a run is judged alone, because a repeated id would hide that it is malformed.
  for (let at = RUN_HEADER_BYTES + 4; payload[0] === KV_RUN && at < payload.length; ) {
    const inner = payload.slice(at, at + wordAt(payload, at - 4));
    if (inner[0] === KV_RUN || !isAccepted(inner)) return false;
    at += align(inner.length, 4) + 4;
  }
  return true;
}

/** Returns the keys that `visit` reports, or undefined if the command may write others too. */
function keysOf(
  visit: (onKey: (bytes: Uint8Array, at: number, length: number) => void) => boolean,
): string[] | undefined {
  const keys: string[] = [];
  return visit((all, at, length) => keys.push(all.subarray(at, at + length).join())) ? keys : undefined;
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

function earlierAnswersOf(payload: Uint8Array): ReturnType<typeof answersOf> {
  const words = new Int32Array(payload.length + 4).fill(-1);
  const aligned = new Uint8Array(words.buffer);
  aligned.set(payload);
  return {
    keys: keysOf((onKey) => new earlier.WrittenKeys(onKey).visit(aligned, words, 0, payload.length)),
    isProtected: earlier.writesProtectedKey(payload, 0, payload.length),
    mayGrow: earlier.mayGrow(payload),
    name: earlier.nameOf(payload),
    canReroute: earlier.canReroute(payload, 'a', ROUTING),
    hasShortReply: earlier.hasShortReply(payload),
    isShort: earlier.isShort(payload),
  };
}

test('old and new walkers agree on every command that the kv machine takes, and the new ones survive all others', () => {
  const seen = new Set<string>();
  fc.assert(
    fc.property(fc.oneof(command, damage(command)), (payload) => {
      const answers = answersOf(payload);
      if (!isAccepted(payload)) return;
      assert.equal(answers, earlierAnswersOf(payload));
      for (const [name, answer] of Object.entries(answers)) seen.add(`${name} ${Boolean(answer)}`);
    }),
    RUNS,
  );
  assert.is(seen.size, 14, 'each walker has given both kinds of answer');
});

test('a malformed command in a run hides no protected key after it', () => {
  fc.assert(
    fc.property(damage(single), (first) => answersOf(runOf([first, kv.delete(TIMER)])).isProtected),
    RUNS,
  );
});

test('a truncated transaction may grow the state, may write any key, and is not read locally', () => {
  fc.assert(
    fc.property(atomic, fc.nat(), fc.boolean(), (whole, cut, isInRun) => {
      const part = whole.slice(0, 1 + (cut % (whole.length - 1)));
      const { keys, mayGrow, isShort } = answersOf(isInRun ? runOf([part]) : part);
      assert.equal([keys, mayGrow, isShort], [undefined, true, false]);
    }),
    RUNS,
  );
});

test.run();
