/** Messages and jobs of a store-backed machine in an in-process cluster. */

import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { renderMetrics, samplesOf } from '../../../src/api/status/prometheus.ts';
import { openClient } from '../../../src/client/index.ts';
import { queue } from '../../../src/client/recipes/index.ts';
import { failedMessages, kv, openNode } from '../../../src/index.ts';
import { proposeBytes } from '../../../src/machine-calls/machine-call.ts';
import { openTestCluster } from '../../../src/testing/test-cluster.ts';
import { encodeAtomic, item } from '../../../src/wire/kv/encode.ts';
import { sidecarPrefix } from '../../../src/wire/kv/layout.ts';
import { encodeHold, encodeTrim } from '../../../src/wire/kv/message-commands.ts';
import { reservedKey } from '../../../src/wire/kv/reserved-keys.ts';
import { RESERVED_FAILED } from '../../../src/wire/kv/reserved-kinds.ts';
import { codeOf } from '../../support/code-of.ts';
import { freePorts } from '../../support/node-process.ts';
import { until } from '../../support/until.ts';
import type wallets from '../../support/wallets-machine.ts';

const test = suite('messages in a cluster');
const machine = fileURLToPath(new URL('../../support/wallets-machine.js', import.meta.url));
const NAMES = ['ann', 'bob', 'cy', 'di', 'ed', 'flo'];

type Wallets = Awaited<ReturnType<typeof open>>;
const open = (options: object = {}) => openTestCluster<typeof wallets>({ machine, shards: 3, ...options });
const balances = (cluster: Wallets): Promise<unknown[]> => Promise.all(NAMES.map((name) => cluster.read(name, null)));

async function withWallets(options: object, run: (cluster: Wallets) => Promise<void>): Promise<void> {
  const cluster = await open(options);
  try {
    await Promise.all(NAMES.map((name) => cluster.propose(name, { type: 'deposit', amount: 100_000 })));
    await run(cluster);
  } finally {
    await cluster.close();
  }
}

test('transfers keep the total and their order while workers are killed', () =>
  withWallets({ replicas: 3 }, async (cluster) => {
    await cluster.propose('flo', { type: 'close', isClosed: true });
    const amounts = Array.from({ length: 120 }, (_, i) => i + 1);
    for (const amount of amounts) {
      if (amount % 40 === 20) {
        await until(() => cluster.status().workers.every(({ isUp }) => isUp));
        cluster.inBytes.coordinator.terminate(Math.max(0, cluster.status().shards[0].leader), 0);
      }
      const pay = (name: string, i: number) => cluster.propose(name, { type: 'pay', to: NAMES[(i + 1) % 6], amount });
      await Promise.all(NAMES.map(pay));
    }
    await cluster.delivered();
    assert.equal(await balances(cluster), [100_000, 100_000, 100_000, 100_000, 107_260, 92_740]);
    for (const [i, name] of NAMES.slice(1, 5).entries()) assert.equal(await cluster.read(name, NAMES[i]), amounts);
  }));

test('a job reaches the queue recipe once', () =>
  withWallets({}, async (cluster) => {
    for (const to of ['bob', 'cy']) await cluster.propose('ann', { type: 'pay', to, amount: 5, note: 'receipt' });
    await cluster.delivered();
    const receipts = queue<{ to: string }>(cluster, 'receipts');
    const [seen, stop] = [[] as string[], new AbortController()];
    const work = async ({ value }: { value: { to: string } }) => void (seen.push(value.to) === 2 && stop.abort());
    await receipts.process(work, { signal: stop.signal });
    assert.equal([seen, await receipts.status()], [['bob', 'cy'], { waiting: 0, taken: 0, failed: 0 }]);
  }));

test('failed messages are counted, listed, retried and removed', () =>
  withWallets({}, async (cluster) => {
    await cluster.propose('bob', { type: 'close', isClosed: true });
    for (const amount of [1, 2]) await cluster.propose('ann', { type: 'pay', to: 'bob', amount, note: 'unwanted' });
    await cluster.delivered();
    await until(() => /^synod_replica_messages_failed\{.*\} 2$/m.test(renderMetrics(samplesOf(cluster.status()))));
    const [failed, listed] = [failedMessages(cluster), []] as [ReturnType<typeof failedMessages>, { id: string }[]];
    for await (const message of failed.list()) {
      assert.equal([message.from, message.to, message.error], ['ann', 'bob', { code: 'CLOSED' }]);
      assert.equal(message.command, { type: 'receive', amount: listed.push(message), note: 'unwanted' });
    }
    await cluster.propose('bob', { type: 'close', isClosed: false });
    const [first, second] = listed.map(({ id }) => id);
    assert.equal(
      [await failed.remove(first), await failed.retry(second), await failed.retry(second)],
      [true, true, false],
    );
    assert.is(await codeOf(failed.retry('7')), 'ERR_SYNOD_CONFIG');
    await cluster.delivered();
    assert.equal(await cluster.read('bob', 'ann'), [2]);
  }));

