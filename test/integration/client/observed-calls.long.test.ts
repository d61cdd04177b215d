/** A remote client's traces and `topKeys`, with three node processes. */
import { tracingChannel } from 'node:diagnostics_channel';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type CallTrace, kv, openClient } from '../../../src/client/index.ts';
import { codeOf } from '../../support/code-of.ts';
import { freePorts } from '../../support/node-process.ts';
import { startServedNodes } from '../../support/served-nodes.ts';
import { during, names } from '../../support/top-keys.ts';
import { until } from '../../support/until.ts';

const test = suite('integration/client/observed-calls');

let served: Awaited<ReturnType<typeof startServedNodes>>;
test.before(async () => {
  served = await startServedNodes();
});
test.after(() => served.nodes.close());

test('a remote client publishes a trace for each call, also for one that fails', async () => {
  const [listen] = await freePorts(1);
  const client = openClient({ url: `http://127.0.0.1:${listen}`, timeoutMs: 200 });
  const traces: CallTrace[] = [];
  const subscriber = { asyncEnd: (trace: CallTrace) => traces.push(trace) } as never;
  const channels = ['propose', 'read'].map((name) => tracingChannel(`synod:${name}`));
  for (const channel of channels) channel.subscribe(subscriber);
  try {
    const code = await codeOf(client.read('k', Uint8Array.of(1)));
    await until(() => traces.length > 0);
    assert.equal(
      traces.splice(0).map(({ operation, shard, error }) => [operation, shard, error?.code]),
      [['read', -1, code]],
    );
    await using other = openClient({ url: served.urls });
    await kv(other).put('k', '1');
    await kv(other).get('k');
    await until(() => traces.some(({ operation }) => operation === 'get'));
    const own = traces.filter(({ operation }) => operation === 'put' || operation === 'get');
    assert.equal(
      own.map(({ operation, shard, calls }) => [operation, shard, calls]),
      [
        ['put', 0, 1],
        ['get', 0, 1],
      ],
    );
    assert.ok(own.every(({ durationMs = 0 }) => durationMs > 0));
  } finally {
    for (const channel of channels) channel.unsubscribe(subscriber);
    await client.close();
  }
});

test('a client adds up the reads of all its nodes, and counts each write once', async () => {
  const { urls } = served;
  const clients = [...urls.map((url) => openClient({ url })), openClient({ url: urls })];
  try {
    const step = () => Promise.all([kv(clients[0]).put('w', '1'), ...urls.map((_, i) => kv(clients[i]).get(`r${i}`))]);
    await step();
    const { busiest } = await during(clients[3].topKeys(), step);
    assert.equal(names(busiest).sort(), ['store r0', 'store r1', 'store r2', 'store w']);
    const rates = busiest.map((entry) => entry.writesPerSecond + entry.readsPerSecond);
    assert.ok(rates[0] < 2.5 * rates[3], `${rates}`);
  } finally {
    await Promise.all(clients.map((client) => client.close()));
  }
});

test.run();
