/** A typed client sends a value as it was during the call, even if the call has to wait for a node's status. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Receiver } from '../../../../src/api/calls.ts';
import { TYPED_OK, typedProtocol } from '../../../../src/api/wire/typed-protocol.ts';
import { ValueCalls } from '../../../../src/client/remote/typed-client.ts';

const test = suite('client/remote/typed-arguments');

/** Returns calls to a cluster that answers each of them with null, and the payloads that it has received. */
function open(hasMachine: boolean) {
  const sent: number[][] = [];
  const reply = Buffer.from(`${String.fromCharCode(TYPED_OK)}null`);
  const send = (_key: string, bytes: Uint8Array, receiver: Receiver<unknown>, context: unknown) => {
    sent.push([...bytes]);
    receiver.reply(context, reply, 0, reply.length);
  };
  const machineStatus = async () => ({ kind: 'plain', codec: 'json' });
  const client = { sendCommand: send, sendQuery: send, machineStatus };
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

test.run();
