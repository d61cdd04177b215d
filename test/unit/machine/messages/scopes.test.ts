/** Which keys a handler can reach, and which of its results become commands, under the latest rules and earlier ones. */
import { throws } from 'node:assert/strict';
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import {
  LATEST_LEVEL,
  LATEST_RULES,
  RULES_13,
  RULES_14,
  rulesOf,
  TRANSACTION_RULES,
} from '../../../../src/base/rules.ts';
import { combineMachines } from '../../../../src/machine/combine-machines.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import type { Handlers } from '../../../../src/machine/definition/machine-definition.ts';
import { refusal } from '../../../../src/machine/definition/refusal.ts';
import { atomicProtocol } from '../../../../src/machine-calls/atomic-calls.ts';
import { encodeOperation, OP_RETRY } from '../../../../src/wire/kv/message-commands.ts';
import { typedProtocol } from '../../../../src/wire/typed-protocol.ts';
import { withWarnings } from '../../../support/machine-warnings.ts';
import { MessageShard } from '../../../support/message-shards.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: the tests also pass values of the wrong types
type Any = any;

const test = suite('machine/messages/scopes');
const KEY = 'ERR_SYNOD_KEY';
const RULES_OF_014 = rulesOf(RULES_14, true);
/** Encodes any key as it is. */
const UNCHECKED = typedProtocol({});

/** Returns the code or the class of what `run` throws. */
function attempt(run: () => unknown): string {
  try {
    run();
    return 'done';
  } catch (error) {
    return (error as Any).code ?? (error as Error).name;
  }
}

const note = (state: Any, entry: unknown): void => state.put('log', [...(state.get('log') ?? []), entry]);

function machineWith(transactions: boolean | 'partitioned', version = 1, more: Any = {}): Any {
  const apply: Handlers<Any, Any> = {
    send: (_state, { to, message = { type: 'note' }, options }, { send }) =>
      attempt(() => send(to, message, options === 'unset' ? { partition: undefined } : options)),
    call: (_state, { to }, { call }) => attempt(() => call(to, { type: 'note' })),
  };
  const onMessage: Handlers<Any, Any> = {
    note: (state, _message, { sender }) => note(state, sender),
    answer: (_state, { result }) => result,
    reply: (_state, { result }, { send, sender }) => send(sender, result),
    forward(state, { to }, { send, sender }) {
      const outcome = attempt(() => send(to ?? sender, { type: 'note' }));
      note(state, outcome);
    },
    refuse() {
      throw refusal('NO');
    },
  };
  const item = defineMachine({
    ...{ state: 'store', apply, ...more, onMessage: { ...onMessage, ...more.onMessage } },
    onReturn: (_state: Any, { to }: Any, { send }: Any) => send(to, { type: 'note' }),
    query: (state: Any, to: Any, { read }: Any) => (to === 0 ? (state.get('log') ?? []) : attempt(() => read(to, 0))),
  });
  const other = defineMachine({ state: 'store', apply: {}, query: () => null, onMessage: { rare() {} } });
  return combineMachines({ name: 'scopes', version, transactions, kinds: { '': item, 'other:': other } } as Any);
}

function open(transactions: boolean | 'partitioned', rules = LATEST_RULES): MessageShard {
  const shard = new MessageShard(machineWith(transactions), 0, 1);
  shard.switchTo(1);
  shard.raiseRules(rules);
  return shard;
}

function deliver(shard: MessageShard): void {
  while (shard.messages.outbox.pending > 0) shard.relayTo(shard);
}

function send(shard: MessageShard, from: string, to: string, message?: object, options?: unknown): unknown {
  const outcome = shard.propose(from, { type: 'send', to, message, options });
  deliver(shard);
  return outcome;
}

test('no key with a brace is taken from a caller, a payload or a handler', async () => {
  const shard = open(true);
  const part = fc.constantFrom('', 'ann', 'ü', '{', '}', '{ann}');
  const keys = fc.tuple(part, fc.constantFrom('{', '}'), part).map((parts) => parts.join(''));
  await fc.assert(
    fc.property(keys, (to) => {
      const command = { type: 'send', to: 'ann' };
      throws(() => shard.propose(to, command), { code: KEY, message: /encodeURIComponent/ });
      throws(() => shard.read(to), { code: KEY });
      const [reply] = shard.apply(UNCHECKED.encodeCommand(to, command));
      throws(() => UNCHECKED.decodeReply(reply), { machineCode: KEY });
      const entries = ['ann', to].map((key) => [key, command]);
      const [joined] = shard.apply(atomicProtocol(UNCHECKED).encodeCommand('', entries));
      throws(() => atomicProtocol(UNCHECKED).decodeReply(joined), { machineCode: KEY, entry: 1 });
      const inner = ['send', 'call'].map((type) => shard.propose('bob', { type, to }));
      assert.equal([...inner, shard.read('bob', to), shard.messages.outbox.sent], [KEY, KEY, KEY, 0]);
    }),
    { numRuns: 40 },
  );
});

