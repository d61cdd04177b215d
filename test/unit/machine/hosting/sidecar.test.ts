/**
 * Tests the kv sidecar of a user's machine. Neither machine sees the other's commands, and an unused sidecar changes
 * nothing.
 */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { StateMachine } from '../../../../src/api/state-machine.ts';
import { LATEST_LEVEL } from '../../../../src/base/rules.ts';
import { ReplyRun } from '../../../../src/machine/command-batch.ts';
import { KvSidecar } from '../../../../src/machine/hosting/sidecar.ts';
import { encodeAtomic, encodeUpgrade, item } from '../../../../src/wire/kv/encode.ts';
import { sidecarPrefix } from '../../../../src/wire/kv/layout.ts';
import { kv } from '../../../../src/wire/kv/single-key.ts';
import { CounterMachine } from '../../../support/counter.ts';
import { MachineCalls } from '../../../support/machine-calls.ts';
import { runSteps } from '../../../support/run-steps.ts';
import { bytes } from '../../../support/upgraded-kv.ts';

const one = new Uint8Array(Int32Array.of(1, 0).buffer);
const marked = (payload: Uint8Array): Uint8Array => Uint8Array.of(...sidecarPrefix(), ...payload);
const imageOf = (machine: StateMachine): Uint8Array[] => Array.from(machine.snapshot(), (chunk) => chunk.slice());

const test = suite('machine/hosting/sidecar');

test("until its first command, the sidecar changes neither the replies nor the images of the user's machine", () => {
  const [machine, alone] = [new KvSidecar(new CounterMachine()), new CounterMachine()];
  const [calls, expected] = [new MachineCalls(machine), new MachineCalls(alone)];
  for (let i = 0; i < 3; i++) assert.equal(calls.apply(one), expected.apply(one));
  assert.is(kv.decodeReply(calls.query(marked(kv.get('a')))).status, 'notFound');
  assert.equal(imageOf(machine), imageOf(alone));
  const restored = new KvSidecar(new CounterMachine());
  runSteps(restored.restore(imageOf(alone)));
  assert.equal(new MachineCalls(restored).query(one), calls.query(one));
  assert.is(machine.dueMs(), Number.POSITIVE_INFINITY);
});

test('both machines are restored from one point-in-time image', () => {
  const machine = new KvSidecar(new CounterMachine());
  const calls = new MachineCalls(machine);
  calls.apply(one);
  calls.apply(marked(encodeUpgrade()));
  calls.apply(marked(encodeAtomic([], [item.put(bytes('a'), bytes('x'), 50)])));
  assert.is(machine.dueMs(), 50);
  const image = machine.snapshot()[Symbol.iterator]();
  const chunks = [(image.next().value as Uint8Array).slice()];
  calls.apply(marked(kv.put('a', 'late')));
  for (let next = image.next(); next.done !== true; next = image.next()) chunks.push(next.value.slice());
  assert.is(machine.snapshotBytesKept(), 0);
  const restored = new KvSidecar(new CounterMachine());
  runSteps(restored.restore(chunks));
  const late = new MachineCalls(restored);
  assert.equal(late.query(one), calls.query(one));
  assert.equal(kv.decodeReply(late.query(marked(kv.get('a')))).value, bytes('x'));
  restored.elapse(50);
  assert.is(kv.decodeReply(late.query(marked(kv.get('a')), 50)).status, 'notFound');
});

test("the user's machine prefetches only its own commands", () => {
  const heard: number[] = [];
  const own = new CounterMachine() as StateMachine;
  own.prefetch = (words, payloads, count) => {
    for (let i = 0; i < count; i++) heard.push(words[payloads[i] as number] as number);
  };
  const machine = new KvSidecar(own);
  const words = new Int32Array(Uint8Array.of(...one, ...marked(one), ...one).buffer);
  machine.prefetch?.(words, Int32Array.of(0, 2, 8), 3);
  machine.prefetch?.(words, Int32Array.of(2), 1);
  assert.equal(heard, [1, 1]);
});

test('restore may return any value, but must not be async', () => {
  const run = (restore: () => unknown) => () =>
    runSteps(new KvSidecar(Object.assign(new CounterMachine(), { restore })).restore([]));
  for (const value of [1000, null, { count: 1 }]) assert.not.throws(run(() => value));
  for (const restore of [async () => {}, async function* () {}]) assert.throws(run(restore), /restore is async/);
});

test('a machine with dueMs and elapse receives log time', () => {
  const times: number[] = [];
  const machine = new KvSidecar(
    Object.assign(new CounterMachine(), { dueMs: () => 7, elapse: (ms: number) => void times.push(ms) }),
  );
  assert.is(machine.dueMs(), 7);
  machine.elapse(50);
  assert.equal(times, [50]);
});

test('a machine with applyBatch still gets batches, and replies are equal if a batch contains a kv command', () => {
  const sizes: number[] = [];
  const make = (): KvSidecar => {
    const own: StateMachine = new CounterMachine();
    const applyBatch = own.applyBatch?.bind(own);
    own.applyBatch = (batch, replies) => {
      sizes.push(batch.count);
      applyBatch?.(batch, replies);
    };
    return new KvSidecar(own);
  };
  const payloads = [one, one, marked(kv.put('a', 'x')), one];
  const lengths = Int32Array.from(payloads, ({ length }) => length);
  const offsets = Int32Array.of(0, 8, 16, 48);
  const bytes = new Uint8Array(56);
  payloads.forEach((payload, i) => void bytes.set(payload, offsets[i]));
  const run = (machine: KvSidecar, count: number): number[] => {
    const replies = new ReplyRun();
    const numbers = Float64Array.of(1, 2, 3, 4);
    const common = {
      bytes,
      words: new Int32Array(bytes.buffer),
      sessions: new Int32Array(4),
      numbers,
      logTimeMs: 0,
      slot: 0,
    };
    machine.applyBatch?.({ ...common, count, offsets, lengths, rules: LATEST_LEVEL }, replies);
    return [...replies.bytes.slice(0, replies.offset)];
  };
  run(make(), 2);
  assert.equal(sizes, [2]);
  const machine = make();
  const replies = run(machine, 4);
  const calls = new MachineCalls(new KvSidecar(new CounterMachine()));
  const expected = payloads.map((payload) => [...calls.apply(payload)]);
  for (const reply of expected) assert.ok(replies.join().includes(reply.join()));
  assert.is(new KvSidecar({ apply() {}, query() {}, snapshot: () => [], restore() {} }).applyBatch, undefined);
});

test.run();
