/** A remote client stays with its cluster, and follows it through resharding, restores and recoveries. */
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { forceNewCluster } from '../../../../src/backup/force-new-cluster.ts';
import { backupStopped } from '../../../../src/backup/offline-source.ts';
import { type Client, openClient } from '../../../../src/client/index.ts';
import { kv, type Node, type NodeOptions, openNode, restore } from '../../../../src/index.ts';
import { codeOf } from '../../../support/code-of.ts';
import { freePorts } from '../../../support/node-process.ts';
import { processWarningsOf } from '../../../support/process-warnings.ts';
import { runCli } from '../../../support/run-cli.ts';
import { until } from '../../../support/until.ts';

const timeout = 60_000;
const logger = { debug() {}, info() {}, warn() {}, error() {} };

/** One address at which clusters of one node take turns, and a client of that address for each protocol. */
async function openSite() {
  const root = mkdtempSync(join(tmpdir(), 'synod-identity-'));
  const [peerPort, port] = await freePorts(2);
  const proxy = createServer((incoming, outgoing) => {
    const { upgrade: _upgrade, connection: _connection, ...headers } = incoming.headers;
    const target = { host: '127.0.0.1', port, path: incoming.url, method: incoming.method, headers, agent: false };
    const forwarded = request(target, (answer) =>
      answer.pipe(outgoing.writeHead(answer.statusCode ?? 502, answer.headers)),
    );
    incoming.pipe(forwarded).on('error', () => outgoing.destroy());
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  const urls = [port, (proxy.address() as AddressInfo).port].map((at) => `http://127.0.0.1:${at}`);
  const clients = urls.map((url) => openClient({ url, timeoutMs: timeout }));
  const members = `1@127.0.0.1:${peerPort}`;
  let node: Node | undefined;
  return {
    clients,
    urls,
    members,
    path: (name: string): string => join(root, name),
    async open(name: string, options: NodeOptions = {}): Promise<Node> {
      await node?.close();
      const common = { id: 1, members, cluster: 'orders', workers: 1, logger, client: { listen: `127.0.0.1:${port}` } };
      node = await openNode({ ...common, directory: join(root, name), shards: 1, ...options });
      return node;
    },
    async serve(name: string, options: NodeOptions = {}): Promise<Node> {
      const opened = await this.open(name, options);
      await opened.ready(timeout);
      return opened;
    },
    async [Symbol.asyncDispose](): Promise<void> {
      await Promise.all([node, ...clients].map((handle) => handle?.close()));
      proxy.close();
      rmSync(root, { recursive: true, force: true });
    },
  };
}

const write = (clients: Client[]): Promise<string[]> =>
  processWarningsOf(() => Promise.all(clients.map((client) => kv(client).increment('n'))));

async function assertRefused(clients: Client[], node: Node, names: RegExp): Promise<void> {
  await processWarningsOf(async () => {
    for (const client of clients)
      for (const call of [
        () => kv(client).put('stray', ''),
        () => kv(client).get('n'),
        () => client.machineSession({ key: 'k' }),
      ]) {
        const error = await call().catch((thrown) => thrown);
        assert.is(error?.code, 'ERR_SYNOD_UNREACHABLE');
        assert.match(error.message, names);
      }
  });
  assert.is(await kv(node).get('stray'), undefined);
}

const test = suite('integration: the identity of a cluster');

test('a client refuses a cluster that takes over its address, and goes on when its own returns', async () => {
  await using site = await openSite();
  const { clients } = site;
  await site.serve('orders', { bootstrap: true });
  await write(clients);
  assert.equal(
    clients.map(({ protocol }) => protocol),
    ['resp', 'http'],
  );
  const staging = await site.serve('staging', { bootstrap: true, cluster: 'staging', shards: 2 });
  await assertRefused(clients, staging, /'staging' \(id \d+\).*'orders' \(id \d+\)/);
  const orders = await site.serve('orders');
  assert.equal(await write(clients), []);
  assert.is(await kv(orders).increment('n'), 5);
});

test('a client follows resharding and descendants, but neither a renamed copy nor the cluster that it has left', async () => {
  await using site = await openSite();
  const { clients, path } = site;
  const shards = 2;
  await site.serve('first', { bootstrap: true });
  await write(clients);
  const resharded = await site.serve('first', { shards, reshard: true });
  assert.equal(await write(clients), []);
  await resharded.backup(path('live'));
  await restore(path('live'), path('copy'));
  const copy = await site.serve('copy', { shards, cluster: 'trial' });
  await assertRefused(clients, copy, /'trial'.*'orders'/);

  // The clients miss two generations.
  await copy.close();
  await writeFile(path('offline'), backupStopped(path('copy')));
  await restore(path('offline'), path('last'));
  await (await site.serve('last', { shards })).close();
  await forceNewCluster(path('last'));
  const recovered = await site.serve('last', { shards });
  assert.equal(
    (await write(clients)).map((text) => /has replaced 'orders'/.test(text)),
    [true, true],
  );
  assert.is(await kv(recovered).increment('n'), 7);

  const [port] = await freePorts(1);
  const members = `${site.members},2@127.0.0.1:${port}`;
  const joining = openNode({
    id: 2,
    members,
    join: true,
    cluster: 'orders',
    directory: path('joiner'),
    shards,
    workers: 1,
    logger,
  });
  await until(() =>
    recovered.changeMembers(members, { standbys: [2], timeout }).then(
      () => true,
      () => false,
    ),
  );
  await using joiner = await joining;
  assert.equal(joiner.peers.members.lineage, recovered.peers.members.lineage);
  assert.type(recovered.peers.members.restoredAt, 'number');
  assert.is(joiner.peers.members.restoredAt, recovered.peers.members.restoredAt);
  await joiner.close();
  await assertRefused(clients, await site.serve('first', { shards }), /'orders'.*'orders'/);
});

test('a client that has known only a restored cluster follows further restores, also of the same backup', async () => {
  await using site = await openSite();
  const { clients, path } = site;
  const original = await site.serve('original', { bootstrap: true });
  for (const day of ['monday', 'tuesday']) {
    await kv(original).put('day', day);
    await original.backup(path(day));
  }
  for (const [attempt, day] of ['tuesday', 'monday', 'tuesday'].entries()) {
    await restore(path(day), path(`restored-${attempt}`));
    const node = await site.serve(`restored-${attempt}`);
    assert.is((await write(clients)).length, attempt === 0 ? 0 : 2);
    assert.equal([(await kv(node).get('day'))?.value, await kv(node).increment('n')], [day, 3]);
  }
  await assertRefused(clients, await site.serve('restored-1'), /follows only later restores/);
});

test('a restore draws clients only once it has had a majority, and then also after a restart without one', async () => {
  await using site = await openSite();
  const { clients, path, urls } = site;
  const original = await site.serve('original', { bootstrap: true });
  await write(clients);
  await original.backup(path('nightly'));
  for (const name of ['one', 'two']) await restore(path('nightly'), path(name));
  const members = `${site.members},2@127.0.0.1:${(await freePorts(1))[0]}`;
  await site.open('one', { members });
  clients.push(...urls.map((url) => openClient({ url, timeoutMs: timeout })));
  const readStale = (client: Client, ms = timeout) => kv(client).get('n', { consistency: 'stale', timeout: ms });
  for (const code of await Promise.all(clients.map((client) => codeOf(readStale(client, 500)))))
    assert.match(code, /NO_LEADER|TIMEOUT|UNREACHABLE/);
  const status = await fetch(`${urls[0]}/status`, { headers: { 'synod-cluster': '*' } });
  assert.equal([status.status, status.headers.get('synod-cluster')], [200, null]);
  await site.serve('original');
  assert.equal(await write(clients), []);

  await site.open('one', { members });
  const waiting = runCli(['get', 'n', '--url', urls[0], '--timeout', `${timeout}`]);
  // A client may reconnect by itself, and then warns before its next call.
  const warnings = await processWarningsOf(async (shown) => {
    const options = { id: 2, members, cluster: 'orders', directory: path('two'), shards: 1, workers: 1, logger };
    await using _second = await openNode(options);
    assert.is((await waiting).stdout.trim(), '2');
    shown.push(...(await write(clients)));
  });
  assert.is(warnings.filter((text) => /has replaced/.test(text)).length, 4);
  await site.open('one', { members });
  await using late = openClient({ url: urls[0], timeoutMs: timeout });
  assert.ok(await readStale(late));
});

test.run();