test('earlier rules reduce a key to its tag, and what they have sent arrives under later ones', () => {
  const shard = open(true, TRANSACTION_RULES);
  for (const type of ['call', 'send']) assert.is(shard.propose('bob', { type, to: 'x{ann}', options: 7 }), 'done');
  assert.is(shard.propose('bob', { type: 'send', to: 'x}' }), KEY);
  const ask = { type: 'send', to: 'ann', message: { type: 'answer', result: { type: 'forward', to: 'cy' } } };
  assert.is(UNCHECKED.decodeReply(shard.apply(UNCHECKED.encodeCommand('a{b', ask))[0]), 'done');
  shard.raiseRules(RULES_OF_014);
  deliver(shard);
  assert.equal([shard.read('ann'), shard.read('cy')], [['bob', 'bob'], ['a{b']]);
});

test('send leaves its partition only through a valid option', () => {
  const shard = open('partitioned');
  for (const to of ['{b}k', '{a}k', 'k{b}']) assert.is(send(shard, '{a}ann', to), KEY);
  for (const partition of ['', 'b}k', '{b}', 7, null])
    assert.is(send(shard, '{a}ann', 'k', undefined, { partition }), KEY);
  assert.is(send(shard, '{a}ann', '{b}k', undefined, { partition: 'b' }), KEY);
  assert.is(send(shard, '{a}ann', 'k', undefined, 'unset'), KEY);
  for (const options of ['b', null, { partion: 'b' }])
    assert.is(send(shard, '{a}ann', 'k', undefined, options), 'TypeError');
  assert.is(send(open(true), 'ann', 'k', undefined, { partition: 'b' }), 'TypeError');
  assert.is(shard.messages.outbox.sent, 0);
  for (const partition of ['a', 'b']) send(shard, '{a}ann', 'k', undefined, { partition });
  assert.equal([shard.read('{a}k'), shard.read('{b}k')], [['ann'], ['{a}ann']]);
});

test('under earlier rules, the option has the same effect as a whole key', () => {
  const [one, other] = [open('partitioned', TRANSACTION_RULES), open('partitioned', TRANSACTION_RULES)];
  one.propose('{a}ann', { type: 'send', to: '{b}k' });
  other.propose('{a}ann', { type: 'send', to: 'k', options: { partition: 'b' } });
  assert.equal([other.writesDigests, other.collect(0)], [one.writesDigests, one.collect(0)]);
  assert.is(one.collect(0).length, 1);
});

test('a handler reaches the key that its message or return came from, and no other of that partition', () => {
  const shard = open('partitioned');
  const toB = (message: object) => send(shard, '{a}ann', 'k', message, { partition: 'b' });
  toB({ type: 'forward' });
  toB({ type: 'reply', result: { type: 'note' } });
  toB({ type: 'forward', to: '{a}bob' });
  toB({ type: 'refuse' });
  assert.equal(shard.read('{a}ann'), ['{b}k', '{b}k']);
  assert.equal(shard.read('{b}k'), ['done', KEY, '{a}ann']);
  assert.is(send(shard, '{b}k', '{a}ann'), KEY, 'the permission ends with the message');
});

test("under earlier rules, a result becomes a command only if the sender's kind has a handler for its type", () => {
  for (const rules of [RULES_OF_014, rulesOf(RULES_13, true), TRANSACTION_RULES]) {
    const shard = open(true, rules);
    const results = [5, null, 'note', { balance: 1 }, { type: 'gold' }, { type: 'toString' }, { type: 'rare' }];
    for (const result of results) send(shard, 'ann', 'bob', { type: 'answer', result });
    // Before 0.13, each goes on to the receiver's onReturn.
    assert.equal(shard.read('ann'), rules === TRANSACTION_RULES ? results.map(() => 'bob') : []);
    send(shard, 'cy', 'bob', { type: 'answer', result: { type: 'note' } });
    assert.equal(shard.read('cy'), ['bob']);
    // 0.13 drops the other replies.
    assert.equal(
      shard.failed().map(({ id: _id, ...failed }) => failed),
      results
        .slice(rules === RULES_OF_014 ? 4 : 7)
        .map((command) => ({ from: 'bob', to: 'ann', command, code: 'ERR_SYNOD_VALUE' })),
    );
  }
});

