/** Messages between the shards of a store-backed machine, with the test in the place of the relay. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Schema } from '../../../../src/api/codecs/codecs.ts';
import { groupOfKey } from '../../../../src/api/routing.ts';
import type { SynodError } from '../../../../src/base/errors.ts';
import { defineMachine, type StoreContext } from '../../../../src/machine/define-machine.ts';
import type { StoreState } from '../../../../src/machine/definition/store-state.ts';
import { readRange } from '../../../../src/wire/kv/decode.ts';
import { encodeRange } from '../../../../src/wire/kv/encode.ts';
import { RESERVED_BYTES, sidecarPrefix } from '../../../../src/wire/kv/layout.ts';
import {
  ABSENT,
  DONE,
  encodeHold,
  encodeOperation,
  encodeRelease,
  encodeTrim,
  HELD,
  MALFORMED,
  OP_REMOVE,
  OP_RETRY,
  UNSUPPORTED,
  WAITING,
} from '../../../../src/wire/kv/message-commands.ts';
import { rangeOfKind } from '../../../../src/wire/kv/message-format.ts';
import { encodeRequest, REQUEST_REPLY_HEADER_BYTES } from '../../../../src/wire/kv/request.ts';
import { RESERVED_FAILED } from '../../../../src/wire/kv/reserved-kinds.ts';
import { ABE, ANN, BOB, MessageShard, SHARDS } from '../../../support/message-shards.ts';

const test = suite('machine/messages/messaging');

/** What a key does with a command, besides recording it. */
interface Order {
  n?: number;
  sends?: [string, Order][];
  jobs?: [string, unknown, object?][];
  throws?: string | number;
  padding?: string;
  timer?: Order;
}

function obey(state: StoreState, order: Order, { sender, send, enqueue, setTimer }: StoreContext<Order>): void {
  state.put('log', [...(state.get('log') ?? []), `${order.n} from ${sender}`].slice(-10));
  for (const [to, next] of order.sends ?? []) send(to, next);
  for (const [queue, job, options] of order.jobs ?? []) enqueue(queue, job, options);
  if (order.timer !== undefined) setTimer('later', 1, order.timer);
  if (order.throws === 'bug') throw new TypeError('x is not a function');
  if (order.throws === 'plain') throw new Error('no');
  if (order.throws !== undefined) throw Object.assign(new Error('no'), { code: order.throws });
}

function machineWith(more: object = {}) {
  return defineMachine({
    state: 'store',
    apply: obey,
    onTimer: (state, { value }, context) => obey(state, value, context),
    query: (state, name: string) => state.get(name) ?? [],
    ...more,
  });
}

const obedient = machineWith();
const takesReturns = machineWith({
  onReturn: (state: StoreState, returned: object) => state.put('returns', [...(state.get('returns') ?? []), returned]),
});

const shardsOf = (machine = obedient): MessageShard[] => [0, 1].map((shard) => new MessageShard(machine, shard));
const toBob = (...numbers: number[]): Order => ({ sends: numbers.map((n) => [BOB, { n }]) });
const fromAnn = (...numbers: number[]): string[] => numbers.map((n) => `${n} from ${ANN}`);
const failsWith = (code: string, text: RegExp) => (error: SynodError) =>
  error.code === code && text.test(error.message);

function entriesOf(shard: MessageShard, { from, to }: { from: Uint8Array; to: Uint8Array }) {
  return readRange(shard.apply(Buffer.concat([sidecarPrefix(), encodeRange(from, to)]))[0]).entries;
}

test('U1: a message commits with its command, and is discarded with it', () => {
  const [source, target] = shardsOf();
  assert.throws(() => source.propose(ANN, { ...toBob(1), throws: 'NO' }));
  source.propose(ANN, { n: 0 });
  assert.is(source.messages.outbox.pending, 0);
  source.propose(ANN, toBob(2));
  source.relayTo(target);
  assert.equal(target.read(BOB, 'log'), fromAnn(2));
});

test('U1: a message enters the digest of its command, and its effects that of the delivery', () => {
  const digests = [1, 2].map((n) => {
    const [source, target] = shardsOf();
    source.propose(ANN, toBob(n));
    const sent = source.applier.digest;
    source.relayTo(target);
    return [sent, target.applier.digest];
  });
  assert.is.not(digests[0][0], digests[1][0]);
  assert.is.not(digests[0][1], digests[1][1]);
});

