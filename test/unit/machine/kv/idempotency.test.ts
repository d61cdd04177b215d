/** Tests that a command with an id is applied once, even if it arrives twice. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import { encodeAtomic, encodeOnce, item } from '../../../../src/wire/kv/encode.ts';
import { ONCE_KEY, ONCE_REPLY_BYTES_MAX } from '../../../../src/wire/kv/layout.ts';
import { kv } from '../../../../src/wire/kv/single-key.ts';
import { MachineCalls } from '../../../support/machine-calls.ts';
import { runSteps } from '../../../support/run-steps.ts';
import { bytes, UpgradedKv } from '../../../support/upgraded-kv.ts';

const id = (n: number): Uint8Array => new Uint8Array(16).fill(n);
const increment = encodeAtomic([], [item.increment(bytes('n'), 1)]);

const test = suite('machine/kv/idempotency');

test('a repeated command gets its first reply, also after a snapshot, until its id expires', () => {
  const { calls, machine } = new UpgradedKv();
  const first = calls.apply(encodeOnce(id(1), 100, increment), 0);
  assert.equal(calls.apply(encodeOnce(id(1), 100, increment), 50), first);
  assert.not.equal(calls.apply(encodeOnce(id(2), 100, increment), 50), first);
  const restored = new KvMachine();
  runSteps(restored.restore(Array.from(machine.snapshot(), (chunk) => chunk.slice())));
  const late = new MachineCalls(restored);
  assert.equal(late.apply(encodeOnce(id(1), 100, increment), 99), first);
  assert.not.equal(late.apply(encodeOnce(id(1), 100, increment), 100), first);
});

test('only the status and revision of a long reply are kept', () => {
  const { calls } = new UpgradedKv();
  calls.apply(kv.put('large', new Uint8Array(ONCE_REPLY_BYTES_MAX)));
  const get = encodeOnce(id(1), 100, kv.get('large'));
  assert.is(calls.apply(get).length, 16 + ONCE_REPLY_BYTES_MAX);
  assert.equal(kv.decodeReply(calls.apply(get)), { status: 'ok', revision: 1, value: undefined, number: undefined });
});

test('an idempotent command that is empty or nested in another is malformed', () => {
  const { calls } = new UpgradedKv();
  for (const inner of [new Uint8Array(), encodeOnce(id(2), 100, increment)])
    assert.is(kv.decodeReply(calls.apply(encodeOnce(id(1), 100, inner))).status, 'malformed');
});

test('a command may write to the key of its own idempotency record', () => {
  const { calls } = new UpgradedKv();
  const key = Uint8Array.of(...ONCE_KEY, ...id(1));
  const put = encodeOnce(id(1), 100, encodeAtomic([], [item.put(key, new Uint8Array(900))]));
  assert.equal(calls.apply(put), calls.apply(put));
  assert.is(kv.decodeReply(calls.apply(kv.delete(key))).status, 'ok');
  assert.is(kv.decodeReply(calls.apply(kv.delete(key))).status, 'notFound');
});

test.run();