test('a reply of 0.14 without a handler passes no schema, and stays with the key that has returned it, also after a retry', () => {
  const validate = (value: Any) => (value.type === 'send' ? { value } : { issues: [{ message: 'unknown' }] });
  const command = { '~standard': { version: 1, vendor: 'test', validate } };
  const [shard, warnings] = withWarnings(() => new MessageShard(machineWith('partitioned', 1, { command }), 0, 1));
  shard.raiseRules(RULES_OF_014);
  shard.switchTo(1);
  for (const options of [undefined, { partition: 'b' }])
    send(shard, '{a}ann', 'bob', { type: 'answer', result: { type: 'gold' } }, options);
  assert.equal(
    shard.failed().map(({ from, to }) => `${from} ${to}`),
    ['{a}bob {a}ann', '{b}bob {a}ann'],
  );
  const failed = shard.failed();
  shard.raiseRules(LATEST_RULES);
  for (const { id } of failed) shard.run(encodeOperation(OP_RETRY, [], id));
  deliver(shard);
  assert.equal([shard.failed(), shard.read('{a}ann'), warnings.length], [failed, [], 1]);
  assert.match(warnings[0], /no handler for this reply, whose type is "gold"/);
});

test('a single function as apply takes a result without a type, unless that may be meant for call', () => {
  const asker = defineMachine({
    state: 'store',
    apply: (state: Any, command: Any, { send, sender }: Any) =>
      sender === undefined ? send('bob', { type: 'answer', result: command }) : note(state, command),
    onReturn: (state: Any, { error }: Any) => note(state, error.code),
    query: (state: Any) => state.get('log'),
  });
  const onMessage = { answer: (_state: Any, { result }: Any) => result };
  const kinds = { ann: asker, bob: defineMachine({ state: 'store', apply: {}, onMessage, query: () => null }) };
  const results = [5, null, { units: 2 }, { type: 'done' }];
  const refused = [...Array(3).fill('ERR_SYNOD_MACHINE_FAILED'), { type: 'done' }];
  for (const [transactions, rules, expected] of [
    [false, RULES_14, results],
    [true, TRANSACTION_RULES, results],
    [true, RULES_OF_014, refused],
    ['partitioned', RULES_14, refused],
    // What 0.14 has delivered is now a bug, and the rest is dropped.
    [false, LATEST_LEVEL, Array(4).fill(refused[0])],
    [true, LATEST_RULES, [refused[0]]],
    ['partitioned', LATEST_LEVEL, [refused[0]]],
  ] as const) {
    const shard = new MessageShard(combineMachines({ name: 'asking', version: 1, transactions, kinds } as Any), 0, 1);
    shard.raiseRules(rules);
    const key = transactions === 'partitioned' ? '{a}ann' : 'ann';
    for (const result of results) {
      shard.propose(key, result);
      deliver(shard);
    }
    assert.equal(shard.read(key), expected);
  }
});

test("the id that a message's handler returns from enqueue is not sent back, and does not fail the message", () => {
  const asker = defineMachine({
    state: 'store',
    apply: (state: Any, command: Any, { send, sender }: Any) =>
      sender === undefined ? send('bob', { type: 'work' }) : note(state, command),
    onReturn: (state: Any, { error }: Any) => note(state, error.code),
    query: (state: Any) => state.get('log') ?? [],
  });
  const onMessage = { work: (_state: Any, _command: Any, { enqueue }: Any) => enqueue('mail', 1) };
  const kinds = { ann: asker, bob: defineMachine({ state: 'store', apply: {}, onMessage, query: () => null }) };
  for (const transactions of [false, true]) {
    const shard = new MessageShard(combineMachines({ name: 'asking', version: 1, transactions, kinds } as Any), 0, 1);
    shard.raiseRules(transactions ? LATEST_RULES : LATEST_LEVEL);
    shard.propose('ann', null);
    deliver(shard);
    assert.equal(shard.read('ann'), []);
  }
});

test('under the rules of 0.14, new code keeps a reply for which only it has a handler as failed, and a retry delivers it', () => {
  const next = machineWith(true, 2, {
    onMessage: { gold: (state: Any) => note(state, 'gold') },
    requiredVersion: ({ type }: Any) => (type === 'gold' ? 2 : 1),
  });
  const shard = open(true, RULES_OF_014);
  shard.restart(next);
  const ask = (type: string) => send(shard, 'ann', 'bob', { type: 'answer', result: { type } });
  ask('gold');
  ask('note');
  // An early retry must not lead the reply to onReturn, which would send Ann a note.
  shard.run(encodeOperation(OP_RETRY, [], shard.failed()[0].id));
  deliver(shard);
  shard.switchTo(2);
  ask('gold');
  assert.equal(shard.read('ann'), ['bob', 'gold']);
  shard.raiseRules(LATEST_RULES);
  shard.run(encodeOperation(OP_RETRY, [], shard.failed()[0].id));
  deliver(shard);
  assert.equal([shard.read('ann'), shard.messages.failed], [['bob', 'gold', 'gold'], 0]);
});

test.run();
