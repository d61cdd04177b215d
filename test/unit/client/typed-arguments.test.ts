/** A typed client sends a value as it was during the call, even if the call has to wait for a node's status. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Receiver } from '../../../src/api/calls.ts';
import { json } from '../../../src/api/codecs/codecs.ts';
import { structured } from '../../../src/api/codecs/structured-codec.ts';
import { ValueCalls } from '../../../src/client/typed-client.ts';
import { KvCalls } from '../../../src/store/kv-calls.ts';
import { TYPED_OK, typedProtocol } from '../../../src/wire/typed-protocol.ts';
import { codeOf } from '../../support/code-of.ts';

const test = suite('client/typed-arguments');
const CODECS = { json, structured };

/** Returns calls to a cluster that answers each of them with null, and the payloads that it has received. */
function open(hasMachine: boolean, codec: 'json' | 'structured' = 'json') {
  const sent: number[][] = [];
  const reply = Buffer.from([TYPED_OK, ...CODECS[codec].encode(null)]);
  const send = (_key: string, bytes: Uint8Array, receiver: Receiver<unknown>, context: unknown) => {
    sent.push([...bytes]);
    receiver.reply(context, reply, 0, reply.length);
  };
  const machineStatus = async () => ({ kind: 'plain', codec });
  const client = { sendCommand: send, sendQuery: send, machineStatus, propose() {}, routing: { shards: 1 } };
  return { calls: new ValueCalls(client as never, hasMachine ? {} : undefined), sent };
}

for (const hasMachine of [true, false])
  test(`a value may be changed after a first call ${hasMachine ? 'with' : 'without'} the machine`, async () => {
    const { calls, sent } = open(hasMachine);
    const value = { n: 0 };
    const pending: Promise<unknown>[] = [calls.propose('k', value)];
    value.n = 1;
    pending.push(calls.read('k', value));
    value.n = 2;
    pending.push(calls.proposeMany([['k', value]]));
    value.n = 3;
    await Promise.all(pending);
    const { encodeCommand } = typedProtocol({});
    assert.equal(
      sent,
      [0, 1, 2].map((n) => [...encodeCommand('k', { n })]),
    );
  });

test('a first call with a value that cannot be encoded is rejected, and sends nothing', async () => {
  const { calls, sent } = open(false);
  assert.instance(await calls.propose('k', { n: 1n }).catch((error) => error), Error);
  assert.equal(sent, []);
});

test('a first call sends what its codec makes of a value on which the codecs differ', async () => {
  const values = {
    json: () => [{ n: -0 }, { n: 1, none: undefined }, Object.assign(Object.create(null), { n: 1 })],
    structured: () => [{ n: -0 }, { n: 1, none: undefined }, { n: new Date(5) }, { n: [Number.NaN, 1n] }],
  };
  for (const name of ['json', 'structured'] as const) {
    const { calls, sent } = open(false, name);
    const given = values[name]();
    const pending = given.map((value) => calls.propose('k', value));
    for (const value of given) value.n = 2;
    await Promise.all(pending);
    const { encodeCommand } = typedProtocol({ codec: CODECS[name] });
    assert.equal(
      sent,
      values[name]().map((value) => [...encodeCommand('k', value)]),
    );
  }
});

function openWith(machineStatus: () => Promise<undefined>) {
  const client = { machineStatus, propose() {}, routing: { shards: 1 } } as never;
  const write = (options?: object) => KvCalls.of(client).inOrder(() => 'sent', options);
  return { calls: new ValueCalls(client), write };
}

test('a store call keeps its own limits behind a value that waits for the status', async () => {
  const status = Promise.withResolvers<undefined>();
  const { calls, write } = openWith(() => status.promise);
  const value = codeOf(calls.propose('k', 1));
  const leaving = new AbortController();
  const limited = [write({ timeout: 1 }), write({ signal: leaving.signal })].map((call) => codeOf(call));
  const patient = write();
  leaving.abort();
  assert.equal(await Promise.all(limited), ['ERR_SYNOD_TIMEOUT', 'ERR_SYNOD_ABORTED']);
  status.resolve(undefined);
  assert.equal([await value, await patient], ['ERR_SYNOD_CONFIG', 'sent']);
});

test('a call that follows a refused value at once is refused too, and holds nothing back', async () => {
  const { calls, write } = openWith(() => new Promise((resolve) => setImmediate(resolve, undefined)));
  assert.is(await codeOf(calls.describe('k').catch(() => calls.describe('k'))), 'ERR_SYNOD_CONFIG');
  assert.is(await write(), 'sent');
});

test.run();
