/** The rules of `proposeAtomic` and `readAtomic`, from the caller's encoding to one replica's applier. */
import { rejects, throws } from 'node:assert/strict';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LATEST_LEVEL, TRANSACTION_RULES } from '../../../../src/base/rules.ts';
import { combineMachines } from '../../../../src/machine/combine-machines.ts';
import { CommandGate, commandMayGrow } from '../../../../src/machine/hosting/command-gate.ts';
import { checkedEntries, type Entry } from '../../../../src/machine-calls/atomic-calls.ts';
import { proposeValue } from '../../../../src/machine-calls/machine-call.ts';
import { ATOMIC_REFUSED, FIRST_ENTRY_AT } from '../../../../src/wire/atomic-protocol.ts';
import { TypedReceiver } from '../../../../src/wire/typed-protocol.ts';
import { add, atomicCallsTo, bankWith, payloadOf, SINGLE, senderTo } from '../../../support/atomic-bank.ts';
import { MessageShard, withSmallBacklog } from '../../../support/message-shards.ts';

const test = suite('machine/store-backed: transactions');

function open(machine = bankWith(), { shards = 1, rules = TRANSACTION_RULES } = {}) {
  const shard = new MessageShard(machine, 0, shards);
  shard.raiseRules(rules);
  const calls = atomicCallsTo(shard);
  const propose = (entries: Entry[], id?: string) => calls.propose(entries, id === undefined ? {} : { id });
  const read = (...keys: string[]) =>
    calls.read(
      keys.map((key) => [key, null]),
      {},
    );
  return { shard, calls, propose, read };
}
const ANYWHERE = { isShardOf: () => true };
const many = (length: number): Entry[] => Array.from({ length }, (_, i) => add(`k${i}`, 1));

test('all entries take effect or none, and a refusal names its entry', async () => {
  const { propose, read, calls } = open();
  assert.equal(await propose([add('ann', 5), add('bob', 2)]), [5, 2]);
  await rejects(propose([add('ann', 3), add('bob', -3)]), {
    code: 'ERR_SYNOD_REJECTED',
    machineCode: 'FUNDS',
    machineData: 2,
    entry: 1,
  });
  await rejects(propose([add('ann', 1), add('bob', 1, 'n'.repeat(1023)), add('cy', 1)]), { entry: 1 });
  const fill = (key: string): Entry => [key, { type: 'fill', size: 600_000 }];
  await rejects(propose([fill('ann'), fill('bob'), add('cy', 1)]), { message: /writes more than/, entry: 1 });
  assert.equal(await read('ann', 'bob', 'cy'), [{ balance: 5 }, { balance: 2 }, {}]);
  await rejects(
    calls.read(
      [
        ['ann', null],
        ['bob', 'throw'],
      ],
      {},
    ),
    { code: 'ERR_SYNOD_REJECTED', machineCode: 'QUERY', machineData: 7, entry: 1 },
  );
});

test('timers, messages and jobs commit with the last entry', async () => {
  const { shard, propose, read } = open();
  const effects = ['ann', 'bob'].map((key): Entry => [key, { type: 'effects' }]);
  const outcome = async (): Promise<unknown> => {
    shard.logTimeMs += 20;
    shard.apply();
    shard.relayTo(shard);
    return [await read('ann', 'bob', 'inbox'), shard.countJobs('jobs')];
  };
  await rejects(propose([...effects, add('cy', -1)]));
  assert.equal(await outcome(), [[{}, {}, {}], 0]);
  await propose(effects);
  assert.equal(await outcome(), [[{ rang: 1 }, { rang: 1 }, { ann: 1, bob: 1 }], 2]);
});

test('entries with the same key share their pending writes, and others do not', async () => {
  const names = (key: string): Entry => [key, { type: 'names' }];
  const entries = [add('ann', 5), names('ann'), add('an', 1, 'other'), names('an'), add('ann', -2), names('ann')];
  assert.equal(await open().propose(entries), [5, ['balance'], 1, ['other'], 3, ['balance']]);
});

