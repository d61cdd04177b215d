/** The rules of `context.call` and `context.read`, on one replica's applier. */

import { rejects, throws } from 'node:assert/strict';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { structured } from '../../../../src/api/codecs/structured-codec.ts';
import { LATEST_LEVEL, TRANSACTION_RULES } from '../../../../src/base/rules.ts';
import { combineMachines } from '../../../../src/machine/combine-machines.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { refusal } from '../../../../src/machine/definition/refusal.ts';
import type { StoreState } from '../../../../src/machine/definition/store-state.ts';
import { installEnvironment } from '../../../../src/machine/environment/determinism.ts';
import { CommandGate, commandMayGrow } from '../../../../src/machine/hosting/command-gate.ts';
import { proposeValue } from '../../../../src/machine-calls/machine-call.ts';
import { simulate } from '../../../../src/testing/simulate.ts';
import { TypedReceiver } from '../../../../src/wire/typed-protocol.ts';
import { atomicCallsTo, SINGLE, senderTo } from '../../../support/atomic-bank.ts';
import { MessageShard, withSmallBacklog } from '../../../support/message-shards.ts';

const test = suite('machine/store-backed: nested calls');

// biome-ignore lint/suspicious/noExplicitAny: reason: these machines also pass values of the wrong types
type Any = any;
type Handlers = Record<string, (state: StoreState, value: Any, context: Any) => unknown>;

const dataOf = (state: StoreState) => Object.fromEntries(state.list().map(({ key, value }) => [key, value]));
const add: Handlers[string] = (state, { n = 1 }) => {
  state.put('n', (state.get<number>('n') ?? 0) + n);
  return state.get('n');
};
/** Passes `command` along `keys`. */
const relay: Handlers[string] = (state, { keys: [key, ...keys], command }, { call }) => {
  state.put('relayed', true);
  return call(key, keys.length === 0 ? command : { type: 'relay', keys, command });
};
const relayQuery: Handlers[string] = (_state, { keys: [key, ...keys], query }, { read }) =>
  read(key, keys.length === 0 ? query : { type: 'relay', keys, query });
const via = (keys: unknown[], command: unknown) => ({ type: 'relay', keys, command });
const ADD = { type: 'add' };
const DATA = { type: 'data' };

function define(apply: Handlers = {}, { query = {}, ...more }: Record<string, unknown> = {}): Any {
  const queries = { data: dataOf, relay: relayQuery, ...(query as Handlers) };
  const definition = { state: 'store', transactions: true, apply: { add, relay, ...apply }, query: queries, ...more };
  return defineMachine(definition as never);
}

function open(machine: Any, { shards = 1, rules = TRANSACTION_RULES } = {}) {
  const shard = new MessageShard(machine, 0, shards);
  shard.raiseRules(rules);
  const data = (...keys: string[]) => keys.map((key) => shard.read(key, DATA));
  const withId = (key: string, command: unknown) =>
    proposeValue(senderTo(shard), SINGLE, new TypedReceiver(() => SINGLE), key, command, { id: 'id' });
  const settle = (): void => {
    shard.logTimeMs += 20;
    shard.apply();
    for (const _ of [1, 2, 3]) shard.relayTo(shard);
  };
  return { shard, data, withId, settle, atomic: atomicCallsTo(shard) };
}

/** A failed query leaves its message as the reply, whose first byte `read` takes for a status. */
const failsWith = (shard: MessageShard, query: unknown, text: RegExp): void =>
  throws(() => shard.read('a', query), { message: text });

function caught(work: () => unknown): unknown {
  try {
    return work();
  } catch (error) {
    return (error as Error).message;
  }
}

test('a call reaches apply and onMessage, has the calling key as its sender, and returns the reply', () => {
  const who: Handlers[string] = (_state, _command, { key, sender }) => ({ type: 'add', key, sender });
  const outer: Handlers[string] = (_state, _command, context) => [
    context.call('x{b}', { type: 'who' }),
    context.call('c', { type: 'secret' }),
    [context.key, context.sender ?? null],
  ];
  const { shard, data, settle } = open(define({ who, outer }, { onMessage: { secret: who } }));
  assert.equal(shard.propose('a', { type: 'outer' }), [
    { type: 'add', key: 'b', sender: 'a' },
    { type: 'add', key: 'c', sender: 'a' },
    ['a', null],
  ]);
  settle();
  assert.equal(data('a'), [{}]);
  throws(() => shard.propose('c', { type: 'secret' }), /no handler/);
});

