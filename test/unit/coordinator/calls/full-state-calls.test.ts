/** What a node does with the commands for a full state. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Receiver } from '../../../../src/api/calls.ts';
import { SynodError } from '../../../../src/base/errors.ts';
import { GROWTH_BY_EFFECT_FROM, RULES_14 } from '../../../../src/base/rules.ts';
import { forgeryTest } from '../../../../src/coordinator/calls/forgery.ts';
import { FullStateCalls } from '../../../../src/coordinator/calls/full-state-calls.ts';
import type { Proposals } from '../../../../src/coordinator/calls/proposals.ts';
import { growthTest } from '../../../../src/coordinator/calls/state-full.ts';
import { atomicProtocol } from '../../../../src/machine-calls/atomic-calls.ts';
import { LANE_WRITES } from '../../../../src/rings/layout.ts';
import { encodeRequest } from '../../../../src/wire/kv/request.ts';
import { KV_MALFORMED, KV_OK } from '../../../../src/wire/kv/single-key.ts';
import { encodeTrial, FULL, isTrial } from '../../../../src/wire/kv/trial.ts';
import { CallTracer } from '../../../../src/wire/tracing.ts';
import { typedProtocol } from '../../../../src/wire/typed-protocol.ts';
import { BIG, FITTING, open as openLane, SMALL_LANE, settle, watch } from './proposals-fixture.ts';

const REFUSAL = new SynodError('ERR_SYNOD_STATE_FULL', 'Full.');
const DECLARED: Record<string, boolean> = { never: false, always: true };
const definition = {
  state: 'store' as const,
  apply: { book() {}, archived() {}, never() {}, always() {} },
  mayGrow: ({ type }: { type: string }) => DECLARED[type],
};
const protocol = typedProtocol(definition);
const command = (type: string, text = '') => protocol.encodeCommand('a', { type, text });
const withId = (bytes: Uint8Array) => encodeRequest(new Uint8Array(16), new Uint8Array(8), 1000, bytes).slice();
const mayGrow = growthTest(true, definition);

interface Sent {
  bytes: Uint8Array;
  receiver: Receiver<unknown>;
}

function open(rules = GROWTH_BY_EFFECT_FROM, growth = mayGrow) {
  const [logged, read, outcomes]: [Sent[], Sent[], unknown[]] = [[], [], []];
  const laneTo = (sent: Sent[]) => {
    const send = (bytes: Uint8Array, receiver: Receiver<unknown>) => sent.push({ bytes, receiver });
    return { shard: 0, lane: { payloadBytesMax: 1 << 20 }, send } as unknown as Proposals;
  };
  const calls = new FullStateCalls({
    router: { mayGrow: growth, isOverdrawn: () => false },
    tracer: new CallTracer(true),
    isKvBeside: true,
    takesTrials: () => rules >= GROWTH_BY_EFFECT_FROM,
    laneOf: (kind) => laneTo(kind === LANE_WRITES ? logged : read),
  });
  const receiver: Receiver<unknown> = {
    reply: () => outcomes.push('reply'),
    fail: (_, error) => outcomes.push(error),
  };
  const send = (bytes: Uint8Array) => calls.send(0, { bytes, receiver, context: undefined }, REFUSAL);
  return { calls, logged, read, outcomes, send };
}

const test = suite('coordinator/calls/full-state-calls');

test('mayGrow keeps its meaning, and only a store-backed machine is judged where it is silent', () => {
  const of = (...types: string[]) =>
    mayGrow(
      atomicProtocol(protocol).encodeCommand(
        '',
        types.map((type) => ['a', { type }]),
      ),
    );
  const book = { handler: definition.apply.book };
  assert.equal(
    ['never', 'always', 'book'].map((type) => mayGrow(withId(command(type)))),
    [false, true, book],
  );
  assert.equal([of('never', 'never'), of('book', 'always'), of('never', 'book')], [false, true, book]);
  const plain = { apply: definition.apply, mayGrow: definition.mayGrow };
  assert.equal(
    ['never', 'book'].map((type) => growthTest(true, plain)(command(type))),
    [false, true],
  );
  assert.is(growthTest(true)(command('book')), false, 'the state of a raw machine is not counted');
});

test('a command that cannot be tried is refused without the log, unless a read finds its id', () => {
  const tooLarge = command('book', 'x'.repeat((1 << 20) - 40));
  for (const [rules, bytes] of [
    [undefined, command('always')],
    [RULES_14, command('book')],
    [undefined, tooLarge],
  ] as const) {
    const { logged, read, outcomes, send } = open(rules);
    for (const payload of [bytes, withId(bytes), withId(bytes)]) send(payload);
    read[0].receiver.reply(undefined, Uint8Array.of(KV_OK), 0, 1);
    read[1].receiver.reply(undefined, Uint8Array.of(KV_MALFORMED), 0, 1);
    assert.equal([logged, outcomes], [[], [REFUSAL, 'reply', REFUSAL]]);
  }
});

test('a flood gets a bounded number of trials, and the other handlers still get theirs', () => {
  for (const [text, most] of [
    ['', 1024],
    ['x'.repeat(1 << 19), 8],
  ] as const) {
    const { logged, outcomes, send } = open();
    send(command('book', text));
    logged.pop()?.receiver.fail(undefined, REFUSAL);
    for (let i = 0; i < 2 * most; i++) send(command('book', text));
    assert.equal([logged.length, outcomes.length], [most, 1 + most]);
    for (let i = 0; i < 2000; i++) send(command('archived'));
    assert.is(logged.length, most + 2000);
    for (const { receiver } of logged.splice(0)) receiver.fail(undefined, REFUSAL);
    send(command('book'));
    assert.ok(isTrial(logged[0].bytes), 'after the flood, the handler is tried again');
    logged.pop()?.receiver.reply(undefined, Uint8Array.of(0), 0, 1);
    for (let i = 0; i < 2000; i++) send(command('book'));
    assert.is(logged.length, 2000);
  }
});

test('a flood does not starve the commands of another type or form, if one function applies them all', () => {
  const growth = growthTest(true, { state: 'store', apply() {} });
  for (const [growing, freeing] of [
    [
      { type: 'book', name: 'a' },
      { type: 'archived', name: 'a' },
    ],
    [
      { op: 'put', name: 'a', value: 1 },
      { op: 'delete', name: 'a' },
    ],
  ]) {
    const { logged, send } = open(undefined, growth);
    send(protocol.encodeCommand('a', growing));
    logged.pop()?.receiver.fail(undefined, REFUSAL);
    for (let i = 0; i < 2000; i++) send(protocol.encodeCommand(`${i}`, { ...growing, name: `${i}` }));
    assert.is(logged.length, 1024);
    send(protocol.encodeCommand('a', freeing));
    assert.is(logged.length, 1025);
  }
  const forms = Array.from({ length: 5000 }, (_, i) => growth(protocol.encodeCommand('a', { [`field${i}`]: 1 })));
  assert.ok(new Set(forms.map((form) => typeof form === 'object' && form.handler)).size <= 1024, 'few are remembered');
});

test("one refusal does not keep a handler's deletes out for as long as another's flood lasts", () => {
  const { logged, send } = open();
  for (const type of ['book', 'archived']) send(command(type));
  for (const { receiver } of logged.splice(0)) receiver.fail(undefined, REFUSAL);
  for (let i = 0; i < 2000; i++) send(command('book'));
  for (let i = 0; i < 3; i++) send(command('archived'));
  assert.is(logged.length, 1024 + 1);
  logged.pop()?.receiver.reply(undefined, Uint8Array.of(0), 0, 1);
  for (let i = 0; i < 3; i++) send(command('archived'));
  assert.is(logged.length, 1024 + 3);
});

test('the calls that wait when the state fills up are tried in their place, or have their id looked up', async () => {
  const fixture = openLane(SMALL_LANE);
  const { proposals } = fixture;
  const { calls, read } = open();
  calls.attach(proposals);
  for (let i = 0; i < FITTING; i++) void proposals.propose(new Uint8Array(BIG));
  const waiting = [command('book', 'x'.repeat(BIG)), command('always'), withId(command('always'))];
  const seen = waiting.map((bytes) => watch(proposals.propose(bytes)));
  fixture.lacksRoom = (bytes) => (mayGrow(bytes) === false ? undefined : REFUSAL);
  await settle(fixture);
  assert.equal(
    [seen[0].outcome.startsWith('reply'), seen[1].outcome, seen[2].outcome],
    [true, REFUSAL.code, 'pending'],
  );
  assert.equal([read.length, proposals.trialRefusal], [1, REFUSAL]);
  assert.equal(Buffer.from(read[0].bytes), Buffer.from(waiting[2]));
});

test('no caller may send a trial, which could hide a command from every check', () => {
  const isForged = forgeryTest('machine.mjs', { kind: 'store', codec: 'json' });
  const trial = encodeTrial(command('book'), FULL);
  assert.equal(
    [0, 16, 24].map((from) => isForged(trial, from, trial.length)),
    [true, true, false],
  );
});

test.run();
