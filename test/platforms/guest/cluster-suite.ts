/**
 * In the guest: three node processes with `transport: 'rdma'` on kernel verbs, under load and with links cut. The
 * members' addresses are routed over loopback, so the sockets outlive the RDMA network. With a locked-memory limit, the
 * nodes must stay on sockets. Argument: the network interface of the RDMA card.
 */
import { execFileSync } from 'node:child_process';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv } from '../../../src/index.ts';
import { lockedMemoryLimit } from '../../../src/transport/channel/rdma-devices.ts';
import { Clients, NodeCluster } from '../../support/node-cluster.ts';
import { until } from '../../support/until.ts';

const IDS = [1, 2, 3];
const WAIT_MS = 240_000;
/** Together these values wrap a mailbox around. */
const LARGE = { count: 24, value: 'x'.repeat(200_000) };
const card = process.argv[2] as string;
const isLimited = lockedMemoryLimit() !== undefined;
const expected = isLimited ? 'tcp' : 'rdma';

const cluster = await NodeCluster.make(IDS.length, { durability: 'memory', shards: 2, spinUs: 0, tickMs: 100 });
const clients = new Clients(cluster, 4);
const members = cluster.members(...IDS).map((member) => ({ ...member, host: `10.78.0.${member.id}` }));

async function transportsOf(ids: readonly number[]): Promise<string[]> {
  const statuses = await Promise.all(ids.map((id) => cluster.node(id - 1).status()));
  return statuses.flatMap(({ links }) => links.map(({ transport }) => transport));
}
const allUse = (transport: string) =>
  until(async () => (await transportsOf(IDS)).every((one) => one === transport), WAIT_MS);
const warningsOf = (id: number) => cluster.node(id - 1).warnings.filter((text) => text.includes('RDMA'));

const test = suite(`a cluster on verbs ${isLimited ? 'with the default' : 'without a'} locked-memory limit`);

// This is not a hook, because uvu does not print the errors of hooks.
test('the nodes start', async () => {
  const options = { members, bootstrap: true, insecure: true, startTimeoutMs: WAIT_MS, timeoutMs: WAIT_MS };
  await Promise.all(
    members.map(({ port }, index) =>
      cluster.start(index, { ...options, transport: 'rdma', listen: { host: '0.0.0.0', port } }),
    ),
  );
  await Promise.all(IDS.map((id) => cluster.node(id - 1).ready(WAIT_MS)));
});
test.after(async () => {
  await clients.stop();
  for (const id of IDS) for (const text of warningsOf(id)) console.log(`node ${id} warned: ${text}`);
  await cluster.close();
});

test(`all links use ${expected}, and carry small and large values`, async () => {
  await allUse(expected);
  clients.start(3);
  await clients.progress(30);
  for (let n = 0; n < LARGE.count; n++)
    await cluster.node(n % 3).propose('large', kv.put('large', `${n} ${LARGE.value}`));
  for (const id of IDS) {
    const { value } = kv.decodeReply(await cluster.node(id - 1).read('large', kv.get('large')));
    assert.ok(new TextDecoder().decode(value) === `${LARGE.count - 1} ${LARGE.value}`);
  }
  await allUse(expected);
});

if (isLimited) {
  test('each node that offers links warns once about the limit, and stays on sockets', async () => {
    await until(() => warningsOf(1).length > 0 && warningsOf(2).length > 0, WAIT_MS);
    await clients.progress(30);
    for (const id of [1, 2]) {
      assert.is(warningsOf(id).length, 1);
      assert.match(warningsOf(id)[0], 'the locked-memory limit is 8192 KiB');
    }
    assert.equal(new Set(await transportsOf(IDS)), new Set(['tcp']));
  });
} else {
  test('when the RDMA connections are cut, the nodes warn, keep serving, and return to RDMA', async () => {
    // A new hardware address breaks the established connections. Taking the interface down would too, but soft-RoCE of
    // Linux 6.1 then never connects again, not even for a newly opened provider.
    execFileSync('ip', ['link', 'set', card, 'address', '02:00:00:00:00:02']);
    await until(() => IDS.some((id) => warningsOf(id).some((text) => text.includes('failed'))), WAIT_MS);
    await clients.progress(30);
    await allUse('rdma');
    await clients.progress(30);
  });
}

test('a node that is cut off is dropped by the others, and returns', async () => {
  cluster.node(0).pause();
  await until(async () => (await transportsOf([2, 3])).filter((one) => one === 'none').length === 2, WAIT_MS);
  // The clients wait for the paused node, so this write shows that the others serve.
  await cluster.node(1).propose('cut', kv.put('cut', 'written'));
  cluster.node(0).resume();
  const { value } = kv.decodeReply(await cluster.node(0).read('cut', kv.get('cut')));
  assert.is(new TextDecoder().decode(value), 'written');
  await allUse(expected);
  await clients.progress(30);
});

test('the history of all clients is linearizable', async () => {
  await clients.stop();
  assert.ok(clients.acknowledged >= 90);
  assert.equal(clients.violations(), []);
});

test.run();