test('entries, messages, timers and returns call too', async () => {
  const bump = (n: number) => (_state: unknown, _value: unknown, context: Any) =>
    void context.call('sum', { ...ADD, n });
  const begin: Handlers[string] = (_state, _command, { setTimer, send }) => {
    setTimer('bell', 10);
    for (const type of ['pass', 'unknown']) send('b', { type });
  };
  const more = { onMessage: { pass: bump(10) }, onTimer: bump(100), onReturn: bump(1000) };
  const { data, settle, atomic } = open(define({ begin }, more));
  const entries = [
    ['sum', ADD],
    ['a', via(['sum'], ADD)],
    ['sum', ADD],
    ['a', { type: 'begin' }],
  ] as const;
  assert.equal(await atomic.propose([...entries], {}), [1, 2, 3, undefined]);
  settle();
  assert.equal(data('sum'), [{ n: 1113 }]);
});

test('a call has the schema and the kind of the active version, as a message does', () => {
  const validate = (input: Any) => (input.n === 0 ? { issues: [{ message: 'zero' }] } : { value: { n: 7, ...input } });
  const plain = { transactions: false };
  const requiredVersion = ({ type }: Any) => (type === 'next' ? 2 : 0);
  const kinds = {
    '': define({ next: () => 'next' }, { ...plain, requiredVersion }),
    'card:': define({}, { ...plain, command: { '~standard': { validate } } }),
  };
  const machine = combineMachines({ name: 'app', version: 2, transactions: true, kinds, since: { 'card:': 2 } });
  const { shard } = open(machine);
  assert.is(shard.propose('a', via(['card:1'], ADD)), 1);
  throws(() => shard.propose('a', via(['b'], { type: 'next' })), /"b" has no handler for the type "next"/);
  shard.switchTo(2);
  assert.is(shard.propose('a', via(['card:1'], ADD)), 8);
  assert.is(shard.propose('a', via(['b'], { type: 'next' })), 'next');
  throws(() => shard.propose('a', via(['card:1'], { ...ADD, n: 0 })), { machineCode: 'ERR_SYNOD_VALUE' });
});

test('all writes are one transaction, whose limits apply to the sum, and only the outer command is asked', () => {
  const fill: Handlers[string] = (state, { keys = [] }, { call }) => {
    state.put('text', 'x'.repeat(400_000));
    for (const key of keys) call(key, { type: 'fill' });
  };
  const more = { mayGrow: ({ type }: Any) => type === 'add', requiredVersion: ({ type }: Any) => +(type === 'add') };
  const machine = define({ fill }, more);
  const { shard, data } = open(machine);
  throws(() => shard.propose('a', { type: 'fill', keys: ['b', 'c'] }), /writes more than/);
  assert.equal(data('a', 'b', 'c'), [{}, {}, {}]);
  const before = shard.revision;
  shard.propose('a', via(['b', 'c'], ADD));
  assert.is(shard.revision, before + 1);
  const payload = SINGLE.encodeCommand('a', via(['b'], ADD));
  assert.not.ok(commandMayGrow(machine.definition, payload));
  assert.is(new CommandGate(machine.definition, 'json').requiredVersion(payload), 0);
});

const effects: Handlers[string] = (state, { next, fails, size = 0 }, { key, call, send, setTimer, enqueue }) => {
  state.put('n', key);
  setTimer('bell', 10);
  send('inbox', { type: 'note', text: 'x'.repeat(size) });
  enqueue('jobs', key);
  if (next !== undefined) call(next, { type: 'effects' });
  if (fails) throw refusal('NO', { key });
};
const attempt: Handlers[string] = (state, { commands }, { call }) => {
  const replies = commands.map(([key, command]: Any) => caught(() => call(key, command)) ?? 'done');
  state.put('tried', true);
  return replies;
};
const withEffects = () =>
  define(
    { effects, attempt },
    {
      onTimer: (state: StoreState) => state.put('rang', true),
      onMessage: { note: (state: StoreState, _message: unknown, { sender }: Any) => state.put(sender, 1) },
    },
  );