test('U1: a bad argument refuses the sender, and names the value', () => {
  const [source] = shardsOf();
  const refuses = (order: unknown, text: RegExp): void =>
    assert.throws(() => source.propose(ANN, order), failsWith('ERR_SYNOD_REJECTED', text), String(text));
  refuses({ sends: [[7, {}]] }, /routing key for send.*got 7/);
  refuses({ sends: [['', {}]] }, /Invalid key/);
  refuses({ sends: [['a}b', {}]] }, /"a}b".*stray/);
  refuses({ sends: [[BOB, { padding: 'x'.repeat(70_000) }]] }, /70014 bytes, and the limit is 65536/);
  refuses({ jobs: [['', 1]] }, /Invalid queue.*got ''/);
  refuses({ jobs: [['q', 'x'.repeat(70_000)]] }, /The job has 70002 bytes/);
  refuses({ jobs: [['q', 1, { delay: 5 }]] }, /expected { delayMs }, got { delay: 5 }/);
  refuses({ jobs: [['q', 1, { delayMs: -1 }]] }, /Invalid delayMs.*got -1/);
  assert.is(source.messages.outbox.pending, 0);
});

test('U1: a message is checked against the schema, and carries its output', () => {
  const validate = (order: Order) =>
    order.n === 13 ? { issues: [{ message: 'unlucky' }] } : { value: { n: 5, ...order } };
  const command = { '~standard': { version: 1, vendor: 'test', validate } } as Schema<Order>;
  const [source, target] = shardsOf(machineWith({ command }));
  assert.throws(() => source.propose(ANN, toBob(13)), failsWith('ERR_SYNOD_REJECTED', /unlucky/));
  source.propose(ANN, { sends: [[`cart{${BOB}}`, {}]] });
  source.relayTo(target);
  assert.equal(target.read(BOB, 'log'), fromAnn(5));
});

test('a message within a shard is applied later too, and a timer can send', () => {
  const [source] = shardsOf();
  source.propose(ANN, { timer: { sends: [[ABE, { n: 1 }]] } });
  source.logTimeMs = 5;
  source.apply();
  assert.equal(source.read(ABE, 'log'), []);
  source.relayTo(source);
  assert.equal(source.read(ABE, 'log'), fromAnn(1));
});

test('U2: the numbers of a channel continue after a restart of either end', () => {
  const [source, target] = shardsOf();
  source.propose(ANN, toBob(1, 2));
  const [late] = source.collect(1);
  source.relayTo(target);
  source.propose(ANN, toBob(3));
  for (const shard of [source, target]) shard.restart(obedient);
  assert.equal([source.messages.outbox.sent, source.messages.outbox.pending], [3, 1]);
  source.propose(ANN, toBob(4));
  target.run(late);
  source.relayTo(target);
  assert.equal(target.read(BOB, 'log'), fromAnn(1, 2, 3, 4));
  assert.equal([target.messages.lost, target.messages.orphaned], [0, 0]);
});

test('U3: repeated, overlapping and early deliveries change nothing', () => {
  const [source, target] = shardsOf();
  source.propose(ANN, toBob(1, 2, 3));
  const [first, second, third] = source.collect(1);
  assert.is(target.run(second).status, WAITING);
  assert.is(source.run(first).status, MALFORMED);
  for (const command of [first, first, third, second, first]) target.run(command);
  assert.equal(target.read(BOB, 'log'), fromAnn(1, 2));
  source.relayTo(target);
  assert.equal(target.read(BOB, 'log'), fromAnn(1, 2, 3));
});

test('U4: a trim removes only what the target has applied, and leaves one key per channel', () => {
  const [source, target] = shardsOf();
  source.propose(ANN, toBob(...Array(2500).keys()));
  const { cursor } = target.run(source.collect(1)[0]);
  for (let i = 0; i < 2; i++) source.run(encodeTrim(1, cursor));
  assert.is(source.messages.outbox.pending, 2499);
  source.run(encodeTrim(1, target.run(source.collect(1, 1 << 20)[0]).cursor));
  assert.equal([source.messages.outbox.pending, source.messages.outbox.targets.size], [0, 0]);
  assert.equal([source.machine.store?.storeKeys(), target.machine.store?.storeKeys()], [2, 2]);
});

