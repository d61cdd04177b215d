/** The request that carries a command with an id. Its fingerprint is stored, so it must stay that of earlier releases. */
import { createHash } from 'node:crypto';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Sender } from '../../../src/api/calls.ts';
import { routeHashOf } from '../../../src/api/routing.ts';
import { proposeValue } from '../../../src/machine-calls/machine-call.ts';
import { hashCommandId, IDS_KEPT_MS_DEFAULT } from '../../../src/store/command-ids.ts';
import { encodeRequest } from '../../../src/wire/kv/request.ts';
import { type CallerDefinition, TypedReceiver, typedProtocol } from '../../../src/wire/typed-protocol.ts';
import { codecsOf } from '../../support/random-machines.ts';

const test = suite('machine-calls/machine-call');

function sent(definition: CallerDefinition, isExtended: boolean, key: string, command: unknown): Uint8Array {
  const protocol = typedProtocol(definition, true, isExtended);
  let payload = new Uint8Array(0);
  const sender = { sendCommand: (_key: string, bytes: Uint8Array) => void (payload = bytes.slice()) };
  void proposeValue(sender as unknown as Sender, protocol, new TypedReceiver(() => protocol), key, command, {
    id: 'order',
  });
  return payload;
}

test("the fingerprint is the hash of the codec's bytes for what the caller passed", () => {
  const replacing = {
    '~standard': { validate: (value: unknown) => ({ value: typeof value === 'string' ? 'other' : Uint8Array.of(1) }) },
  };
  for (const [name, { codec, wrap }] of Object.entries(codecsOf())) {
    const definitions: CallerDefinition[] = [{ codec }, { codec, state: 'store' }];
    if (name === 'text' || name === 'bytes') definitions.push({ codec, command: replacing });
    for (const definition of definitions)
      for (const isExtended of [true, false])
        for (const key of ['k', 'é', 'k'.repeat(300)])
          for (const data of [{ amount: 5 }, 'é\ud800', ['x'.repeat(700)], ['x'.repeat(2000)]]) {
            const command = wrap(data);
            const fingerprint = createHash('sha256').update(codec.encode(command)).digest().subarray(0, 8);
            const payload = typedProtocol(definition, false, isExtended).encodeCommand(key, command);
            const id = hashCommandId('order', key);
            const expected = encodeRequest(id, fingerprint, IDS_KEPT_MS_DEFAULT, payload, routeHashOf(key)).slice();
            assert.equal(sent(definition, isExtended, key, command), expected, name);
          }
  }
});

test("with partitions, an id belongs to the whole key, and is routed by the key's partition", () => {
  const definition = { state: 'store', transactions: 'partitioned' } as const;
  const fingerprint = createHash('sha256').update('5').digest().subarray(0, 8);
  for (const key of ['{a}k', '{b}k', '{a}other']) {
    const payload = typedProtocol(definition).encodeCommand(key, 5);
    const [id, route] = [hashCommandId('order', key), routeHashOf(key.slice(0, 3))];
    const expected = encodeRequest(id, fingerprint, IDS_KEPT_MS_DEFAULT, payload, route).slice();
    assert.equal(sent(definition, true, key, 5), expected, key);
  }
});

test('a command without a schema is encoded once', () => {
  let calls = 0;
  sent({ state: 'store' }, true, 'k', {
    get count() {
      return ++calls;
    },
  });
  assert.is(calls, 1);
});

test('a command whose getter throws is refused with ERR_SYNOD_VALUE', async () => {
  const protocol = typedProtocol({ state: 'store' }, true);
  const command = {
    get amount(): number {
      throw new Error('not loaded');
    },
  };
  const call = proposeValue({} as Sender, protocol, new TypedReceiver(() => protocol), 'k', command, { id: 'order' });
  assert.is(await call.catch((error) => error.code), 'ERR_SYNOD_VALUE');
});

test.run();