test('a throw discards the writes, timers, messages and jobs of its handler and of those that it called', () => {
  const { shard, data, settle } = open(withEffects());
  const commands = [
    ['b', { type: 'effects' }],
    ['c', ADD],
    ['c', { type: 'effects', next: 'd', fails: true }],
    ['e', { type: 'effects' }],
  ];
  assert.equal(shard.propose('a', { type: 'attempt', commands }), ['done', 1, 'NO', 'done']);
  settle();
  assert.equal(data('a', 'b', 'c', 'd', 'e', 'inbox'), [
    { tried: true },
    { n: 'b', rang: true },
    { n: 1 },
    {},
    { n: 'e', rang: true },
    { b: 1, e: 1 },
  ]);
  assert.is(shard.countJobs('jobs'), 2);
});

test('a discarded call leaves the digest and the lists of a command as they would be without it', () => {
  const clear: Handlers[string] = (state, { fails }) => {
    for (const { key } of state.list()) state.delete(key);
    state.put('new', 1);
    const seen = state.list();
    if (fails) throw refusal('NO');
    return seen;
  };
  const keys: Handlers[string] = (state) => state.list().map(({ key }) => key);
  const [one, other] = [1, 2].map(() => open(define({ attempt, clear, keys, names: dataOf })).shard);
  const names = ['b', { type: 'names' }];
  for (const shard of [one, other]) shard.propose('b', ADD);
  const commands = [names, ['b', { type: 'clear', fails: true }], names];
  assert.equal(one.propose('a', { type: 'attempt', commands }), [{ n: 1 }, 'NO', { n: 1 }]);
  other.propose('a', { type: 'attempt', commands: [] });
  assert.equal(one.writesDigests, other.writesDigests);
  // A list includes pending writes only if the key has any left.
  const afterWrite = [['b', ADD], commands[1], ['b', { type: 'keys' }]];
  assert.equal(one.propose('a', { type: 'attempt', commands: afterWrite }), [2, 'NO', ['n']]);
});

test('an uncaught refusal has its code and data, and a full backlog refuses the command even if it is caught', async () => {
  const { shard, data, withId } = open(withSmallBacklog(withEffects()));
  throws(() => shard.propose('a', via(['b', 'c'], { type: 'effects', fails: true })), {
    code: 'ERR_SYNOD_REJECTED',
    machineCode: 'NO',
    machineData: { key: 'c' },
  });
  const large = { type: 'effects', size: 1200 };
  shard.propose('full', large);
  await rejects(withId('a', { type: 'attempt', commands: [['b', large]] }), { code: 'ERR_SYNOD_FULL' });
  assert.equal(data('a', 'b', 'c'), [{}, {}, {}]);
  assert.is(await withId('a', ADD), 1);
});

test('a bug is reported once, whether or not a caller catches it', () => {
  const warnings: string[] = [];
  const uninstall = installEnvironment(undefined, (text) => warnings.push(text));
  try {
    const bug: Handlers[string] = (_state, { name }) => (undefined as Any)[name];
    const hide: Handlers[string] = (_state, _query, { read }) => caught(() => read('b', { type: 'bug', name: 'z' }));
    const { shard } = open(define({ attempt, bug, effects }, { query: { bug, hide } }));
    const commands = ['b', 'c'].flatMap((key) => [
      [key, { type: 'bug', name: 'x' }],
      [key, { type: 'missing' }],
    ]);
    shard.propose('a', { type: 'attempt', commands: commands.slice(0, 1) });
    assert.is(warnings.length, 1, 'a caught bug is reported with its own command');
    shard.propose('a', { type: 'attempt', commands });
    throws(() => shard.propose('a', via(['b', 'c'], { type: 'bug', name: 'y' })), { code: 'ERR_SYNOD_REJECTED' });
    shard.read('a', { type: 'hide' });
  } finally {
    uninstall();
  }
  const expected = [
    /"b" threw .* caught.*'x'/,
    /"b" threw .* caught.*"missing"/,
    /apply threw .*'y'\)\n +at /,
    /caught.*'z'/,
  ];
  assert.is(warnings.length, expected.length);
  for (const [i, pattern] of expected.entries()) assert.match(warnings[i], pattern);
});