test('U5: a refusal returns its code and not its text, and undoes the writes and messages of the receiver', () => {
  const [source, target] = shardsOf(takesReturns);
  const orders: Order[] = ['CLOSED', 404, 'plain', 'bug'].map((throws) => ({ throws, sends: [[ANN, { n: 9 }]] }));
  source.propose(ANN, { n: 0, sends: [...orders, { n: 1 }].map((order) => [BOB, order]) });
  source.relayTo(target);
  target.relayTo(source);
  const codes = ['CLOSED', 404, 'ERR_SYNOD_REJECTED', 'ERR_SYNOD_MACHINE_FAILED'];
  assert.equal(
    source.read(ANN, 'returns'),
    orders.map((command, i) => ({ to: BOB, command, error: { code: codes[i] } })),
  );
  assert.equal([source.read(ANN, 'log'), target.read(BOB, 'log')], [['0 from undefined'], fromAnn(1)]);
  assert.is(source.messages.failed, 0);
});

test('U5: a return that is not taken is kept across a restart, until it is retried or removed', () => {
  const [source, target] = shardsOf();
  source.propose(ANN, { sends: [1, 2].map((n) => [BOB, { n, throws: 'NO' }]) });
  source.relayTo(target);
  target.relayTo(source);
  source.restart(obedient);
  assert.is(source.messages.failed, 2);
  const ids = entriesOf(source, rangeOfKind(RESERVED_FAILED)).map(({ key }) => key.subarray(RESERVED_BYTES));
  const operations = [OP_REMOVE, OP_RETRY, OP_RETRY].map((op, i) => encodeOperation(op, [], ids[Math.min(i, 1)]));
  assert.equal(
    operations.map((command) => source.run(command).status),
    [DONE, DONE, ABSENT],
  );
  target.restart(
    machineWith({
      apply: (state: StoreState, { n }: Order, context: StoreContext) => obey(state, { n: n ?? 0 }, context),
    }),
  );
  source.relayTo(target);
  assert.equal([target.read(BOB, 'log'), source.messages.failed], [fromAnn(2), 0]);
});

test('U6: a message waits until its target has the version that sent it', () => {
  const [source, target] = shardsOf(machineWith({ version: 2 }));
  source.propose(ANN, toBob(1));
  source.switchTo(2);
  source.propose(ANN, toBob(2));
  source.relayTo(target);
  assert.equal([target.read(BOB, 'log'), source.messages.outbox.pending], [fromAnn(1), 1]);
  target.switchTo(2);
  source.relayTo(target);
  assert.equal(target.read(BOB, 'log'), fromAnn(1, 2));
});

test('U6: a backlog refuses the sends of callers retryably, and in a log of release 0.6 later those of handlers', () => {
  const padding = 'x'.repeat(60_000);
  const flood = (state: StoreState, order: Order, context: StoreContext): void => {
    obey(state, order, context);
    for (let i = 0; i < (order.n ?? 0); i++) context.send(BOB, { padding });
  };
  const [source, target] = shardsOf(
    machineWith({ apply: flood, onReturn: takesReturns.definition['onReturn' as 'init'] }),
  );
  assert.throws(() => source.propose(ANN, { n: 300 }), failsWith('ERR_SYNOD_REJECTED', /Split it/));
  source.propose(ANN, { n: 270 });
  const request = encodeRequest(
    new Uint8Array(16),
    new Uint8Array(8),
    1000,
    source.protocol.encodeCommand(ANN, { n: 20 }),
  ).slice();
  const sendRequest = () => source.protocol.decodeReply(source.apply(request)[0].subarray(REQUEST_REPLY_HEADER_BYTES));
  assert.throws(sendRequest, failsWith('ERR_SYNOD_FULL', /270 pending and 0 failed/));
  source.propose(ANN, { n: 0 });
  target.propose(BOB, { sends: [200, 100].map((n) => [ANN, { n }]) });
  target.relayTo(source);
  assert.is(source.messages.outbox.pending, 471);
  source.relayTo(target);
  assert.equal(target.read(BOB, 'returns'), [{ to: ANN, command: { n: 100 }, error: { code: 'ERR_SYNOD_FULL' } }]);
  sendRequest();
  assert.is(source.messages.outbox.pending, 20);
});

test('U7: a job is added once to its queue, with an id of its own', () => {
  const shards = shardsOf();
  const target = shards[groupOfKey('mails', SHARDS)];
  for (const job of [1, 2]) shards[0].propose(ANN, { jobs: [['mails', { job }]] });
  const commands = shards[0].collect(target.shard);
  for (const command of [...commands, ...commands]) target.run(command);
  const under = (name: string) => {
    const from = Buffer.from(`\xffsynod\0queue\0mails\0${name}/`, 'latin1');
    return entriesOf(target, { from, to: Buffer.concat([from, Uint8Array.of(0xff)]) });
  };
  assert.equal(
    under('job').map(({ value }) => Buffer.from(value).toString()),
    ['{"job":1}', '{"job":2}'],
  );
  assert.equal([under('id').length, under('wait').length], [2, 2]);
});

