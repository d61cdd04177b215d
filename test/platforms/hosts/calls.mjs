// Makes each kind of call that waits, repeats or times out. It must work whatever has replaced promises and timers.
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json, kv, openNode } from 'synod';
import { openClient } from 'synod/client';
import { lock, queue } from 'synod/recipes';
import { openTestCluster } from 'synod/testing';

const timeout = 60_000;

async function call(host) {
  const store = kv(host, { codec: json });
  assert.equal((await store.list('').toArray()).length, 0);
  const after = await store.put('n', 0);
  const changes = store.watch({ key: 'n' }, { after })[Symbol.asyncIterator]();
  const change = changes.next();
  assert.equal(await store.transaction(async (tx) => (await tx.get('n'))?.value, { timeout }), 0);
  const add = async (tx) => tx.put('n', (await tx.get('n')).value + 1);
  const both = (options) => [store.transaction(add, options), store.update('n', (n) => n + 1, options)];
  await Promise.all([undefined, { timeout }, undefined, { timeout }].flatMap(both));
  assert.equal((await store.get('n')).value, 8);
  assert.equal((await change).value.value, 1);
  await changes.return();

  // Only a running clock ends a transaction that always conflicts.
  const conflict = (tx) => add(tx).then(() => store.increment('n'));
  await assert.rejects(async () => store.transaction(conflict, { timeout: 300 }), { code: /TIMEOUT|OUTCOME_UNKNOWN/ });

  const held = await lock(host, 'job');
  const next = lock(host, 'job');
  await held.release();
  await (await next).release();

  const jobs = queue(host, 'mail');
  const stop = new AbortController();
  const processed = jobs.process(async ({ value }) => stop.abort(value), { signal: stop.signal });
  await jobs.add('hello');
  await processed;
  assert.equal(stop.signal.reason, 'hello');
}

export async function callEmbedded() {
  const cluster = await openTestCluster();
  try {
    await call(cluster);
  } finally {
    await cluster.close();
  }
}

export async function callRemote() {
  const server = createServer();
  await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve));
  const members = `1@127.0.0.1:${server.address().port}`;
  await new Promise((resolve) => server.close(resolve));
  const directory = mkdtempSync(join(tmpdir(), 'synod-hosts-'));
  const node = await openNode({ id: 1, members, directory, bootstrap: true, client: { listen: '127.0.0.1:0' } });
  const client = openClient({ url: node.clientUrl, timeoutMs: timeout });
  try {
    await node.ready();
    await call(client);
  } finally {
    await client.close();
    await node.close();
    rmSync(directory, { recursive: true });
  }
}