test('commands, replies, queries and answers cross as the codec would copy them', () => {
  const kept = { at: undefined as unknown, list: [1] };
  const inner: Handlers[string] = (_state, { at, list }) => {
    list.push(2);
    return { ...kept, given: typeof at };
  };
  const outer =
    (method: string): Handlers[string] =>
    (_state, _value, context) => {
      const reply = context[method]('b', { type: 'inner', ...kept });
      reply.list.push(3);
      return [reply.given, typeof reply.at, kept.list];
    };
  for (const [more, type] of [
    [{}, 'string'],
    [{ codec: structured }, 'object'],
  ] as const) {
    kept.at = type === 'string' ? new Date(0).toISOString() : new Date(0);
    const { shard } = open(
      define({ inner, outer: outer('call') }, { query: { inner, outer: outer('read') }, ...more }),
    );
    assert.equal(shard.propose('a', { type: 'outer' }), [type, type, [1]]);
    assert.equal(shard.read('a', { type: 'outer' }), [type, type, [1]]);
  }
});

test('a value that the codec refuses, a promise and an invalid key fail the call and change nothing', () => {
  const writing = (reply: unknown) => (state: StoreState) => [state.put('n', 1), reply][1];
  const lossy: Handlers[string] = (_state, _command, { call }) => call('c', { type: 'add', n: new Set() });
  const { shard, data } = open(define({ attempt, lossy, map: writing(new Map()), later: writing(Promise.resolve()) }));
  const tries: [unknown, unknown, RegExp][] = [
    ['b', { type: 'map' }, /The reply contains a Map/],
    ['b', { type: 'lossy' }, /contains a Set/],
    ['b', { type: 'later' }, /must be synchronous/],
    ['b', null, /no handler for the type \(undefined\)/],
    [7, ADD, /Invalid routing key for call/],
    ['\ud800', ADD, /well-formed/],
    ['', ADD, /non-empty/],
    ['b}', ADD, /stray/],
    ['€'.repeat(342), ADD, /1024/],
  ];
  const replies = shard.propose('a', { type: 'attempt', commands: tries.map((one) => one.slice(0, 2)) }) as string[];
  for (const [i, [, , text]] of tries.entries()) assert.match(replies[i], text);
  assert.equal(data('b', 'c'), [{}, {}]);
});

test('the random numbers of a command continue through its calls', () => {
  const dice: Handlers[string] = (_state, { keys = [] }, { random, call }) =>
    [0, ...keys, 0].flatMap((key) => (key === 0 ? [random(), Math.random()] : call(key, { type: 'dice' })));
  const [one, other] = [1, 2].map(() => open(define({ dice })).shard.propose('a', { type: 'dice', keys: ['b', 'b'] }));
  assert.equal(one, other);
  assert.is(new Set(one as number[]).size, 12);
});

test('a call to a running handler and a depth over 16 are errors that name the chain', () => {
  const { shard, data } = open(define());
  throws(() => shard.propose('a', via(['b', 'c', 'x{b}'], ADD)), /"b" is still running.*: "a" > "b" > "c" > "b"\./);
  throws(() => shard.propose('a', via(['a'], ADD)), /: "a" > "a"\./);
  const keys = Array.from({ length: 17 }, (_, i) => `k${i}`);
  throws(() => shard.propose('a', via(keys, ADD)), /more than 16 deep: "a" > "k0" > .* > "k16"\./);
  failsWith(shard, { type: 'relay', keys, query: DATA }, /more than 16 deep: "a" > "k0" > .* > "k16"\./);
  assert.equal(data('a', 'b', 'k0'), [{}, {}, {}]);
  assert.is(shard.propose('a', via(keys.slice(1), ADD)), 1);
  assert.equal(shard.read('a', { type: 'relay', keys: keys.slice(1), query: DATA }), { n: 1 });
  // Keys of an earlier chain are not running, and a query may read its own key.
  assert.is(shard.propose('b', via(['k5'], ADD)), 1);
  assert.equal(shard.read('a', { type: 'relay', keys: ['b', 'a'], query: DATA }), { relayed: true });
});

