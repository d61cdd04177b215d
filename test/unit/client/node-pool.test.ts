/** Which error ends a call whose attempts fail in different ways, in virtual time. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../src/base/errors.ts';
import { HandshakeError, NodePool, OtherCluster } from '../../../src/client/node-pool.ts';
import { VirtualTimers } from '../../support/virtual-timers.ts';

const test = suite('client/node-pool');

async function failWith(kind: 'read' | 'idempotent', first: SynodError, later: SynodError) {
  using time = new VirtualTimers();
  let attempts = 0;
  const send = (): Promise<never> => Promise.reject(attempts++ === 0 ? first : later);
  const ending = new NodePool([new URL('http://127.0.0.1')]).run({ kind, send, timeoutMs: 2000 }).catch((e) => e);
  await time.pass(2000);
  return { error: (await ending) as SynodError, attempts };
}

test('a pass of refused handshakes ends a call, even after its connection was closed', async () => {
  const refusal = new HandshakeError('The certificate was refused.');
  const { error, attempts } = await failWith('read', new SynodError('ERR_SYNOD_UNREACHABLE', 'Closed.'), refusal);
  assert.is(error, refusal);
  assert.is(attempts, 2);
});

test('a write whose outcome is unknown keeps trying, and names the cluster that has taken the address', async () => {
  const unknown = new SynodError('ERR_SYNOD_OUTCOME_UNKNOWN', 'Closed.');
  const { error, attempts } = await failWith('idempotent', unknown, new OtherCluster('It belongs to staging.'));
  assert.equal([error.code, error.message], [unknown.code, 'Closed. It belongs to staging.']);
  assert.ok(attempts > 2);
});

test.run();
