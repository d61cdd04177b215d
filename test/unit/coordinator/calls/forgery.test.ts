import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { forgeryTest } from '../../../../src/coordinator/calls/forgery.ts';
import { encodeAtomic, encodeOnce, item } from '../../../../src/wire/kv/encode.ts';
import { KV_PUTS, KV_RUN, sidecarPrefix } from '../../../../src/wire/kv/layout.ts';
import { encodeTrim } from '../../../../src/wire/kv/message-commands.ts';
import { encodeRequest } from '../../../../src/wire/kv/request.ts';
import { leaseKey, parkedKey, reservedKey } from '../../../../src/wire/kv/reserved-keys.ts';
import { kv } from '../../../../src/wire/kv/single-key.ts';
import { encodeIdempotent } from '../../../support/encode-idempotent.ts';

const test = suite('coordinator/calls/forgery');

const [ID, PLAIN, NONE, MARK] = [new Uint8Array(16), Uint8Array.of(97), new Uint8Array(0), sidecarPrefix()];
const inStore = forgeryTest('./machine.js', { kind: 'store', codec: 'json' });
const isForged = (command: Uint8Array, check = inStore): boolean =>
  check(Buffer.concat([PLAIN, command, PLAIN]), 1, 1 + command.length);
const join = (words: number[], ...parts: Uint8Array[]): Uint8Array =>
  Buffer.concat([new Uint8Array(Int32Array.from(words).buffer), ...parts]);

/** Every kind of write to `key`, in every wrapper. */
function writesTo(key: Uint8Array): Uint8Array[] {
  const items = [
    ...[item.put, item.append, item.add, item.move].map((make) => make(key, PLAIN)),
    ...[item.copy(PLAIN, key), item.move(PLAIN, key), item.delete(key), item.increment(key, 1), item.touch(key, 1)],
    ...[item.take(key, 1, 1), item.stamp(key, ID, 0), item.claim(key, 1, 1), item.splice(key, 0, PLAIN)],
  ];
  const bare = [
    ...[kv.put(key, PLAIN), kv.delete(key), kv.increment(key, 1)],
    join([KV_PUTS, 2, 1 + key.length, 1, key.length], PLAIN, key),
    ...items.flatMap((write) => [encodeAtomic([], [write]), encodeAtomic([item.present(PLAIN)], [], [write])]),
  ];
  const withIds = bare.flatMap((one) => [one, encodeOnce(ID, 1, one), encodeIdempotent(ID, ID.subarray(8), 1, one)]);
  const inRuns = withIds.map((one) => join([KV_RUN, 1, 0, 0, 0, 0, 1, 0, 0, 0, one.length], one));
  return [...withIds, ...inRuns].flatMap((one) => [one, join([], MARK, one), join([], MARK, MARK, one)]);
}

test('every write to the records of ids, runs, timers and messages is forged, also through a parked key', () => {
  for (const kind of [0, 3, 4, 5, 6, 9, 12]) {
    const key = reservedKey(kind, 4);
    for (const name of [key, parkedKey(1, key), parkedKey(2, parkedKey(1, key))])
      assert.ok(
        writesTo(name).every((command) => isForged(command)),
        `kind ${kind}`,
      );
  }
});

test('leases, jobs, recipes and binary keys can be written, and every key can be read', () => {
  const recipe = reservedKey(0x71, 4);
  for (const key of [PLAIN, leaseKey(5), recipe, parkedKey(1, recipe), new Uint8Array(9).fill(255)])
    assert.not(writesTo(key).some((command) => isForged(command)));
  const key = reservedKey(9, 24);
  assert.not(isForged(kv.get(key)));
  assert.not(
    isForged(encodeAtomic([item.not(item.present(key))], [item.guard(item.present(key)), item.put(PLAIN, key)])),
  );
});

test('a command can neither write the record of its own id nor shorten its life', () => {
  const own = reservedKey(0, ID.length);
  for (const write of [item.put(own, PLAIN), item.delete(own), item.touch(own, 120_000)])
    assert.ok(isForged(encodeOnce(ID, 1, encodeAtomic([], [write]))));
});

test('a range cannot be cleared if it covers such records', () => {
  const clears = (from: Uint8Array, to: Uint8Array): boolean => isForged(encodeAtomic([], [item.clear(from, to)]));
  assert.ok(
    clears(NONE, NONE) && clears(PLAIN, Uint8Array.of(255, 255)) && clears(reservedKey(6, 0), reservedKey(7, 0)),
  );
  assert.not(clears(NONE, reservedKey(0, 0)) || clears(reservedKey(0x71, 0), NONE));
});

test("the relay's commands are forged also in a request that lacks its mark", () => {
  const trim = encodeTrim(0, { number: 1, atMs: 1 });
  const request = encodeRequest(ID, ID.subarray(8), 1, trim);
  assert.ok(isForged(trim) && isForged(request) && isForged(request.subarray(MARK.length)));
});

test("a raw machine's own commands are never taken for kv commands", () => {
  const put = kv.put(reservedKey(0, 16), PLAIN);
  const raw = forgeryTest('./raw.js', undefined);
  assert.equal(
    [isForged(put, raw), isForged(join([], MARK, put), raw), isForged(put, forgeryTest('kv', undefined))],
    [false, true, true],
  );
});

test.run();
