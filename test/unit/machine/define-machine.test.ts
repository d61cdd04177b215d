/** Commands, queries and snapshots of a `defineMachine` machine, and commands that its codec cannot decode. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { json, type Schema, text } from '../../../src/api/codecs/codecs.ts';
import type { TypedCalls } from '../../../src/handles/typed-handle.ts';
import { type ApplyContext, defineMachine, type Machine } from '../../../src/machine/define-machine.ts';
import { TYPED_OK, TYPED_REFUSED, typedProtocol } from '../../../src/wire/typed-protocol.ts';
import { AppliedMachine } from '../../support/applied-machine.ts';
import { codeOf } from '../../support/code-of.ts';
import { MachineCalls } from '../../support/machine-calls.ts';
import { withWarnings } from '../../support/machine-warnings.ts';
import { runSteps } from '../../support/run-steps.ts';

const OPTIONS = { groupId: 0, replicaIndex: 0 };
const dice = defineMachine<{ sides: number }, string, number, { rolls: number[] }>({
  init: () => ({ rolls: [] }),
  apply(state, { sides }, { random, logTimeMs }) {
    state.rolls.push(1 + Math.floor(random() * sides), logTimeMs);
    return state.rolls.at(-2) as number;
  },
  query: ({ rolls }, _query, { logTimeMs }) => rolls.length + logTimeMs,
});

const test = suite('machine/define-machine');

test('replicas give equal replies, including random numbers, and continue from a snapshot', () => {
  const machines = [1, 2].map(() => dice.createMachine(OPTIONS));
  const calls = machines.map((machine) => new MachineCalls(machine));
  const replies = calls.map((one) => Array.from({ length: 50 }, () => [...one.apply(json.encode({ sides: 6 }), 7)]));
  assert.equal(replies[0], replies[1]);
  assert.ok(new Set(replies[0]?.map(String)).size > 3);
  const restored = dice.createMachine(OPTIONS);
  runSteps(restored.restore(machines[0]?.snapshot() ?? []));
  const answer = new MachineCalls(restored).query(json.encode(''), 5);
  assert.equal([answer[0], json.decode(answer.slice(1))], [TYPED_OK, 105]);
});

test('a command that the codec cannot decode is refused without changing the state', () => {
  const machine = dice.createMachine(OPTIONS);
  const calls = new MachineCalls(machine);
  const reply = calls.apply(text.encode('{'));
  assert.is(reply[0], TYPED_REFUSED);
  assert.match(text.decode(reply.slice(1)), /cannot decode this command/);
  assert.is(json.decode(calls.query(json.encode('')).slice(1)), 0);
  assert.throws(() => calls.query(text.encode('{')), /Cannot decode the command or query\. The bytes are not JSON/);
});

test("the reply to an undecodable command does not depend on the codec's error message", () => {
  const replies = ['Unexpected end', 'Expected a name at 1', undefined].map((words) => {
    const decode = (): never => {
      throw words && new Error(words);
    };
    const machine = defineMachine({ ...dice.definition, codec: { ...json, decode } });
    return new MachineCalls(machine.createMachine(OPTIONS)).apply(text.encode('{'));
  });
  assert.equal(replies[1], replies[0]);
  assert.equal(replies[2], replies[0]);
});

test('Math.random differs between shards and is equal between replicas', () => {
  const machine = defineMachine({ init: () => ({}), apply: () => Math.random(), query: () => 0 });
  const [first, replica, other] = [
    [0, 0],
    [0, 1],
    [1, 0],
  ].map(([groupId, replicaIndex]) =>
    json.decode(new MachineCalls(machine.createMachine({ groupId, replicaIndex })).apply(json.encode(0)).slice(1)),
  );
  assert.is(replica, first);
  assert.ok(other !== first && first >= 0 && first < 1);
});

test("callers pass the schema's input, and an output that JSON would change is refused", () => {
  const command: Schema<Date, string> = {
    '~standard': { validate: (value) => ({ value: new Date(value as string) }) },
  };
  const machine = defineMachine({ state: 'store', command, apply: (_, date) => date.getTime(), query: () => 0 });
  const typed: Machine<string, unknown, number> = machine;
  assert.throws(() => typedProtocol(typed.definition).encodeCommand('k', '2030-01-01'), /output is a Date.*structured/);
  assert.throws(() => typedProtocol({ state: 'store' }).encodeCommand('k', [new Map()]), /contains a Map/);
});

test('a misspelled option is refused', () => {
  const definition = { ...dice.definition, name: 'dice' };
  defineMachine(definition);
  assert.throws(() => defineMachine({ ...definition, ...{ schema: { '~standard': {} } } }), /schema is not.*command/);
  assert.throws(() => defineMachine({ ...definition, ...{ verison: 2 } }), /verison is not.*version/);
});

test('a table of handlers answers by type, and the reply has the type that the handler returns', async () => {
  const machine = defineMachine({
    init: () => ({ names: [] as string[] }),
    apply: {
      add: (state, { name }: { name: string }, { key }) => state.names.push(`${key}:${name}`),
      clear: (state) => state.names.splice(0),
    },
    query: { has: (state, { name }: { name: string }) => state.names.includes(name) },
  });
  const replica = new AppliedMachine(machine);
  const call = async (key: string, command: unknown) => replica.propose(key, command);
  const handle = { propose: call, read: async (key: string, query: unknown) => replica.read(key, query) };
  const typed = handle as unknown as TypedCalls<typeof machine>;
  const count: number = await typed.propose('é/{x}', { type: 'add', name: 'ann' });
  const has: boolean = await typed.read('k', { type: 'has', name: 'é/{x}:ann' });
  const names: string[] = await typed.propose('k', { type: 'clear' });
  assert.equal([count, has, names], [1, true, ['é/{x}:ann']]);
  // @ts-expect-error: the reply to `add` is a number
  const wrong: string[] = await typed.propose('k', { type: 'add', name: 'bob' });
  assert.is(wrong, 1);
  // @ts-expect-error: there is no such type
  assert.is(await codeOf(typed.propose('k', { type: 'toString' })), 'ERR_SYNOD_VALUE');
  assert.throws(() => defineMachine({ init: () => ({}), apply: { async add() {} }, query() {} }), /apply.add is async/);
});

test('a schema types the commands of a table of handlers, and those of its callers', async () => {
  type Hold<User> = { type: 'hold'; seat: string } & User;
  type Free = { type: 'free' | 'release'; count: number };
  const command: Schema<Hold<{ user: string }> | Free, Hold<{ user?: string }> | Free> = {
    '~standard': { validate: (value) => ({ value: { user: 'guest', ...(value as object) } }) },
  };
  const stored = defineMachine({
    state: 'store',
    command,
    apply: {
      hold: (_state, { seat, user }) => `${seat.toUpperCase()} ${user}`,
      // @ts-expect-error: this command has no seat
      free: (_state, { count, seat }) => (seat === undefined ? count : 0),
    },
    query: () => 0,
  });
  const plain = defineMachine({
    init: () => ({ seats: 1 }),
    command,
    apply: { release: (state, { count }) => state.seats + count },
    query: (state) => state.seats,
  });
  const single = defineMachine({
    init: () => ({ seats: 1 }),
    command,
    apply: (state, given) => (given.type === 'hold' ? given.seat.length : state.seats),
    query: (state) => state.seats,
  });
  const callsOf = <M extends typeof stored | typeof plain | typeof single>(machine: M) => {
    const replica = new AppliedMachine(machine);
    return { propose: async (key: string, given: unknown) => replica.propose(key, given) } as unknown as TypedCalls<M>;
  };
  const held: string = await callsOf(stored).propose('k', { type: 'hold', seat: 'a1' });
  const released: number = await callsOf(plain).propose('k', { type: 'release', count: 2 });
  const length: number = await callsOf(single).propose('k', { type: 'hold', seat: 'a1' });
  assert.equal([held, released, length], ['A1 guest', 3, 2]);
  // @ts-expect-error: a seat is a string
  assert.is(await codeOf(callsOf(stored).propose('k', { type: 'hold', seat: 5 })), 'ERR_SYNOD_REJECTED');
  // @ts-expect-error: a count is a number
  assert.is(await callsOf(plain).propose('k', { type: 'release', count: 'x' }), '1x');
});

test('apply and query may have different reply types, and a store-backed machine gets its key', () => {
  const machine = defineMachine({
    state: 'store',
    apply: (_, _n: 0, { key }) => key,
    query: (_, _n: 0, { key }) => [key],
  });
  const typed: Machine<0, 0, string, unknown, string[]> = machine;
  const replica = new AppliedMachine(typed);
  assert.equal([replica.propose('t', 0), replica.read('u')], ['t', ['u']]);
});

test('what a command does to its context does not reach the next command', () => {
  const machine = defineMachine({
    init: () => ({}),
    apply(_, freezes: boolean, context: ApplyContext & { events?: string[] }) {
      if (freezes) return Object.freeze(context).key;
      context.events ??= [];
      return context.events.push(context.key) + context.key;
    },
    query: () => 0,
  });
  const replica = new AppliedMachine(machine);
  const replies = [false, false, true, false].map((freezes, n) => replica.propose(`k${n}`, freezes));
  assert.equal(replies, ['1k0', '1k1', 'k2', '1k3']);
});

test('a command of an earlier release sees the same fields in its context, and its timers are reported', () => {
  const machine = defineMachine({
    init: () => ({}),
    apply(_, __, context) {
      context.setTimer('t', 5);
      return Object.keys(context).join();
    },
    onTimer() {},
    query: () => '',
  });
  const [replica, warnings] = withWarnings(() => new AppliedMachine(machine));
  assert.match(replica.propose('k', 0) as string, /key,setTimer/);
  assert.equal(warnings, []);
  assert.is(replica.protocol.decodeReply(replica.apply(json.encode(0))[0]), 'logTimeMs,random,version,options');
  assert.match(warnings.join(), /has no routing key/);
});

test.run();