test('a command can neither read nor use an index, and a query can neither call nor write', () => {
  const use: Handlers[string] = (_state, { method }, context) => context[method]('b', ADD);
  const { shard, data } = open(define({ use }, { query: { use, add } }));
  for (const method of ['read', 'index'])
    throws(() => shard.propose('a', { type: 'use', method }), /only be used inside a query.*handler in onMessage/);
  failsWith(shard, { type: 'use', method: 'call' }, /can only be used inside apply/);
  failsWith(shard, { type: 'use', method: 'read' }, /can only be changed inside apply/);
  assert.equal(data('b'), [{}]);
  const plain = defineMachine({ init: () => ({}), apply: () => null, query: use as never });
  failsWith(new MessageShard(plain, 0, 1), { type: 'use', method: 'read' }, /state: 'store' and transactions: true/);
});

test('a query reads other keys, also as an entry, and continues at its own', async () => {
  const both: Handlers[string] = (state, _query, context) => [context.read('b', DATA), dataOf(state), context.key];
  const { shard, atomic } = open(define({}, { query: { both } }));
  shard.propose('a', via(['b'], ADD));
  const answer = [{ n: 1 }, { relayed: true }, 'a'];
  assert.equal(
    await atomic.read(
      [
        ['b', DATA],
        ['a', { type: 'both' }],
      ],
      {},
    ),
    [{ n: 1 }, answer],
  );
});

test('without the option or with several shards, nothing reaches another key, and the id stays unused', async () => {
  const lacking = open(define({}, { transactions: false }), { rules: LATEST_LEVEL });
  for (const { shard, data, withId } of [lacking, open(define(), { shards: 2 })]) {
    await rejects(withId('a', via(['b'], ADD)), {
      code: 'ERR_SYNOD_UPGRADING',
      message: /transactions: true.*one shard/,
    });
    failsWith(shard, { type: 'relay', keys: ['b'], query: DATA }, /transactions: true.*one shard/);
    assert.equal(data('a', 'b'), [{}, {}]);
    assert.is(await withId('a', ADD), 1);
  }
});

test('the logged level allows a call, so replicas with and without the option agree', async () => {
  const replicas = [true, false].map((transactions) => open(define({}, { transactions }), { rules: LATEST_LEVEL }));
  for (const { shard, atomic } of replicas) {
    throws(() => shard.propose('a', via(['b'], ADD)), { code: 'ERR_SYNOD_UPGRADING' });
    shard.raiseRules(TRANSACTION_RULES);
    assert.equal(await atomic.propose([['a', via(['b'], ADD)]], {}), [1]);
  }
  assert.is(replicas[0].shard.applier.digest, replicas[1].shard.applier.digest);
});

test('a timer that calls too early stays pending with its value, and another one that throws is dropped', () => {
  const begin: Handlers[string] = (_state, _command, { setTimer }) => {
    for (const n of [5, 0]) setTimer(`bell ${n}`, 10, n);
  };
  const onTimer: Handlers[string] = (state, { value: n }, { call }) => {
    state.put(`rang ${n}`, true);
    if (n === 0 && state.get('rang 5') === undefined) throw refusal('NO');
    call('b', { ...ADD, n });
  };
  const { shard, data } = open(define({ begin }, { onTimer }), { rules: LATEST_LEVEL });
  const wait = (): void => {
    shard.logTimeMs += 1000;
    shard.apply();
  };
  shard.propose('a', { type: 'begin' });
  for (const _ of [1, 2]) wait();
  assert.equal(data('a', 'b'), [{}, {}]);
  shard.raiseRules(TRANSACTION_RULES);
  for (const _ of [1, 2]) wait();
  assert.equal(data('a', 'b'), [{ 'rang 5': true }, { n: 5 }]);
});

test('simulate checks the invariant at each key that a call has changed, and needs the option', async () => {
  const options = { seeds: 2, call: () => ['a', via(['b', 'c'], ADD)] };
  const seen = new Set<string>();
  const { commands, rejected } = await simulate(define(), {
    ...options,
    invariant: (_: Any, key: string) => seen.add(key),
  } as never);
  assert.equal([[...seen], rejected, commands > 0], [['a', 'b', 'c'], 0, true]);
  const invariant = (state: StoreState) => (state.get<number>('n') ?? 0) < 2;
  await rejects(simulate(define(), { ...options, invariant } as never), /invariant returned false/);
  await rejects(simulate(define({}, { transactions: false }), options as never), /refused all.*transactions: true/);
});

test.run();
