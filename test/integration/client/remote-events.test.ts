/** A real EventSource behind a default nginx, across restarts of the node. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { EventSource } from 'eventsource';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv } from '../../../src/index.ts';
import { effort } from '../../support/effort.ts';
import { hasNginx, startNginx } from '../../support/nginx.ts';
import { freePorts, NodeProcess } from '../../support/node-process.ts';
import { until } from '../../support/until.ts';

const test = suite('integration/client/remote-events');
const withNginx = hasNginx() ? test : test.skip;

// Beyond about 500 shards, ids refer to positions that are stored in the cluster. `npm run verify -- events` sets the
// largest shard count.
const asked = process.env['SYNOD_TEST_SHARDS'];
for (const shards of asked === undefined ? effort([2], [2, 600]) : [Number(asked)])
  withNginx(`an EventSource gets every change of ${shards} shards once, across restarts (needs nginx)`, () =>
    followAcrossRestarts(shards),
  );

async function followAcrossRestarts(shards: number): Promise<void> {
  const waitMs = 170_000 + 50 * shards;
  const directory = mkdtempSync(join(tmpdir(), 'synod-events-'));
  const [peer, listen] = await freePorts(2);
  const options = { id: 1, members: `1@127.0.0.1:${peer}`, directory, shards, workers: 1, client: { listen } };
  const location = `location / { proxy_pass http://127.0.0.1:${listen}; }`;
  await using nginx = await startNginx((port) => `server { listen 127.0.0.1:${port}; ${location} }`);
  let node = await NodeProcess.open({ ...options, bootstrap: true });
  await node.ready(waitMs);
  // An EventSource gives up on the 502 of a proxy without a node, so the reconnect is held until the node is back.
  let isBack = true;
  const source = new EventSource(`${nginx.url}/watch?prefix=k`, {
    fetch: (url, init) => until(() => isBack, waitMs).then(() => fetch(url, init as RequestInit)),
  });
  const [seen, written, ids]: string[][] = [[], [], []];
  for (const type of ['cursor', 'put']) source.addEventListener(type, ({ lastEventId }) => ids.push(lastEventId));
  source.addEventListener('put', ({ data }) => seen.push(JSON.parse(data).key));
  const write = async (): Promise<void> => {
    const keys = Array.from({ length: 150 }, (_, i) => `k${written.length + i}`);
    written.push(...keys);
    const host = { routing: await node.routing(), propose: node.propose.bind(node), read: node.read.bind(node) };
    await Promise.all(keys.map((key) => kv(host).put(key, 'v', { timeout: waitMs })));
  };
  try {
    await until(() => ids.length > 0, waitMs);
    // The first restart comes before the first change.
    for (let restart = 0; restart < 2; restart++) {
      isBack = false;
      await node.close();
      node = await NodeProcess.open(options);
      await node.ready(waitMs);
      await write();
      isBack = true;
      await write();
      await until(() => seen.length >= written.length, waitMs);
    }
    assert.equal(seen.toSorted(), written.toSorted());
    assert.ok(ids.every((id) => id.length <= 4096 && id.startsWith('~') === shards > 500));
  } finally {
    isBack = true;
    source.close();
    await node.close();
    rmSync(directory, { recursive: true });
  }
}

test.run();
