/** Callers at three nodes and a remote client change one key at once, while its leader fails. */
import { once } from 'node:events';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, openClient } from '../../../src/client/index.ts';
import { AppendHistory, appendByTransaction, appendByUpdate } from '../../support/append-history.ts';
import { openLocalNodes } from '../../support/local-nodes.ts';
import { until } from '../../support/until.ts';

const timeout = 120_000;

const test = suite('integration: contention');

test('every handle makes progress, and each append is applied and watched once across a failover', async () => {
  await using cluster = await openLocalNodes({ shards: 1, timeoutMs: timeout, client: { listen: '127.0.0.1:0' } });
  const { nodes } = cluster;
  await using client = openClient({ url: nodes.map((node) => node.clientUrl as string), timeoutMs: timeout });
  const stores = [...nodes, client].map((host) => kv(host));
  const after = await stores[0].put('k', '');
  const history = new AppendHistory();
  const counts = stores.flatMap(() => [0, 0]);
  let isOver = false;
  const caller = async (id: number): Promise<void> => {
    const kind = id % counts.length;
    const append = kind % 2 === 0 ? appendByUpdate : appendByTransaction;
    while (!isOver) {
      const item = history.size.toString(36);
      history.begin(item);
      history.acknowledge(item, await append(stores[kind >> 1], 'k', item));
      counts[kind] += 1;
    }
  };
  let watched = '';
  await using changes = stores[0].watch('k', { after });
  const watching = (async () => {
    for await (const change of changes) {
      if (change.type !== 'put') assert.unreachable(change.type);
      else if (/^\w+,$/.test(change.value.slice(watched.length))) watched = change.value;
      else assert.unreachable('a change does not add exactly one item');
    }
  })();
  const callers = Promise.all(Array.from({ length: 2 * counts.length }, (_, id) => caller(id)));
  const reach = (isReached: () => boolean) => Promise.race([callers, watching, until(isReached)]);
  const progress = (before = [...counts]) => reach(() => counts.every((count, kind) => count > before[kind] + 1));
  try {
    await progress();
    const leader = nodes[Math.max(1, nodes[0].status().shards[0].leader) - 1];
    const restarted = once(leader, 'restart');
    leader.terminateWorker(0);
    await restarted;
    await progress();
  } finally {
    isOver = true;
  }
  await callers;
  const stored = (await stores[0].get('k'))?.value ?? '';
  assert.is(history.violation(stored), undefined);
  await Promise.race([watching, until(() => watched === stored)]);
});

test.run();
