/** Commands with an id, from the caller's envelope to the machine and back. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { PromiseReceiver, type Sender } from '../../../../src/api/calls.ts';
import type { CommandOptions } from '../../../../src/api/options.ts';
import type { SynodError } from '../../../../src/base/errors.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { refusal } from '../../../../src/machine/definition/refusal.ts';
import { CommandGate, commandMayGrow } from '../../../../src/machine/hosting/command-gate.ts';
import { proposeValue } from '../../../../src/machine-calls/machine-call.ts';
import { encodeRequest } from '../../../../src/wire/kv/request.ts';
import { KV_PUT } from '../../../../src/wire/kv/single-key.ts';
import { extend } from '../../../../src/wire/typed-protocol.ts';
import { AppliedMachine } from '../../../support/applied-machine.ts';
import { codeOf } from '../../../support/code-of.ts';

const test = suite('machine/hosting/request-records');

const till = defineMachine({
  state: 'store',
  apply(state, amount: number) {
    const sum = (state.get('sum') ?? 0) + amount;
    if (sum < 0) throw refusal('OVERDRAWN', 'too little');
    state.put('sum', sum);
    return amount > 1000 ? 'x'.repeat(amount) : sum;
  },
  query: (state) => state.get('sum'),
});

function callerOf(replica: AppliedMachine) {
  const sendCommand: Sender['sendCommand'] = (_key, command, receiver, context) => {
    const [reply] = replica.apply(command);
    receiver.reply(context, reply, 0, reply.length);
  };
  const receiver = new PromiseReceiver(replica.protocol.decodeReply);
  return (key: string, command: unknown, options?: object) =>
    proposeValue({ sendCommand } as Sender, replica.protocol, receiver, key, command, options as CommandOptions);
}

test('an id applies once per routing key, survives a restore, and expires', async () => {
  const replica = new AppliedMachine(till);
  const propose = callerOf(replica);
  const options = { id: 'p', idsKeptMs: 100 };
  assert.equal([await propose('a', 10, options), await propose('a', 1), await propose('b', 3, options)], [10, 11, 3]);
  replica.restart(till);
  replica.logTimeMs = 99;
  assert.equal([await propose('a', 10, options), await propose('a', 10, options)], [10, 10]);
  assert.is(await codeOf(propose('a', 20, options)), 'ERR_SYNOD_ID_USED');
  replica.logTimeMs = 100;
  assert.is(await propose('a', 10, options), 21);
});

test('a command keeps its own id if encoding it proposes another', async () => {
  const replica = new AppliedMachine(till);
  const propose = callerOf(replica);
  await propose('b', 1, { id: 'first' });
  const { encodeCommand } = replica.protocol;
  replica.protocol.encodeCommand = (key, command) => {
    if (key === 'a') void propose('b', 2, { id: 'inner' });
    return encodeCommand(key, command);
  };
  await propose('a', 10, { id: 'outer' });
  replica.protocol.encodeCommand = encodeCommand;
  assert.equal([await propose('a', 10, { id: 'outer' }), replica.read('b')], [10, 3]);
});

test('a rejection is repeated with its code, so a late copy cannot succeed', async () => {
  const replica = new AppliedMachine(till);
  const propose = callerOf(replica);
  for (let attempt = 0; attempt < 2; attempt++) {
    const { code, machineCode, message } = (await propose('a', -5, { id: 'p' }).catch((e) => e)) as SynodError;
    assert.equal([code, machineCode, message], ['ERR_SYNOD_REJECTED', 'OVERDRAWN', 'too little']);
    await propose('a', 50);
  }
  assert.is(replica.read('a'), 100);
});

test('a caller of an earlier release gets the message of a rejection and nothing else', () => {
  const [reply] = new AppliedMachine(till).apply(Uint8Array.of(0xfe, 1, 0, ...Buffer.from('a-5')));
  assert.is(Buffer.from(reply).toString('latin1'), '\x11too little');
});

test('a reply that is too large to keep or to send is not repeated, and neither is the command', async () => {
  const replica = new AppliedMachine(till);
  const propose = callerOf(replica);
  assert.is(((await propose('a', 70_000, { id: 'p' })) as string).length, 70_000);
  await propose('a', 2 ** 21, { id: 'q' }).catch(() => {});
  assert.is(await codeOf(propose('a', 70_000, { id: 'p' })), 'ERR_SYNOD_REPLY_EVICTED');
  assert.is(await codeOf(propose('a', 2 ** 21, { id: 'q' })), 'ERR_SYNOD_REPLY_EVICTED');
  assert.is(replica.read('a'), 70_000 + 2 ** 21);
});

test('an id is refused without effect until the leader has recorded that all members support it', async () => {
  const replica = new AppliedMachine(till);
  replica.allowsRequests = false;
  assert.is(await codeOf(callerOf(replica)('a', 1, { id: 'p' })), 'ERR_SYNOD_UPGRADING');
  replica.allowsRequests = true;
  assert.is(await callerOf(replica)('a', 1, { id: 'p' }), 1);
});

test('unknown and invalid options are refused before anything is sent', async () => {
  const replica = new AppliedMachine(till);
  for (const options of [{ ID: 'p' }, { id: 5 }, { id: '' }, { idsKeptMs: 5 }, { id: 'p', idsKeptMs: 0 }])
    assert.is(await codeOf(callerOf(replica)('a', 1, options)), 'ERR_SYNOD_CONFIG');
  assert.is(replica.applier.commands, 0);
});

test('the schema, requiredVersion and mayGrow see the command inside a request', () => {
  const validate = (value: unknown) => (value === 0 ? { issues: [{ message: 'zero' }] } : { value });
  const definition = {
    state: 'store',
    command: { '~standard': { validate } },
    requiredVersion: (amount: unknown) => amount as number,
    mayGrow: (amount: unknown) => amount !== 2,
  } as const;
  const gate = new CommandGate(definition, 'json');
  const { encodeQuery } = new AppliedMachine(till).protocol;
  const request = (amount: number) => encodeRequest(new Uint8Array(16), new Uint8Array(8), 5, encodeQuery('a', amount));
  const anywhere = { isShardOf: () => true };
  assert.equal(gate.admit(request(2), true, anywhere), request(2));
  assert.throws(() => gate.admit(request(0), true, anywhere), /zero/);
  assert.throws(() => gate.admit(request(2), true, { isShardOf: () => false }), /another shard/);
  assert.is(gate.requiredVersion(request(2)), 2);
  assert.equal([commandMayGrow(definition, request(2)), commandMayGrow(definition, request(3))], [false, true]);
});

test('the gate gives a key to payloads for plain state, and leaves an unmarked kv command alone', () => {
  const gate = new CommandGate({}, 'json');
  const admit = (payload: Uint8Array, key?: string) =>
    gate.admit(payload, true, { isShardOf: () => true, ...(key && { key }) });
  const value = new TextEncoder().encode('\n1');
  assert.equal(admit(value, 'a'), extend('a', value));
  assert.equal(admit(value), extend('', value));
  const put = Uint8Array.of(KV_PUT, 1, 0, 0, 107, 0, 0, 0);
  assert.is(admit(put, 'k'), put);
});

test.run();
