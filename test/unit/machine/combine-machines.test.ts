/** The rules of kinds and of `onMessage`, on one replica's applier. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Schema } from '../../../src/api/codecs/codecs.ts';
import { structured } from '../../../src/api/codecs/structured-codec.ts';
import { combineMachines } from '../../../src/machine/combine-machines.ts';
import { defineMachine, type Machine, type StoreContext } from '../../../src/machine/define-machine.ts';
import type { StoreState } from '../../../src/machine/definition/store-state.ts';
import { CommandGate, commandMayGrow } from '../../../src/machine/hosting/command-gate.ts';
import { typedProtocol } from '../../../src/wire/typed-protocol.ts';
import { withWarnings } from '../../support/machine-warnings.ts';
import { MessageShard } from '../../support/message-shards.ts';

type AnyMachine = Machine<unknown, unknown, unknown>;

const test = suite('machine/combine-machines');

const note = (state: StoreState, text: string): void => state.put('notes', [...(state.get('notes') ?? []), text]);
const hasCode = (code: string) => (error: { code?: string }) => error.code === code;
const anyKey = typedProtocol({ state: 'store' });

/** Each handler notes which kind has run. */
function kind(name: string, more: object = {}): AnyMachine {
  return defineMachine({
    state: 'store',
    apply: {
      touch(state) {
        note(state, name);
        return { type: 'touch' };
      },
      tell: (_, { to, what }: { to: string; what: string }, { send }) => send(to, { type: what }),
      wait: (_state, _command, { setTimer }) => setTimer('bell', 10),
    },
    onTimer: (state) => note(state, `${name} timer`),
    onReturn: (state, { error }) => note(state, `${name} ${error.code}`),
    query: (state) => `${name}: ${state.get('notes') ?? ''}`,
    ...more,
  }) as unknown as AnyMachine;
}

const combine = (kinds: unknown, more: object = {}): AnyMachine =>
  combineMachines({ name: 'shop', version: 1, kinds, ...more } as never) as AnyMachine;

function start(machine: AnyMachine): MessageShard {
  const shard = new MessageShard(machine, 0, 1).withLatestRules();
  shard.switchTo(1);
  return shard;
}

function tell(shard: MessageShard, from: string, to: string, what: string): void {
  shard.propose(from, { type: 'tell', to, what });
  for (let round = 0; round < 4; round++) shard.relayTo(shard);
}

const only = (type: string): Schema<unknown> => ({
  '~standard': {
    validate: (value) => ((value as { type: string }).type === type ? { value } : { issues: [{ message: 'no' }] }),
  },
});

test('the prefix of the key selects the kind of commands, queries, messages, returns and timers', () => {
  const shard = start(combine({ '': kind('rest'), 'a:': kind('a'), 'é:': kind('e') }));
  for (const key of ['a:1', 'a', 'è:1']) shard.propose(key, { type: 'touch' });
  tell(shard, 'a:1', 'é:1', 'touch');
  tell(shard, 'a:1', 'é:1', 'unknown');
  for (const key of ['a:1', 'é:1']) shard.propose(key, { type: 'wait' });
  shard.logTimeMs += 20;
  shard.apply();
  assert.equal(
    ['a:1', 'é:1', 'a', 'è:1'].map((key) => shard.read(key)),
    ['a: a,a ERR_SYNOD_VALUE,a timer', 'e: e,e timer', 'rest: rest', 'rest: rest'],
  );
});

test('a key without a kind is refused by the caller, the gate, send and the replica', () => {
  const machine = combine({ 'a:': kind('a') });
  const shard = start(machine);
  const payload = anyKey.encodeCommand('b:1', { type: 'touch' });
  assert.throws(() => shard.propose('b:1', { type: 'touch' }), /'b:1': it must begin with 'a:'/);
  assert.throws(() => shard.read('a:{1}'), hasCode('ERR_SYNOD_KEY'));
  assert.throws(() => tell(shard, 'a:1', 'b:1', 'touch'), /must begin with/);
  const gate = new CommandGate(machine.definition, 'json');
  assert.throws(() => gate.admit(payload, true, { isShardOf: () => true }), hasCode('ERR_SYNOD_KEY'));
  assert.throws(() => anyKey.decodeReply(shard.apply(payload)[0]), /no handler/);
});

