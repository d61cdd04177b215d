/** A store-backed machine is not installed over keys of the store that begin with a brace. */
import { rejects } from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient } from '../../../src/client/index.ts';
import { kv, openCluster, openNode, restore } from '../../../src/index.ts';
import { freePorts } from '../../support/node-process.ts';
import { until } from '../../support/until.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: the machines have no types
type Any = any;

const test = suite('integration: a machine that is added to a store');
const entry = new URL('../../../src/index.js', import.meta.url).href;
const KEY = '{acme}:ann';
const NAMES_KEY = /has the key "\{acme\}:ann".*Start without the machine/;
const REFUSED = { code: 'ERR_SYNOD_DIRECTORY_MISMATCH', message: NAMES_KEY };
const COMMON = {
  durability: 'fs',
  shards: 4,
  workers: 1,
  spinUs: 0,
  timeoutMs: 120_000,
  startTimeoutMs: 120_000,
} as const;
let root = '';

test.before.each(() => {
  root = mkdtempSync(join(tmpdir(), 'synod-added-machine-'));
});
test.after.each(() => rmSync(root, { recursive: true, force: true }));

function define(name: string, fields: string): string {
  const file = join(root, `${name}.mjs`);
  writeFileSync(file, `import { defineMachine } from '${entry}';\nexport default defineMachine({ ${fields} });`);
  return file;
}

const wallet = (): string =>
  define(
    'wallet',
    "name: 'wallet', version: 1, state: 'store', apply: (s, n) => s.put('sum', n), query: (s) => s.get('sum')",
  );
const keysOf = async (handle: Any): Promise<string[]> => (await kv(handle).list('').toArray()).map(({ key }) => key);

test('a cluster and its restored backup refuse the machine, open without it, and take it once the key has moved', async () => {
  const open = (name: string, machine = 'kv'): Promise<Any> =>
    openCluster({ ...COMMON, replicas: 1, directory: join(root, name), machine });
  const [machine, backup] = [wallet(), join(root, 'backup')];
  {
    await using cluster = await open('data');
    await kv(cluster).put(KEY, '100');
    await cluster.backup(backup);
  }
  await restore(backup, join(root, 'copy'));
  for (const name of ['copy', 'data']) await rejects(open(name, machine), REFUSED);
  {
    // A plain state reserves no key.
    await using plain = await open('copy', define('plain', 'init: () => ({}), apply() {}, query: () => null'));
    assert.equal(await keysOf(plain), [KEY]);
  }
  const nearest = [`app:${KEY}`, 'z', '|', '}'];
  {
    await using cluster = await open('data');
    assert.equal(await keysOf(cluster), [KEY]);
    for (const key of nearest) await kv(cluster).put(key, '100');
    await kv(cluster).delete(KEY);
  }
  // The second start finds the machine's own value.
  for (const sum of [1, 2]) {
    await using cluster = await open('data', machine);
    await cluster.propose('acme', sum);
    assert.equal([await cluster.read('acme', null), await keysOf(cluster)], [sum, nearest]);
  }
});

test('nodes keep serving a key that is written during the deployment, and install the machine once it is gone', async () => {
  const ports = await freePorts(4);
  const members = ports.slice(0, 3).map((port, i) => ({ id: i + 1, host: '127.0.0.1', port }));
  const nodes: Any[] = [];
  const warnings: string[] = [];
  await using _nodes = {
    [Symbol.asyncDispose]: async () => void (await Promise.all(nodes.map((node) => node.close()))),
  };
  async function start(i: number, machine: string, bootstrap = false): Promise<void> {
    await nodes[i]?.close();
    const warn = (_fields: unknown, text?: string): void => void warnings.push(String(text));
    const logger = { debug() {}, info() {}, warn, error: warn };
    const client = i === 0 ? { client: { listen: `127.0.0.1:${ports[3]}` } } : {};
    nodes[i] = await openNode({
      ...COMMON,
      id: i + 1,
      members,
      directory: join(root, `${i}`),
      machine,
      bootstrap,
      logger,
      ...client,
    });
  }
  const machine = wallet();
  await Promise.all([0, 1, 2].map((i) => start(i, 'kv', true)));
  await Promise.all(nodes.map((node) => node.ready()));
  // A node whose directory is empty would take the machine for the cluster's first.
  await kv(nodes[0]).put('first', '1');
  await kv(nodes[0]).delete('first');
  await until(() => nodes.every((node) => node.status().shards.some(({ commands }: Any) => commands > 0)));
  for (const i of [0, 1]) {
    await start(i, machine);
    await nodes[i].ready();
  }
  await kv(nodes[2]).put(KEY, '100');
  await start(2, machine);
  for (const node of nodes) {
    await rejects(node.ready(), REFUSED);
    assert.equal([await keysOf(node), node.status().machine.isInstalled], [[KEY], false]);
  }
  assert.is(warnings.filter((text) => NAMES_KEY.test(text)).length, 3);
  await rejects(nodes[0].propose('acme', 1, { timeout: 1 }), { code: 'ERR_SYNOD_UPGRADING', message: NAMES_KEY });
  const summary = async (): Promise<string> => (await fetch(new URL('/overview', nodes[0].clientUrl))).text();
  const refused = await summary();
  assert.match(refused, /the machine cannot be installed.*keys that begin with/);
  assert.not.match(refused, /acme/);

  // The way back is open.
  await start(2, 'kv');
  await nodes[2].ready();
  await start(2, machine);
  await using client: Any = openClient({ url: nodes[0].clientUrl, timeoutMs: COMMON.timeoutMs });
  assert.equal(await keysOf(client), [KEY]);
  await kv(client).put(`app:${KEY}`, '100');
  await kv(client).delete(KEY);
  await nodes[1].propose('acme', 5);
  await until(() => nodes.every((node) => node.status().machine.isInstalled));
  assert.not.match(await summary(), /cannot be installed/);
  // The client has connected while such keys were the store's, and learns otherwise when it connects again.
  assert.is(await kv(client).count('app:'), 1);
  for (const handle of [...nodes, client]) assert.equal(await keysOf(handle), [`app:${KEY}`]);
  await nodes[0].ready();
});

test.run();
