/** `synod/client` against three node processes that are paused and killed. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, openClient } from '../../../src/client/index.ts';
import { startServedNodes } from '../../support/served-nodes.ts';
import { until } from '../../support/until.ts';

const test = suite('integration/client/remote-client');

test('no increment fails or counts twice, and a watch sees each, while nodes are paused and killed', async () => {
  const { nodes, urls } = await startServedNodes();
  const client = openClient({ url: urls, timeoutMs: 60_000 });
  try {
    const store = kv(client);
    const seen: number[] = [];
    const changes = store.watch('n');
    const watching = (async () => {
      for await (const change of changes) if (change.type === 'put') seen.push(Number(change.value));
    })();
    const sums: number[] = [];
    let isRunning = true;
    const count = async (): Promise<void> => {
      while (isRunning) sums.push(await store.increment('n'));
    };
    const callers = Promise.all(Array.from({ length: 4 }, count));
    const watched = (goal: number) => Promise.race([watching, until(() => seen.length >= goal)]);
    const progress = () => Promise.race([callers, watched(sums.length + 100)]);
    await progress();
    for (const index of [0, 1, 2]) {
      nodes.node(index).pause();
      await progress();
      nodes.node(index).resume();
      await progress();
    }
    await nodes.kill(Math.max(0, await nodes.leaderOf(0, 0)));
    await progress();
    isRunning = false;
    await callers;
    const expected = sums.map((_, index) => index + 1);
    assert.equal(
      sums.sort((a, b) => a - b),
      expected,
    );
    assert.is((await store.get('n'))?.value, `${sums.length}`);
    await watched(sums.length);
    assert.equal(seen, expected);
    await changes[Symbol.asyncDispose]();
  } finally {
    await client.close();
    await nodes.close();
  }
});

test('one node serves 1,000 clients', async () => {
  const { nodes, urls } = await startServedNodes();
  const clients = Array.from({ length: 1000 }, () => openClient({ url: urls[0], timeoutMs: 60_000 }));
  try {
    assert.is(Math.max(...(await Promise.all(clients.map((client) => kv(client).increment('n'))))), 1000);
  } finally {
    await Promise.all(clients.map((client) => client.close()));
    await nodes.close();
  }
});

test.run();
