// Which promises fail a command, with other projects' libraries and on three nodes whose buffers fill at different commands.
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { openClient } from 'synod/client';
import { openTestCluster } from 'synod/testing';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { startRedisNodes, until } from './redis-nodes.mjs';

const MACHINE = resolve('promise-machine.mjs');
const BUG = { code: 'ERR_SYNOD_MACHINE_BUG' };
const bugIn = (name) => ({ ...BUG, cause: { message: expect.stringContaining(`The function ${name} is async`) } });
/** OpenTelemetry sends a batch after 512 spans or lines. */
const COMMANDS = 520;
const PURCHASES = `exports.buy = async (state) => { state.put('bought', 1); throw new Error('no article'); };
  exports.checkOut = (state) => void exports.buy(state);`;
let cluster;
let clients = [];
let names;

beforeAll(async () => {
  mkdirSync('node_modules/purchases', { recursive: true });
  writeFileSync('node_modules/purchases/index.js', PURCHASES);
  process.env.LOG_FOLDER = mkdtempSync(join(tmpdir(), 'synod-logs-'));
  cluster = await startRedisNodes(() => ({ SYNOD_MACHINE: MACHINE }));
  clients = cluster.nodes.map(({ clientUrl }) => openClient({ url: clientUrl, timeoutMs: 50_000 }));
  names = await clients[0].read('ann', 'names');
});

afterAll(async () => {
  await Promise.all(clients.map((client) => client.close()));
  await cluster?.close();
  rmSync(process.env.LOG_FOLDER, { recursive: true });
});

async function expectEverywhere(key, expected) {
  for (const client of clients) expect(await client.read(key, null), key).toEqual(expected);
}

test('correct programs work, although each node sends its batches at other commands', async () => {
  for (const name of names.correct) {
    for (const [at, client] of clients.entries())
      for (let count = 0; count < 3 * at; count++) await client.read(name, name);
    await Promise.all(Array.from({ length: COMMANDS }, (_, at) => clients[at % 3].propose(name, name)));
    await expectEverywhere(name, { balance: -COMMANDS, bought: 0 });
  }
  for (const client of clients)
    await until(async () => Object.values(await client.read('ann', 'exported')).every((count) => count >= 512));
}, 200_000);

test('an own promise fails the call at every node, and nothing is written', async () => {
  for (const name of names.failing) {
    for (const client of clients) await expect(client.propose(name, name), name).rejects.toMatchObject(BUG);
    await expect(clients[0].read(name, name), name).rejects.toMatchObject(BUG);
    await expectEverywhere(name, { balance: 0, bought: 0 });
  }
  for (const node of cluster.nodes) await until(() => node.output.includes('The function buy is async'));
});

test.each([
  ["a package's async function behind a synchronous one", 1],
  ['a write in setImmediate', 0],
])('%s is not seen, and commits alike on all nodes', async (name, bought) => {
  await clients[0].propose(name, name);
  await expectEverywhere(name, { balance: -1, bought });
});

test('an own logger that is not wrapped fails the command that fills its batch', async () => {
  await using single = await openTestCluster({ machine: MACHINE, replicas: 1, shards: 1, timeoutMs: 50_000 });
  const name = 'an own logger with batches';
  for (let count = 0; count < 2; count++) await single.propose('ann', name);
  await expect(single.propose('ann', name)).rejects.toMatchObject(bugIn('ship'));
});

test('under zone.js, an async function fails, and its own class of promises is not seen', async () => {
  const machine = resolve('zone-machine.mjs');
  await using single = await openTestCluster({ machine, replicas: 1, shards: 1, timeoutMs: 50_000 });
  await expect(single.propose('ann', 'an awaited rejection')).rejects.toMatchObject(bugIn('an awaited rejection'));
  for (const method of ['then', 'reject']) await single.propose('ann', `${method} of the global Promise's class`);
  expect(await single.read('ann', null)).toEqual({ balance: -2, bought: 0 });
});
