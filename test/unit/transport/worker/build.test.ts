/** A node's transport from its birth data: refused where it would talk in the clear, listening where told. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { SynodError } from '../../../../src/base/errors.ts';
import type { TransportData, TransportMessage } from '../../../../src/transport/link/worker-protocol.ts';
import { buildTransport } from '../../../../src/transport/worker/build.ts';
import { makeTransportData } from '../../../support/transport-kit.ts';
import { until } from '../../../support/until.ts';

const test = suite('transport/worker/build');

async function failure(overrides: Partial<TransportData>): Promise<SynodError> {
  const data = makeTransportData({ memberIndex: 0, memberCount: 2, overrides });
  try {
    (await buildTransport(data, () => {})).close();
  } catch (error) {
    data.control.close();
    return error as SynodError;
  }
  return assert.unreachable('it was to be refused') as never;
}

test('plaintext to another machine is rejected with a remedy', async () => {
  const { members } = makeTransportData({ memberIndex: 0, memberCount: 2 });
  const outside = members.map((member) => (member.memberIndex === 1 ? { ...member, host: 'node-2.example' } : member));
  const error = await failure({ members: outside });
  assert.is(error.code, 'ERR_SYNOD_CONFIG');
  assert.match(error.message, /node-2\.example is not one\. .*synod cert.*insecure: true/);
  assert.is((await failure({ listen: { host: '0.0.0.0', port: 0 } })).code, 'ERR_SYNOD_CONFIG');
});

test('plaintext to another machine is allowed if explicitly configured', async () => {
  const data = makeTransportData({
    memberIndex: 0,
    memberCount: 2,
    overrides: { listen: { host: '0.0.0.0', port: 0 }, insecureTransport: true },
  });
  const built = await buildTransport(data, () => {});
  assert.is(built.ready.kind, 'ready');
  built.close();
  data.control.close();
});

test('the ready message names the port that the system chose', async () => {
  const data = makeTransportData({ memberIndex: 0, memberCount: 2 });
  const built = await buildTransport(data, () => {});
  assert.ok(built.ready.kind === 'ready' && built.ready.port > 0 && built.ready.host === '127.0.0.1');
  built.close();
  data.control.close();
});

test("a node reports a peer's hello", async () => {
  const [one, two] = [0, 1].map((memberIndex) =>
    makeTransportData({ memberIndex, memberCount: 2, overrides: { keys: 'tag' } }),
  ) as [TransportData, TransportData];
  const told: TransportMessage[] = [];
  const first = await buildTransport(one, (message) => told.push(message));
  const second = await buildTransport(two, () => {});
  assert.ok(second.ready.kind === 'ready');
  first.links.readdress(1, '127.0.0.1', second.ready.port);
  const heard = (): TransportMessage | undefined => told.find(({ kind }) => kind === 'hello');
  await until(() => {
    first.links.housekeep(performance.now());
    return heard() !== undefined;
  });
  assert.equal({ ...heard(), incarnation: 0 }, { kind: 'hello', memberIndex: 1, incarnation: 0, isVerified: true });
  for (const { built, data } of [
    { built: first, data: one },
    { built: second, data: two },
  ]) {
    built.close();
    data.control.close();
  }
});

test('certificates that cannot be read are an error of their own', async () => {
  const tls = { ca: '/nowhere', certificate: '/nowhere', key: '/nowhere', revoked: '', clusterName: '' };
  assert.is((await failure({ tls })).code, 'ERR_SYNOD_TLS');
});

test.run();