test('a listing of failed messages ends although each retry fails again', () =>
  withWallets({}, async (cluster) => {
    await cluster.propose('bob', { type: 'close', isClosed: true });
    for (const amount of [1, 2]) await cluster.propose('ann', { type: 'pay', to: 'bob', amount, note: 'unwanted' });
    await cluster.delivered();
    const [failed, amounts] = [failedMessages(cluster), [] as number[]];
    for await (const { id, command } of failed.list()) {
      if (amounts.push(command.amount) > 2) break;
      await failed.retry(id);
      await cluster.delivered();
    }
    assert.equal(amounts, [1, 2]);
  }));

test('U8: no entrance takes the commands of the relay from a caller', () =>
  withWallets({}, async ({ inBytes }) => {
    const command = encodeTrim(0, { number: 9, atMs: 9 });
    const session = await inBytes.session({ key: 'ann' });
    const lane = inBytes.lane('ann');
    const publish = async (): Promise<void> => {
      let at = -1;
      await until(() => lane.poll(() => {}, 1) >= 0 && (at = lane.claim(command.length)) >= 0);
      lane.memory.set(command, at);
      lane.publish();
    };
    const calls = [
      inBytes.propose('ann', command),
      inBytes.propose('ann', command, { id: 'x' }),
      inBytes.tryPropose('ann', command) as Promise<unknown>,
      session.propose(command),
      publish(),
    ];
    assert.equal(new Set(await Promise.all(calls.map(codeOf))), new Set(['ERR_SYNOD_VALUE']));
  }));

test('a remote client manages failed messages, and cannot send the commands of the relay', async () => {
  const [port] = await freePorts(1);
  const local = { members: `1@127.0.0.1:${port}`, id: 1, bootstrap: true, client: { listen: '127.0.0.1:0' } };
  await using node = await openNode<typeof wallets>({ ...local, machine, shards: 2, durability: 'memory' });
  await node.propose('ann', { type: 'deposit', amount: 5 });
  await node.propose('bob', { type: 'close', isClosed: true });
  await node.propose('ann', { type: 'pay', to: 'bob', amount: 5, note: 'unwanted' });
  await until(() => node.status().shards.some(({ messages }) => messages?.failed === 1));
  await node.propose('bob', { type: 'close', isClosed: false });
  await using client = openClient({ url: node.clientUrl as string });
  const failed = failedMessages(client);
  for await (const { id } of failed.list()) assert.is(await failed.retry(id), true);
  await until(async () => (await node.read('bob', null)) === 5);
  const command = encodeTrim(0, { number: 9, atMs: 9 });
  for (const options of [{}, { id: 'x' }])
    assert.is(await codeOf(proposeBytes(client, 'ann', command, options)), 'ERR_SYNOD_VALUE');
  const put = Buffer.concat([sidecarPrefix(), encodeAtomic([], [item.put(reservedKey(RESERVED_FAILED, 24), command)])]);
  assert.is(await codeOf(proposeBytes(client, 'ann', put, {})), 'ERR_SYNOD_VALUE');
});

test('U6: a full store still fires its timers and delivers its messages, and the status shows those that wait', () =>
  withWallets({ shards: 1, memoryBytesMax: 64 << 20 }, async (cluster) => {
    await cluster.inBytes.coordinator.calls.sendInternal(0, encodeHold(Uint8Array.of(1), 3_600_000));
    await cluster.propose('ann', { type: 'pay', to: 'bob', amount: 5 });
    await cluster.propose('ann', { type: 'payLater', to: 'bob', amount: 6 });
    const filler = 'x'.repeat(200_000);
    for (let i = 0; (await codeOf(kv(cluster).put(`filler${i}`, filler))) !== 'ERR_SYNOD_STATE_FULL'; i++);
    await until(() => (cluster.status().shards[0].replicas[0].messages?.oldestMs ?? 0) > 0);
    assert.is(cluster.status().shards[0].replicas[0].messages?.pending, 1);
    await cluster.advance(3_600_000);
    await cluster.delivered();
    assert.equal([await cluster.read('bob', 'ann'), cluster.status().memory.isFull], [[5, 6], true]);
  }));

test('a machine that sends without end does not starve other commands', () =>
  withWallets({ shards: 1 }, async (cluster) => {
    await cluster.propose('ann', { type: 'multiply' });
    await until(() => (cluster.status().shards[0].replicas[0].messages?.pending ?? 0) > 20_000);
    await cluster.propose('bob', { type: 'deposit', amount: 1 });
    await cluster.propose('ann', { type: 'close', isClosed: true });
    await cluster.delivered();
    assert.is(await cluster.read('bob', null), 100_001);
  }));

test('a stopped relay proposes nothing', () =>
  withWallets({ shards: 1 }, async (cluster) => {
    const { coordinator } = cluster.inBytes;
    const carry = coordinator.relay.carry.bind(coordinator.relay);
    const offered = new Promise<void>((resolve) => {
      coordinator.relay.carry = (...parts) => resolve(carry(...parts));
    });
    await coordinator.relay.stop();
    await cluster.propose('ann', { type: 'pay', to: 'bob', amount: 5 });
    await offered;
    await cluster.propose('bob', { type: 'deposit', amount: 0 });
    assert.is(await cluster.read('bob', null), 100_000);
  }));

test.run();