test('the schema, requiredVersion, mayGrow and onTimer belong to their kind', () => {
  const strict = kind('a', {
    command: only('wait'),
    requiredVersion: () => 1,
    mayGrow: () => false,
    onTimer: undefined,
  });
  const machine = combine({ 'a:': strict, 'b:': kind('b') });
  const gate = new CommandGate(machine.definition, 'json');
  const [a, b] = ['a:1', 'b:1'].map((key) => anyKey.encodeCommand(key, { type: 'touch' }));
  assert.throws(() => gate.admit(a, true, { isShardOf: () => true }), hasCode('ERR_SYNOD_VALUE'));
  assert.equal(gate.admit(b, true, { isShardOf: () => true }), b);
  assert.equal([gate.requiredVersion(a), gate.requiredVersion(b)], [1, 0]);
  assert.equal(
    [commandMayGrow(machine.definition, a), typeof commandMayGrow(machine.definition, b)],
    [false, 'object'],
  );
  assert.throws(() => start(machine).propose('a:1', { type: 'wait' }), /needs an onTimer/);
});

const step = (version: number, text: string) => ({
  migrations: { [version]: (state: StoreState) => note(state, text) },
});

test("each kind's migrations count in the one version", () => {
  const shard = start(combine({ 'a:': kind('a', step(2, 'two')), 'b:': kind('b', step(3, 'three')) }, { version: 3 }));
  for (const key of ['a:1', 'b:1']) shard.propose(key, { type: 'touch' });
  shard.switchTo(3);
  assert.equal([shard.read('a:1'), shard.read('b:1')], ['a: a,two', 'b: b,three']);
});

test('a combination that does not fit is refused with its cause', () => {
  const a = kind('a');
  const indexed = kind('a', { indexes: { all: { of: 'notes' } } });
  const cases: [unknown, object, RegExp][] = [
    [{ a: kind('a', { version: 2 }) }, {}, /'a' has the version 2/],
    [{ a: kind('a', step(2, '')) }, {}, /in the kind 'a': migrations has a step for '2'/],
    [{ a, b: kind('b', { codec: structured }) }, {}, /different codecs/],
    [{ a: defineMachine({ init: () => 0, apply() {}, query() {} }) }, {}, /state: 'store'/],
    [{ a: combine({ a }) }, {}, /must come from defineMachine/],
    [{ a, ab: a }, {}, /'ab' begins with 'a'/],
    [{ '{': a }, {}, /brace/],
    [{ '\ud83d': a }, {}, /surrogate/],
    [{ a: indexed, b: indexed }, {}, /the index 'all'/],
    [[a], {}, /kinds must map/],
    [{ a }, { since: { b: 1 } }, /has 'b': 1/],
    [{ a }, { since: { a: 2 } }, /has 'a': 2/],
    [{ a }, { since: 1 }, /but is 1/],
    [{ a }, { since: { a: 1 }, until: { a: 1 } }, /ends at version 1/],
    [{ a }, { until: { a: 1 } }, /every kind/],
    [{ a }, { version: 0 }, /version must be/],
    [{ a }, { name: '' }, /combineMachines: name must be/],
    [{ a }, { codec: structured }, /'codec' is not an option/],
  ];
  for (const [kinds, more, message] of cases) {
    assert.throws(() => combine(kinds, more), message, `${message}`);
    assert.throws(() => combine(kinds, more), hasCode('ERR_SYNOD_MACHINE_MODULE'));
  }
});

