/** A slow node or link that shows progress gets no copies and keeps its connection. A silent one is still left. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { BYTES_RECEIVER, callQuery, persistent } from '../../../src/api/calls.ts';
import { SynodError } from '../../../src/base/errors.ts';
import { PROTOCOL_LEVEL } from '../../../src/base/rules.ts';
import { HttpClient } from '../../../src/client/http-client.ts';
import { kv } from '../../../src/store/open.ts';
import type { Watcher } from '../../../src/store/watcher.ts';
import { toFollowQuery } from '../../../src/wire/subscription-protocol.ts';
import { plain, submit, VirtualService, withId } from '../../support/virtual-service.ts';

const test = suite('client: progress');
const range = (count: number): number[] => Array.from({ length: count }, (_, i) => i);
const nodesOf = ({ calls }: VirtualService): number[] => [...new Set(calls.map(({ node }) => node))];
const VALUE = 'x'.repeat(200_000);

test('an upload crosses a narrow link once, even if it takes longer than the node lets a request stall', async () => {
  await using service = new VirtualService();
  const store = kv(service.client);
  await service.settle(store.put('report', ''));
  service.uplink.bytesPerMs = 5;
  await service.settle(store.put('report', VALUE, { timeout: 60_000 }));
  assert.ok(service.time.nowMs > service.servers[0].limits.stallMs);
  assert.ok(service.uplink.carried < 1.05 * VALUE.length, `${service.uplink.carried}`);
});

test('a download crosses a narrow link once, and so does the small answer behind it', async () => {
  await using service = new VirtualService();
  const store = kv(service.client);
  await service.settle(store.put('report', VALUE));
  service.downlink.bytesPerMs = 50;
  const [large] = await service.settle(Promise.all([store.get('report'), store.get('other', { timeout: 9000 })]));
  assert.equal([large?.value.length, service.connections], [VALUE.length, 1]);
});

for (const [how, bytesPerMs, delayMs] of [
  ['whose download takes seconds', 50, 0],
  ['whose download outlasts the timeout', 8, 0],
  ['from a node that takes seconds to answer', 1000, 4000],
] as const)
  test(`a watch gets a change ${how}`, async () => {
    await using service = new VirtualService();
    const store = kv(service.client);
    await service.settle(store.put('report', ''));
    const watch = store.watch('report');
    await service.settle((watch as unknown as Watcher).started);
    await service.settle(store.put('report', VALUE));
    service.downlink.bytesPerMs = bytesPerMs;
    service.delayMs = delayMs;
    const changes = watch[Symbol.asyncIterator]();
    const { value } = await service.settle(changes.next());
    assert.is(value.value.length, VALUE.length);
    await changes.return?.();
  });

/** Stores a value whose download takes 25 s. */
async function storeSlowValue(service: VirtualService) {
  const store = kv(service.client);
  await service.settle(store.put('report', VALUE));
  service.downlink.bytesPerMs = 8;
  return store;
}

const codeOf = (call: Promise<unknown>) => call.then(String, ({ code }: SynodError) => code);

test("a watch's initial value crosses a narrow link once, whereas a get keeps its timeout", async () => {
  await using service = new VirtualService();
  const store = await storeSlowValue(service);
  const events = store.watch('report', { initial: true })[Symbol.asyncIterator]();
  assert.is((await service.settle(events.next())).value.type, 'reset');
  assert.is((await service.settle(events.next())).value.value.length, VALUE.length);
  assert.ok(service.downlink.carried < 1.05 * VALUE.length, `${service.downlink.carried}`);
  await events.return?.();
  assert.is(await service.settle(codeOf(store.get('report'))), 'ERR_SYNOD_TIMEOUT');
});

test('a persistent read ends one timeout after its download has stopped', async () => {
  await using service = new VirtualService();
  const store = await storeSlowValue(service);
  const outcome = codeOf(store.get('report', persistent({ timeout: 1000 })));
  await service.time.pass(3000);
  service.downlink.bytesPerMs = 0;
  const stoppedMs = service.time.nowMs;
  assert.is(await service.settle(outcome), 'ERR_SYNOD_TIMEOUT');
  assert.is(Math.round((service.time.nowMs - stoppedMs) / 500), 2);
});

