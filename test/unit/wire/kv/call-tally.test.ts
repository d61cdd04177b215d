/** Calls are counted under the names that a program uses. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Prng } from '../../../../src/base/prng.ts';
import { joinEntries } from '../../../../src/wire/atomic-protocol.ts';
import { CallTally } from '../../../../src/wire/kv/call-tally.ts';
import { encodeAtomic, item } from '../../../../src/wire/kv/encode.ts';
import { nameOfOwner } from '../../../../src/wire/kv/key-owners.ts';
import { sidecarPrefix } from '../../../../src/wire/kv/layout.ts';
import { encodeRequest } from '../../../../src/wire/kv/request.ts';
import type { KeyForm } from '../../../../src/wire/kv/usage-protocol.ts';
import { toFollowQuery } from '../../../../src/wire/subscription-protocol.ts';
import { typedProtocol } from '../../../../src/wire/typed-protocol.ts';
import { encodePuts } from '../../../support/encode-puts.ts';
import { bytes } from '../../../support/upgraded-kv.ts';

const test = suite('wire/kv/call-tally');

const STORE_BACKED = { isKvBeside: true, isStoreBacked: true } as const;
const marked = (command: Uint8Array): Uint8Array => Buffer.concat([sidecarPrefix(), command]);

function tallyOf(form: KeyForm, payloads: Iterable<Uint8Array>): Record<string, number> {
  const tally = new CallTally(form);
  for (const payload of payloads)
    tally.note(Buffer.concat([bytes('pad'), payload, bytes('pad')]), 3, 3 + payload.length);
  const named = [...tally.counts].map(([owner, calls]) => [Object.values(nameOfOwner(owner)).join(' '), calls]);
  return Object.fromEntries(named);
}

test('each put of a pack counts, and a transaction counts once for each of its keys', () => {
  const puts = encodePuts([
    ['ä', '1'],
    ['b', '1'],
    ['ä', '2'],
  ]);
  const transaction = encodeAtomic([], [item.get(bytes('b')), item.delete(bytes('b')), item.get(bytes('{c}d'))]);
  assert.equal(tallyOf({}, [puts, transaction]), { 'store ä': 2, 'store b': 2, 'store {c}d': 1 });
});

test("a machine's calls count under their routing keys, with an id, in a transaction and in a subscription", () => {
  const encode = (key: string) => typedProtocol({ state: 'store' }).encodeCommand(key, {});
  const payloads = [
    encode('ann'),
    encodeRequest(new Uint8Array(16), new Uint8Array(8), 1, encode('ann')).slice(),
    joinEntries(['ann', 'bob'], encode).slice(),
    toFollowQuery(encode('bob')),
    marked(encodePuts([['ann', '1']])),
  ];
  assert.equal(tallyOf(STORE_BACKED, payloads), { 'machine ann': 3, 'machine bob': 2, 'store ann': 1 });
});

test('with partitions, calls count under the partition', () => {
  const { encodeCommand } = typedProtocol({ state: 'store', transactions: 'partitioned' });
  const payloads = ['{acme}a', '{acme}b', '{zeta}a'].map((key) => encodeCommand(key, {}));
  assert.equal(tallyOf({ ...STORE_BACKED, isPartitioned: true }, payloads), {
    'partition acme': 2,
    'partition zeta': 1,
  });
});

test('under heavy load the sample stays small, and finds the share of a key that comes at a fixed interval', () => {
  const pack = (at: number) =>
    encodePuts(Array.from({ length: 256 }, (_, i) => [i % 4 === 1 ? 'hot' : `${at}-${i}`, '']));
  const counts = tallyOf(
    {},
    Array.from({ length: 1000 }, (_, at) => pack(at)),
  );
  assert.ok(Math.abs(counts['store hot'] / 64_000 - 1) < 0.15, `${counts['store hot']}`);
  assert.ok(Object.keys(counts).length < 5000);
});

test('damaged payloads are counted or skipped, without an exception', () => {
  const prng = new Prng(148);
  const encode = (key: string) => typedProtocol({ state: 'store' }).encodeCommand(key, {});
  const whole = [
    joinEntries(['a', 'b'], encode).slice(),
    encode('a'),
    marked(encodeAtomic([], [item.get(bytes('b'))])),
  ];
  for (let round = 0; round < 3000; round++) {
    const payload = Uint8Array.from(whole[round % 3]);
    payload[prng.next32() % payload.length] = prng.next32();
    const counts = tallyOf(STORE_BACKED, [payload.subarray(0, 1 + (prng.next32() % payload.length))]);
    assert.ok(Object.values(counts).every((calls) => calls === 1));
  }
});

test.run();