for (const [option, before, after] of [
  ['since', 'rest', 'card'],
  ['until', 'card', 'rest'],
])
  test(`${option} changes what replicas do only at the switch, and holds commands until then`, () => {
    const previous =
      option === 'since' ? kind('rest', { version: 1 }) : combine({ '': kind('rest'), 'card:': kind('card') });
    const schemaOf = (name: string) => (name === 'card' && option === 'since' ? { command: only('none') } : {});
    const [rest, card] = ['rest', 'card'].map((name) => kind(name, { ...step(2, `${name} step`), ...schemaOf(name) }));
    const next = combine({ '': rest, 'card:': card }, { version: 2, [option]: { 'card:': 2 } });
    const touch = anyKey.encodeCommand('card:1', { type: 'touch' });
    const [old, upgraded] = [previous, next].map(start);
    for (const shard of [old, upgraded]) {
      shard.apply(touch, anyKey.encodeCommand('card:1', { type: 'wait' }));
      shard.logTimeMs += 20;
      tell(shard, 'ann', 'card:1', 'touch');
    }
    assert.is(upgraded.applier.digest, old.applier.digest);
    assert.is(upgraded.read('card:1'), `${after}: ${before},${before} timer,${before}`);
    const gate = new CommandGate(next.definition, 'json');
    assert.equal([gate.requiredVersion(touch), gate.requiredVersion(anyKey.encodeCommand('ann', {}))], [2, 0]);
    upgraded.switchTo(2);
    upgraded.apply(touch);
    assert.match(upgraded.read('card:1') as string, `,${before},card step,${after}`);
  });

test('a kind that ends has no index', () => {
  const [a, b] = ['a', 'b'].map((name) => kind(name, { indexes: { [name]: { of: 'notes' } } }));
  const { machine } = start(combine({ 'a:': a, 'b:': b }, { version: 2, until: { 'b:': 2 } }));
  assert.equal(
    machine.indexes?.all.map(({ name }) => name),
    ['a'],
  );
});

test('replicas with and without the code of a removed kind drop its timers alike', () => {
  const a = kind('a', { onTimer: undefined });
  const ending = combine({ 'a:': a, 'b:': kind('b') }, { version: 2, until: { 'b:': 2 } });
  const digests = [ending, combine({ 'a:': a }, { version: 2 })].map((machine) => {
    const shard = start(ending);
    shard.apply(anyKey.encodeCommand('b:1', { type: 'wait' }));
    shard.switchTo(2);
    const [, warnings] = withWarnings(() => shard.restart(machine));
    shard.logTimeMs += 20;
    shard.apply();
    assert.match(warnings.join(), /has been removed/);
    return shard.applier.digest;
  });
  assert.is(digests[0], digests[1]);
});

const onMessage = {
  ask: (_state: StoreState, _: unknown, { send, sender }: StoreContext) => send(`${sender}`, { type: 'answer' }),
  answer: (state: StoreState, _: unknown, { sender }: StoreContext) => note(state, `answer of ${sender}`),
  babble: () => ({ type: 'unknown' }),
};

test('only send reaches onMessage, without the schema, and the reply goes to the sender', () => {
  const shard = start(kind('a', { version: 1, onMessage, command: only('tell') }));
  assert.throws(
    () => anyKey.decodeReply(shard.apply(anyKey.encodeCommand('ann', { type: 'answer' }))[0]),
    /no handler/,
  );
  tell(shard, 'ann', 'bob', 'ask');
  assert.equal([shard.read('ann'), shard.read('bob')], ['a: answer of bob', 'a: ']);
});

test('until the switch, the first command of a kind is unknown, but old types that merely wait are applied', () => {
  const requiredVersion = ({ type }: { type: string }): number => (type === 'reset' ? 2 : 1);
  const apply = { reset: () => 'done' };
  const kinds = {
    'new:': kind('a', { apply, onMessage, requiredVersion }),
    'old:': kind('b', { apply, requiredVersion }),
  };
  const shard = start(combine(kinds, { version: 2 }));
  assert.throws(() => shard.propose('new:1', { type: 'reset' }), /no handler/);
  assert.is(shard.propose('old:1', { type: 'reset' }), 'done');
  shard.switchTo(2);
  assert.is(shard.propose('new:1', { type: 'reset' }), 'done');
});

test('a result that the sender has no handler for runs no handler', () => {
  const shard = start(kind('a', { version: 1, onMessage }));
  tell(shard, 'ann', 'bob', 'babble');
  assert.equal([shard.read('ann'), shard.read('bob')], ['a: ', 'a: ']);
});

test.run();