test('a persistent read whose connection dies after its deadline goes to no other node', async () => {
  await using service = new VirtualService();
  const store = await storeSlowValue(service);
  const outcome = codeOf(store.get('report', persistent({ timeout: 1000 })));
  await service.time.pass(3000);
  service.downlink.queue.splice(0)[0].to.emit('close');
  assert.equal([await service.settle(outcome), nodesOf(service)], ['ERR_SYNOD_UNREACHABLE', [1]]);
});

test('a download that has outlasted its timeout does not delay the next failover', async () => {
  await using service = new VirtualService();
  const store = await storeSlowValue(service);
  await service.settle(store.get('report', persistent()));
  service.intercept = ({ node }) => (node === 1 ? 'silence' : undefined);
  assert.equal([...(await service.settle(service.client.read('k', plain(7), { timeout: 2000 })))], [...plain(7)]);
});

test("over plain HTTP, a subscription's query does not wait for the status, which would split its batch", async () => {
  await using service = new VirtualService();
  const paths: string[] = [];
  HttpClient.prototype.upgrade = async () =>
    Buffer.from(JSON.stringify({ ...service.cluster.routing, level: PROTOCOL_LEVEL }));
  HttpClient.prototype.attempt = async (_node, { path }) => {
    paths.push(path);
    return Buffer.from('{}');
  };
  await service.settle(callQuery(service.client, 'k', toFollowQuery(plain(0)), BYTES_RECEIVER));
  await service.settle(service.client.read('k', plain(0)));
  assert.equal(paths, ['/encoded/read', '/status', '/encoded/read']);
});

test('answers to earlier requests show progress, even if the node sends no notices', async () => {
  await using service = new VirtualService();
  for (const server of service.servers)
    server.waitingRuns.of = () => ({ add() {}, delete() {}, onServed() {} }) as never;
  service.costMs = 100;
  await service.settle(Promise.all(range(20).map((i) => service.client.read('k', plain(i), { timeout: 9000 + i }))));
  assert.equal(nodesOf(service), [1]);
});

for (const [name, payload] of [
  ['a command with an id', withId],
  ['a command without an id', plain],
] as const)
  test(`${name} that waits behind other clients stays at its node, and later ones stay behind it`, async () => {
    await using service = new VirtualService();
    const clients = range(20).map(() => service.connect());
    await service.settle(Promise.all(clients.map((client) => submit(client, payload(0)))));
    service.costMs = 100;
    const calls = clients.flatMap((client, i) => [
      submit(client, payload(i)),
      submit(client, payload(i), { timeout: 9000 }),
    ]);
    await service.settle(Promise.all(calls));
    assert.equal([service.calls.length, nodesOf(service)], [60, [1]]);
  });

test('a node that only refuses the calls of others, or serves those of another kind, counts as silent', async () => {
  await using service = new VirtualService();
  const { client, time } = service;
  await service.settle(submit(client, withId(0)));
  const other = service.connect();
  service.intercept = ({ node, n }) => {
    if (node === 1 && n === 1) return 'silence';
    return n === 2 ? new SynodError('ERR_SYNOD_KEY', 'Refused.') : undefined;
  };
  setInterval(() => {
    void client.read('k', plain(3), { consistency: 'stale' }).catch(() => {});
    void submit(other, withId(2)).catch(() => {});
  }, 50);
  const startMs = time.nowMs;
  await service.settle(submit(client, withId(1)));
  assert.ok(time.nowMs - startMs < 600);
});

test('a node that falls silent after a sign of progress is left', async () => {
  await using service = new VirtualService();
  const { client, time } = service;
  service.costMs = 200;
  service.intercept = ({ node, n }) => (node === 1 && n === 1 ? 'silence' : undefined);
  await service.settle(Promise.all([client.read('k', plain(0)), client.read('k', plain(1), { timeout: 9000 })]));
  assert.equal([nodesOf(service), time.nowMs < 1500], [[1, 2], true]);
});

test.run();
