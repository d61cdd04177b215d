// A machine with other projects' libraries runs on three nodes, at the first of which every logger fails.
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { openClient } from 'synod/client';
import { openTestCluster } from 'synod/testing';
import { minify } from 'terser';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { startRedisNodes, until } from './redis-nodes.mjs';

const MACHINE = resolve('library-machine.mjs');
const logOf = (id) => (id === 1 ? '/dev/full' : resolve(`library-${id}.log`));
const deposit = (amount) => ({ type: 'deposit', text: `amount: "${amount}"` });
let cluster;
let clients = [];

beforeAll(async () => {
  for (const id of [2, 3]) rmSync(logOf(id), { force: true });
  cluster = await startRedisNodes((id) => ({ SYNOD_MACHINE: MACHINE, LOG_FILE: logOf(id) }));
  clients = cluster.nodes.map(({ clientUrl }) => openClient({ url: clientUrl }));
});

afterAll(async () => {
  await Promise.all(clients.map((client) => client.close()));
  await cluster?.close();
});

test('all nodes give the same results, and those whose loggers work write each line', async () => {
  for (let count = 1; count <= 30; count++)
    expect(await clients[count % 3].propose('ann', deposit('0.1'))).toBe(String(count / 10));
  for (const client of clients) expect(await client.read('ann', null)).toBe('3');
  const lines = ['pino 3', 'winston 3', 'shipped 3', 'shipped audit of 3', 'span deposit'];
  for (const id of [2, 3]) await until(() => lines.every((line) => readFileSync(logOf(id), 'utf8').includes(line)));
});

test('the node whose loggers fail forms a majority with another', async () => {
  await cluster.nodes[2].kill();
  expect(await clients[0].propose('bob', deposit('0.2'), { id: 'first', timeout: 50_000 })).toBe('0.2');
  expect(await clients[1].read('bob', null)).toBe('0.2');
});

test("a refusal and the schema's rejection keep their meaning", async () => {
  await expect(clients[0].propose('ann', deposit('much'))).rejects.toMatchObject({
    code: 'ERR_SYNOD_REJECTED',
    machineCode: 'AMOUNT',
  });
  await expect(clients[0].propose('ann', { type: 'deposit' })).rejects.toMatchObject({ code: 'ERR_SYNOD_VALUE' });
});

test.each(['yaml', 'decimal', 'zod', 'valibot'])('an error of %s quotes stored data only in the log', async (name) => {
  await clients[0].propose('hook', { type: 'save', text: `token: secret-of-${name}: x` });
  for (const call of [
    () => clients[0].propose('hook', { type: 'parse', text: name }),
    () => clients[0].read('hook', name),
  ]) {
    const error = await call().catch((thrown) => thrown);
    expect(error.code).toBe('ERR_SYNOD_MACHINE_BUG');
    expect(`${error.message} ${JSON.stringify(error)}`).not.toContain('secret');
  }
  await until(() => cluster.nodes[0].output.includes(`secret-of-${name}`));
});

test('the machine works after a minifier has moved its logger into the handler', async () => {
  const { code } = await minify(readFileSync(MACHINE, 'utf8'), { module: true });
  expect(code).toMatch(/deposit\(.*await \w+\(`audit of/s);
  writeFileSync('library-machine.min.mjs', code);
  const wallets = await openTestCluster({ machine: resolve('library-machine.min.mjs') });
  try {
    expect(await wallets.propose('ann', deposit('0.1'))).toBe('0.1');
  } finally {
    await wallets.close();
  }
});