test('entries have one time, their own keys, no sender, and random numbers that continue', async () => {
  const keys = ['ann', 'bob', 'ann'];
  const [one, other] = [open(), open()];
  const replies = (await one.propose(keys.map((key) => [key, { type: 'dice' }]))) as unknown[][];
  assert.equal(
    replies.map((reply) => reply.slice(2)),
    keys.map((key) => [key, null, replies[0][4]]),
  );
  assert.is(new Set(replies.flatMap((reply) => reply.slice(0, 2))).size, 6);
  assert.equal(other.shard.propose('ann', { type: 'dice' }), replies[0]);
  assert.equal(one.shard.propose('ann', { type: 'dice' }), other.shard.propose('ann', { type: 'dice' }));
});

test('a single command stores what the shortest transaction stores', async () => {
  const [one, other] = [open(), open()];
  for (const entry of [add('ann', 5), ['ann', { type: 'effects' }] as const]) {
    assert.equal(await one.propose([entry]), [other.shard.propose(...entry)]);
    assert.equal(one.shard.writesDigests, other.shard.writesDigests);
  }
});

test('transactions share one space of ids, whose fingerprint covers keys, commands and order', async () => {
  const { shard, propose } = open();
  const [ann, bob] = [add('ann', 1), add('bob', 1)];
  for (const _ of [1, 2]) assert.equal(await propose([ann, bob], 'once'), [1, 1]);
  for (const other of [
    [bob, ann],
    [add('abe', 1), bob],
    [ann, add('bob', 2)],
  ])
    await rejects(propose(other, 'once'), /already used for another transaction\./);
  await rejects(propose([ann, add('bob', -2)], 'refused'), { entry: 1 });
  assert.is(await proposeValue(senderTo(shard), SINGLE, new TypedReceiver(() => SINGLE), ...bob, { id: 'once' }), 2);
  await rejects(propose([ann, add('bob', -2)], 'refused'), { entry: 1, machineData: 1 });
});

test('an empty call, an unknown or private type and a full backlog do not use up the id', async () => {
  const { propose, read } = open(withSmallBacklog(bankWith()));
  const large: Entry = ['bob', { type: 'effects', size: 1200 }];
  await propose([large]);
  assert.equal([await propose([], 'id'), await read()], [[], []]);
  for (const type of ['unknown', 'note'])
    await rejects(propose([add('ann', 1), ['bob', { type }]], 'id'), { message: /no handler/, entry: 1 });
  await rejects(propose([add('ann', 1), large], 'id'), { code: 'ERR_SYNOD_FULL', entry: 1 });
  assert.equal(await propose([add('ann', 1)], 'id'), [1]);
});

test('several shards refuse both calls', async () => {
  const { shard, propose, read } = open(bankWith(), { shards: 2 });
  for (const call of [() => propose(many(1), 'id'), () => propose(many(2), 'id'), () => read('ann')])
    await rejects(call, { code: 'ERR_SYNOD_UPGRADING', message: /one shard/ });
  assert.equal(shard.read('k0'), {});
});

test('applying depends on the level of rules, and not on the option', async () => {
  const { shard, propose } = open(bankWith(), { rules: LATEST_LEVEL });
  await rejects(propose(many(2), 'id'), { code: 'ERR_SYNOD_UPGRADING' });
  shard.raiseRules(TRANSACTION_RULES);
  shard.restart(bankWith({ transactions: false }));
  assert.equal(await propose(many(2), 'id'), [1, 1]);
});

