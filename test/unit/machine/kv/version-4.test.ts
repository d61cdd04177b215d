/** What version 4 of the kv machine answers. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { wordAt } from '../../../../src/base/bits.ts';
import { PACKED_TTLS_FROM, RULES_13 } from '../../../../src/base/rules.ts';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import { readInfo } from '../../../../src/wire/kv/decode.ts';
import {
  encodeAtomic,
  encodeInfo,
  encodeOnce,
  encodeUpgrade,
  type Item,
  item,
} from '../../../../src/wire/kv/encode.ts';
import { IDEMPOTENT_GUARDED, KV_SKIPPED } from '../../../../src/wire/kv/layout.ts';
import { DUE_RANGE, dueKey, leaseKey, readRoutedKey, timerKey } from '../../../../src/wire/kv/reserved-keys.ts';
import { encodeRun } from '../../../../src/wire/kv/run.ts';
import { KV_CONFLICT, KV_MALFORMED, KV_NOT_A_NUMBER, KV_OK, kv } from '../../../../src/wire/kv/single-key.ts';
import { encodeIdempotent } from '../../../support/encode-idempotent.ts';
import { encodePuts } from '../../../support/encode-puts.ts';
import { MachineCalls } from '../../../support/machine-calls.ts';
import { runSteps } from '../../../support/run-steps.ts';

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const [A, LOCK, ID] = [bytes('a'), bytes('lock'), new Uint8Array(16)];

function open(version = 4) {
  const machine = new KvMachine();
  const calls = new MachineCalls(machine);
  calls.apply(encodeUpgrade(version));
  return { calls, image: () => Array.from(machine.snapshot(), (chunk) => chunk.slice()) };
}

const test = suite('kv version 4');

test('PUTS is malformed before the upgrade, which cannot be nested or undone and survives a restore', () => {
  const { calls, image } = open(3);
  calls.apply(encodeOnce(ID, 10, encodeUpgrade(4)));
  assert.is(calls.apply(encodePuts([['a', 'b']]))[0], KV_MALFORMED);
  const replies = [3, 4, 3, 2].map((version) => wordAt(calls.apply(encodeUpgrade(version)), 4));
  assert.equal(replies, [0, 4, 4, 4]);
  const restored = new KvMachine();
  runSteps(restored.restore(image()));
  assert.is(readInfo(new MachineCalls(restored).query(encodeInfo())).version, 4);
});

test('PUTS gives the revisions, keys and history of its single puts', async () => {
  const put = fc.tuple(fc.constantFrom('a', 'bc', 'déf', 'k'.repeat(1024)), fc.uint8Array({ maxLength: 90 }));
  await fc.assert(
    fc.property(fc.array(put, { minLength: 1, maxLength: 256 }), fc.constantFrom(0, 7), (puts, timeMs) => {
      const [packed, single] = [open(), open()];
      for (const { calls } of [packed, single]) calls.apply(kv.put('a', 'expires', 5), 0);
      const reply = packed.calls.apply(encodePuts(puts), timeMs);
      assert.equal(
        puts.map((_, i) => wordAt(reply, 8) + wordAt(reply, 16 + 4 * i)),
        puts.map(([key, value]) => kv.decodeReply(single.calls.apply(kv.put(key, value), timeMs)).revision),
      );
      assert.is(Buffer.compare(Buffer.concat(packed.image()), Buffer.concat(single.image())), 0);
    }),
    { numRuns: 40 },
  );
});

test('PUTS with TTLs gives the revisions, keys, expiries and history of its single puts', async () => {
  const ttl = fc.constantFrom(0, 1, 5, 2 ** 31, 2 ** 32 + 3, 2 ** 52);
  const put = fc.tuple(fc.constantFrom('a', 'bc', 'déf', 'k'.repeat(1024)), fc.uint8Array({ maxLength: 90 }), ttl);
  const packs = fc.array(fc.array(put, { minLength: 1, maxLength: 256, size: 'max' }), { minLength: 3, maxLength: 3 });
  await fc.assert(
    fc.property(packs, (list) => {
      const [packed, single] = [open(), open()];
      packed.calls.rules = PACKED_TTLS_FROM;
      for (const [n, puts] of list.entries()) {
        const reply = packed.calls.apply(encodePuts(puts), 3 * n);
        const alone = puts.map(([key, value, ttlMs]) => encodeAtomic([], [item.put(bytes(key), value, ttlMs)]));
        assert.equal(
          puts.map((_, i) => wordAt(reply, 8) + wordAt(reply, 16 + 4 * i)),
          alone.map((command) => wordAt(single.calls.apply(command, 3 * n), 8)),
        );
        assert.is(Buffer.compare(Buffer.concat(packed.image()), Buffer.concat(single.image())), 0);
      }
    }),
    { numRuns: 15 },
  );
});

test('PUTS with TTLs is malformed under earlier rules, and if a TTL is out of range or cut short', () => {
  const { calls } = open();
  const withTtl = (ttlMs: number): Uint8Array =>
    encodePuts([
      ['a', 'b', 9],
      ['c', 'd', ttlMs],
    ]);
  calls.rules = RULES_13 + 1;
  assert.is(calls.apply(withTtl(9))[0], KV_MALFORMED);
  calls.rules = PACKED_TTLS_FROM;
  for (const command of [withTtl(-1), withTtl(2 ** 52 + 1), withTtl(9).slice(0, -8), withTtl(9).slice(0, -17)])
    assert.is(calls.apply(command)[0], KV_MALFORMED);
  assert.is(kv.decodeReply(calls.query(kv.get('a'))).revision, 0);
  assert.is(calls.apply(withTtl(9))[0], KV_OK);
});

test('a malformed PUTS applies none of its puts', () => {
  const { calls } = open();
  const valid = encodePuts([['a', 'b']]);
  const bad = [
    [],
    [
      ['a', 'b'],
      ['', 'c'],
    ],
    [
      ['a', 'b'],
      ['k'.repeat(1025), 'c'],
    ],
    Array(257).fill(['a', 'b']),
  ];
  for (const command of [...bad.map(encodePuts), valid.slice(0, -1), Uint8Array.of(...valid, 0), valid.with(8, 2)])
    assert.is(calls.apply(command)[0], KV_MALFORMED);
  assert.is(kv.decodeReply(calls.query(kv.get('a'))).revision, 0);
});

test('an id is not spent by a failed guard or a value that is no number, but by any other failed check', () => {
  const retried = (version: number, flags: number, checks: Item[], operation = item.put(A, A)) => {
    const { calls } = open(version);
    const send = (command: Uint8Array) => calls.apply(encodeIdempotent(ID, new Uint8Array(8), 99, command, flags))[0];
    calls.apply(kv.put('a', 'text'));
    return [send(encodeAtomic(checks, [operation])), send(encodeAtomic([], [item.delete(A)]))];
  };
  const [holds, fails] = [item.present(A), item.present(LOCK)];
  assert.equal(retried(4, IDEMPOTENT_GUARDED, [holds, fails]), [KV_CONFLICT, KV_OK]);
  assert.equal(retried(4, 0, [], item.increment(A, 1)), [KV_NOT_A_NUMBER, KV_OK]);
  assert.equal(retried(4, IDEMPOTENT_GUARDED, [fails, holds]), [KV_CONFLICT, KV_CONFLICT]);
  assert.equal(retried(4, 0, [fails]), [KV_CONFLICT, KV_CONFLICT]);
  assert.equal(retried(3, IDEMPOTENT_GUARDED, [fails]), [KV_CONFLICT, KV_CONFLICT]);
  assert.equal(retried(3, 0, [], item.increment(A, 1)), [KV_NOT_A_NUMBER, KV_NOT_A_NUMBER]);
});

test('a chained run waits for the run before it, and is applied once', () => {
  const run = (slot: number, number: number, after?: number) =>
    encodeRun({ client: ID, slot, number, deadlineMs: 99, after }, [kv.put('a', `${number}`)]);
  const { calls } = open();
  const runs = [run(1, 2, 0), run(0, 1), run(2, 3, 1), run(1, 2, 0), run(0, 3, 1), run(1, 2, 0)];
  assert.equal(
    runs.map((one) => calls.apply(one)[0]),
    [KV_SKIPPED, KV_OK, KV_SKIPPED, KV_OK, KV_OK, KV_OK],
  );
  assert.equal(kv.decodeReply(calls.query(kv.get('a'))).value, bytes('3'));
  assert.is(open(3).calls.apply(run(1, 2, 0))[0], KV_OK, 'version 3 ignores the chain');
});

test("a timer's keys hold its routing key and name, and due keys sort by time", () => {
  const route = bytes('r'.repeat(300));
  for (const key of [timerKey(route, A), dueKey(2 ** 45, route, A)])
    assert.equal(readRoutedKey(key), { route, name: A });
  for (const key of [A, leaseKey(2), DUE_RANGE.from]) assert.is(readRoutedKey(key), undefined);
  const keys = [DUE_RANGE.from, ...[0, 255, 256, 2 ** 33].map((ms) => dueKey(ms, LOCK, A)), DUE_RANGE.to];
  assert.equal(keys.toReversed().sort(Buffer.compare), keys);
});

test.run();
