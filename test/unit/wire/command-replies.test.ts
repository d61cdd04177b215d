/** A command that has been applied never fails with a code that means that nothing has changed. */

import { deepStrictEqual, match, strictEqual, throws } from 'node:assert/strict';
import { suite } from 'uvu';
import { type Codec, json } from '../../../src/api/codecs/codecs.ts';
import { structured } from '../../../src/api/codecs/structured-codec.ts';
import type { SynodError } from '../../../src/base/errors.ts';
import { LATEST_LEVEL, LATEST_RULES, RULES_13 } from '../../../src/base/rules.ts';
import { defineMachine } from '../../../src/machine/define-machine.ts';
import { refusal } from '../../../src/machine/definition/refusal.ts';
import { atomicProtocol } from '../../../src/machine-calls/atomic-calls.ts';
import { MachineFailure } from '../../../src/replica/apply/applier.ts';
import { decodeOfCommand } from '../../../src/wire/command-replies.ts';
import { typedProtocol } from '../../../src/wire/typed-protocol.ts';
import { AppliedMachine } from '../../support/applied-machine.ts';
import { withWarnings } from '../../support/machine-warnings.ts';

const test = suite('wire/command-replies');

function sumOf(reply: unknown, codec: Codec<unknown>, level = LATEST_LEVEL): [AppliedMachine, string[]] {
  const machine = defineMachine({
    codec,
    init: () => ({ sum: 0 }),
    apply: (state, amount: number) => [(state.sum += amount), reply][1],
    query: (state) => state.sum,
  });
  const created = withWarnings(() => new AppliedMachine(machine));
  created[0].raiseRules(level);
  return created;
}

function number(value: unknown): number {
  if (typeof value !== 'number') throw new Error(`${JSON.stringify(value)} is not a number.`);
  return value;
}

const numbers: Codec<unknown> = {
  encode: (value) => json.encode(number(value)),
  decode: (bytes) => number(json.decode(bytes)),
};

test("a plain state's reply that any codec refuses is lost, and only the log says why", () => {
  for (const [reply, codec] of [
    [{ secret: new Date(0) }, json],
    [{ secret: new WeakMap() }, structured],
    ['secret', numbers],
  ] as const) {
    const [replica, warnings] = sumOf(reply, codec);
    throws(
      () => replica.propose('k', 5),
      ({ code, message }: SynodError) => code === 'ERR_SYNOD_REPLY_EVICTED' && !message.includes('secret'),
    );
    strictEqual(replica.read('k'), 5);
    match(warnings.join(), /was applied, but its reply cannot be sent/);
    if (codec !== structured) match(warnings.join(), /secret/);
    strictEqual(sumOf(7, codec)[0].propose('k', 5), 7);
  }
});

test('a promise as the reply still stops the shard', () => {
  throws(() => sumOf(Promise.resolve(), json)[0].propose('k', 5), MachineFailure);
});

test('the rules of 0.13 keep their reply', () => {
  throws(() => sumOf(new Date(0), json, RULES_13)[0].propose('k', 5), { code: 'ERR_SYNOD_VALUE' });
});

test('a reply that the caller cannot decode is lost, but a refusal keeps its code', () => {
  const replica = new AppliedMachine(
    defineMachine({
      state: 'store',
      transactions: true,
      apply(_state, amount: number) {
        if (amount < 0) throw refusal('LOW');
        return amount === 0 ? 'nothing' : amount;
      },
      query() {},
    }),
    { shards: 1 },
  );
  replica.raiseRules(LATEST_RULES);
  const single = typedProtocol({ state: 'store', codec: numbers });
  for (const [protocol, commandOf] of [
    [single, (amount: number) => amount],
    [atomicProtocol(single), (amount: number) => [['k', amount]]],
  ] as const) {
    const propose = (amount: number): unknown =>
      decodeOfCommand(protocol, replica.apply(protocol.encodeCommand('k', commandOf(amount)))[0]);
    deepStrictEqual([propose(5)].flat(), [5]);
    throws(() => propose(-1), { code: 'ERR_SYNOD_REJECTED' });
    throws(
      () => propose(0),
      ({ code, cause }: SynodError) => code === 'ERR_SYNOD_REPLY_EVICTED' && /not a number/.test(String(cause)),
    );
  }
});

test.run();