test('U8: nothing is sent or delivered in a batch that a member of release 0.5 may apply', () => {
  const [source, target] = shardsOf();
  source.propose(ANN, toBob(1));
  source.hasCurrentRules = target.hasCurrentRules = false;
  assert.throws(() => source.propose(ANN, toBob(2)), failsWith('ERR_SYNOD_REJECTED', /needs release 0.6/));
  assert.is(target.run(source.collect(1)[0]).status, UNSUPPORTED);
  assert.equal([source.messages.outbox.pending, target.machine.store?.storeKeys()], [1, 0]);
});

test('a hold stops deliveries and trims until it is released or expires', () => {
  const [source, target] = shardsOf();
  const id = Uint8Array.of(1);
  source.propose(ANN, toBob(1));
  const [command] = source.collect(1);
  for (const shard of [source, target]) shard.run(encodeHold(id, 100));
  assert.is(target.run(command).status, HELD);
  assert.is(target.run(encodeRelease(id)).status, DONE);
  const trim = encodeTrim(1, target.run(command).cursor);
  assert.equal([source.run(trim).status, source.messages.outbox.pending], [HELD, 1]);
  source.logTimeMs = 100;
  assert.equal([source.run(trim).status, source.run(encodeRelease(id)).status], [DONE, ABSENT]);
});

test('after a source has lost writes, its new messages arrive, and the forgotten ones are counted', () => {
  const [source, target] = shardsOf();
  const [older] = shardsOf();
  for (const shard of [source, older]) shard.propose(ANN, toBob(1));
  source.propose(ANN, toBob(2, 3));
  source.relayTo(target);
  older.downtimeMs = 1000;
  older.propose(ANN, toBob(4));
  older.relayTo(target);
  target.restart(obedient);
  assert.equal(target.read(BOB, 'log'), fromAnn(1, 2, 3, 4));
  assert.equal([target.messages.orphaned, target.messages.lost, older.messages.outbox.pending], [2, 0, 0]);
});

test('a source that has lost writes and whose clock is behind drops nothing beyond the cursor', () => {
  const [source, target] = shardsOf();
  const [older] = shardsOf();
  source.downtimeMs = 1000;
  source.propose(ANN, toBob(1));
  source.relayTo(target);
  older.propose(ANN, toBob(2, 3));
  older.relayTo(target);
  older.restart(obedient);
  older.propose(ANN, toBob(4));
  older.relayTo(target);
  assert.equal([target.read(BOB, 'log'), target.messages.orphaned], [fromAnn(1, 2, 3, 4), 1]);
});

test('after a target has lost writes, later messages arrive, and the lost ones are counted', () => {
  const [source, target] = shardsOf();
  const [, older] = shardsOf();
  source.propose(ANN, toBob(1, 2));
  source.relayTo(target);
  source.propose(ANN, toBob(3));
  source.relayTo(older);
  assert.equal([older.read(BOB, 'log'), older.messages.lost], [fromAnn(3), 2]);
});

test('the messages of one delivery get different random numbers', () => {
  const apply = (state: StoreState, order: Order, context: StoreContext): void => {
    obey(state, order, context);
    state.put('numbers', [...(state.get('numbers') ?? []), context.random()]);
  };
  const [source, target] = shardsOf(machineWith({ apply }));
  source.propose(ANN, toBob(1, 2, 3));
  source.relayTo(target);
  assert.is(new Set(target.read(BOB, 'numbers') as number[]).size, 3);
});

test('send takes the commands that propose takes', () => {
  const command = { '~standard': { version: 1, vendor: 'test', validate: (value) => ({ value }) } } as Schema<{
    type: 'add';
    n: number;
  }>;
  const typed = defineMachine({
    state: 'store',
    command,
    apply: {
      add(_state, { n }, { send, sender }) {
        if (sender === undefined) send(BOB, { type: 'add', n });
        // @ts-expect-error: the schema has no such command
        if (n < 0) send(BOB, { type: 'subtract', n });
      },
    },
    onReturn: (state, { command }) => state.put('returned', command.n.toFixed()),
    query: () => null,
  });
  const source = new MessageShard(typed, 0);
  source.propose(ANN, { type: 'add', n: 1 });
  assert.is(source.messages.outbox.pending, 1);
});

test.run();
