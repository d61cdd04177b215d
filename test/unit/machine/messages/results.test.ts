/** The result of a message's handler goes nowhere, and a handler answers with `send`. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LATEST_RULES, RULES_14, rulesOf } from '../../../../src/base/rules.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { withWarnings } from '../../../support/machine-warnings.ts';
import { MessageShard } from '../../../support/message-shards.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: the machine has no types
type Any = any;

const test = suite('machine/messages/results');
const RULES_OF_014 = rulesOf(RULES_14, true);
const add = (state: Any, amount: number): void => state.put('balance', (state.get('balance') ?? 0) + amount);

/** `finish` ends the handler that receives a payment. */
function bank(finish: (entry: Any, context: Any) => unknown, more: Any = {}): Any {
  return defineMachine({
    ...{ name: 'bank', version: 1, state: 'store', transactions: true, ...more },
    apply: {
      deposit: (state: Any, { amount }: Any) => add(state, amount),
      pay(state: Any, { entry }: Any, { send }: Any) {
        add(state, -30);
        send('bob', { type: 'receive', entry });
      },
      call: (_state: Any, { entry }: Any, { call }: Any) => call('bob', { type: 'receive', entry }),
      ...more.apply,
    },
    onMessage: {
      receive(state: Any, { entry }: Any, context: Any) {
        add(state, 30);
        return finish(entry, context);
      },
    },
    query: (state: Any) => state.get('balance') ?? 0,
  });
}

const returning = (entry: unknown): unknown => entry;
const sending = (entry: unknown, { send, sender }: Any): unknown => send(sender, entry);
const DEPOSIT = { type: 'deposit', amount: 5 };

function open(machine: Any, rules = LATEST_RULES): MessageShard {
  const shard = new MessageShard(machine, 0, 1);
  shard.switchTo(1);
  shard.raiseRules(rules);
  return shard;
}

/** Returns the balances of Ann and Bob, and the codes of the failed messages. */
function pay(shard: MessageShard, entry: unknown): unknown[] {
  shard.propose('ann', { type: 'pay', entry });
  while (shard.messages.outbox.pending > 0) shard.relayTo(shard);
  return [shard.read('ann'), shard.read('bob'), ...shard.failed().map(({ code }) => code)];
}

test('a result that the sender has a handler for is a bug that names send', () => {
  const [shard, warnings] = withWarnings(() => open(bank(returning)));
  assert.equal(pay(shard, DEPOSIT), [-30, 0, 'ERR_SYNOD_MACHINE_FAILED']);
  assert.match(warnings.join(), 'send(sender, reply)');
});

test('any other result is dropped, and fills no backlog', () => {
  for (const entry of [
    { type: 'credit', text: 'x'.repeat(4000) },
    { type: 'toString' },
    { amount: 5 },
    'deposit',
    5,
    null,
  ]) {
    const [shard, warnings] = withWarnings(() => open(bank(returning)));
    assert.equal([pay(shard, entry), shard.messages.outbox.sent, warnings], [[-30, 30], 1, []]);
  }
});

test('call gets every result', () => {
  assert.equal(open(bank(returning)).propose('ann', { type: 'call', entry: DEPOSIT }), DEPOSIT);
});

test('send answers, and a misspelled type is an ordinary refused message', () => {
  assert.equal(pay(open(bank(sending)), DEPOSIT), [-25, 30]);
  assert.equal(pay(open(bank(sending)), { type: 'depost' }), [-30, 30, 'ERR_SYNOD_VALUE']);
});

test('under the rules of 0.14, send has the digests of a returned reply, so the change needs no version', () => {
  const [before, after] = [returning, sending].map((finish) => open(bank(finish), RULES_OF_014));
  for (const shard of [before, after]) assert.equal(pay(shard, DEPOSIT), [-25, 30]);
  assert.equal(after.writesDigests, before.writesDigests);
});

test('until the switch, a handler that only the new code has makes no result a bug', () => {
  const shard = open(bank(returning));
  shard.restart(
    bank(returning, {
      version: 2,
      apply: { credit() {} },
      requiredVersion: ({ type }: Any) => (type === 'credit' ? 2 : 1),
    }),
  );
  assert.equal(pay(shard, { type: 'credit' }), [-30, 30]);
  shard.switchTo(2);
  assert.equal(pay(shard, { type: 'credit' }), [-60, 30, 'ERR_SYNOD_MACHINE_FAILED']);
});

test.run();