test('each entry is checked as a command is, and the strictest result applies', async () => {
  type Add = { amount: number };
  const validate = (input: Add) =>
    input.amount === 0 ? { issues: [{ message: 'zero' }] } : { value: { ...input, amount: 10 * input.amount } };
  const machine = bankWith({
    command: { '~standard': { validate } },
    requiredVersion: ({ amount }: Add) => amount,
    mayGrow: ({ amount }: Add) => amount > 0,
  });
  const gate = new CommandGate(machine.definition, 'json');
  const of = (...amounts: number[]): Uint8Array => payloadOf(...amounts.map((amount) => add('ann', amount)));
  assert.equal(new Uint8Array(gate.admit(of(1, 2), true, ANYWHERE)), of(10, 20));
  throws(() => gate.admit(of(1, 0), true, ANYWHERE), { code: 'ERR_SYNOD_VALUE', entry: 1 });
  throws(() => gate.admit(payloadOf(add('k'.repeat(1025), 1)), true, ANYWHERE), { code: 'ERR_SYNOD_KEY', entry: 0 });
  throws(() => new CommandGate({ state: 'store' }, 'json').admit(of(1), true, ANYWHERE), /transactions: true/);
  assert.is(gate.requiredVersion(of(1, 3, 2)), 3);
  assert.equal(
    [of(-1, -1), of(-1, 1)].map((payload) => commandMayGrow(machine.definition, payload)),
    [false, true],
  );
  assert.equal(await open(machine).propose([add('ann', 1), add('bob', 2)], 'id'), [10, 20]);
});

test('each entry has the kind of its key at the active version', async () => {
  const card = bankWith({ apply: () => 'card', onMessage: undefined, query: () => 'card' });
  const combination = { name: 'bank', version: 2, kinds: { '': bankWith(), 'card:': card }, since: { 'card:': 2 } };
  throws(() => combineMachines(combination as never), /Move that option/);
  const { shard, propose, read } = open(combineMachines({ ...combination, transactions: true } as never) as never);
  const entries = [add('ann', 1), add('card:1', 1)];
  assert.equal(
    [await propose(entries), await read('ann', 'card:1')],
    [
      [1, 1],
      [{ balance: 1 }, 'card'],
    ],
  );
  shard.switchTo(2);
  assert.equal(await propose(entries), [2, 'card']);
});

test('the caller refuses too many entries, a wrong entry and a wrong option', () => {
  function* endless(): Generator<Entry> {
    for (;;) yield add('ann', 1);
  }
  const check = (entries: unknown, options?: unknown) => () =>
    checkedEntries('proposeAtomic', entries as never, options as never);
  assert.is(check(new Map(many(100)))().length, 100);
  for (const call of [check(many(101)), check(endless()), check('ann'), check([], 'id'), check([], { Id: 'x' })])
    throws(call, { code: 'ERR_SYNOD_CONFIG' });
  throws(check([add('ann', 1), ['bob']]), { code: 'ERR_SYNOD_CONFIG', entry: 1 });
  for (const key of ['', '€'.repeat(342)])
    throws(check([add('ann', 1), add(key, 1)]), { code: 'ERR_SYNOD_KEY', entry: 1 });
  throws(() => checkedEntries('readAtomic', [], { consistancy: 'stale' }), /unknown option; readAtomic takes/);
});

test('the gate and the replica refuse a payload that is cut short or has too many entries', () => {
  const { shard } = open();
  const gate = new CommandGate(bankWith().definition, 'json');
  const whole = payloadOf(...many(2));
  const cuts = [...whole.keys()].filter((length) => length > FIRST_ENTRY_AT && length !== payloadOf(...many(1)).length);
  for (const payload of [payloadOf(...many(101)), ...cuts.map((length) => whole.slice(0, length))]) {
    throws(() => gate.admit(payload, true, ANYWHERE), /malformed/);
    assert.is(shard.apply(payload)[0][0], ATOMIC_REFUSED);
  }
  assert.equal(shard.read('k0'), {});
});

test('a call that is made while another is being encoded does not overwrite it', () => {
  const nested = {
    get n() {
      return payloadOf(...many(3)).length && 1;
    },
  };
  assert.equal(payloadOf(add('ann', 1), ['bob', nested]), payloadOf(add('ann', 1), ['bob', { n: 1 }]));
});

test.run();
