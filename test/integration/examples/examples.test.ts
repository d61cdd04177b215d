/**
 * Extracts every TypeScript example from the manual and runs it. Addresses and clock-dependent numbers are replaced
 * explicitly.
 */
import { once } from 'node:events';
import type { Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { type Cluster, json, kv, openCluster } from 'synod';
import { openTestCluster, type TimeMachine } from 'synod/testing';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { HttpServer } from '../../../src/server/http/server.ts';
import { recipeStore } from '../../../src/store/recipes/namespace.ts';
import { timetableOf } from '../../../src/store/recipes/periods.ts';
import { codeOf } from '../../support/code-of.ts';
import { effort } from '../../support/effort.ts';
import { MachineModules } from '../../support/machine-modules.ts';
import { sendMalformedRequests } from '../../support/malformed-requests.ts';
import { Manual } from './manual.ts';

const NODES = 'http://10.0.0.1:7201,http://10.0.0.2:7201';

let cluster: Cluster & TimeMachine;
let manual: Manual;

const test = suite('examples');

test.before(async () => {
  manual = new Manual();
  cluster = await openTestCluster({ shards: 4 });
});
test.after(async () => {
  manual.close();
  await cluster.close();
});

test('the examples print the output that their comments show', async () => {
  const schema = { '~standard': { validate: (value: unknown) => ({ value }) } };
  const around = { cluster, id: 'a', z: { object: () => schema, array() {}, string() {} } };
  const store = ['Values and types', 'Values and types 2', 'Keys that expire', 'Leases'];
  for (const name of [...store, 'Transactions 2', 'Shared lock', 'Live configuration']) await manual.run(name, around);
  await cluster.advance(1_800_000);
  assert.is(await kv(cluster).get('session/a'), undefined);
  await manual.run('Testing your program');
});

test('the rate limiter example rejects excess requests', async () => {
  const swaps = {
    8080: "0, '127.0.0.1'",
    '100, perMs: 60_000': '2, perMs: 3_600_000',
    'timeout: 1000': 'timeout: 60_000',
  };
  const { server } = await manual.run<{ server: Server }>('Rate limiter', { cluster }, swaps);
  if (!server.listening) await once(server, 'listening');
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const statuses = [await fetch(url), await fetch(url), await fetch(url)].map(({ status }) => status);
  await sendMalformedRequests((server.address() as AddressInfo).port, ['GET /']);
  statuses.push((await fetch(url)).status);
  server.close();
  assert.equal(statuses, [200, 200, 429, 429]);
});

test('the nightly job example runs one job at a time', async () => {
  const written: string[] = [];
  const sql = (_: unknown, text: string) => written.push(text);
  const report = () => manual.run('Lock', { cluster, sql, report: () => 'twice' }).then(() => 'once');
  await manual.run('Lock', { cluster, sql, report });
  assert.equal([written, (await kv(cluster).get('nightly-report'))?.value], [['once'], 'done']);
});

test('the election, queue and barrier examples run', async () => {
  const [leading, working] = [new AbortController(), new AbortController()];
  const terms: number[] = [];
  const lead = ({ token }: { token: number }) => terms.push(token) === 2 && leading.abort();
  await manual.run('Election', { cluster, lead, signal: leading.signal });
  assert.ok(terms[1] > terms[0]);
  const send = async (_mail: object, { id }: { id: string }) => working.abort(id);
  await manual.run('Queue', { cluster, send, signal: working.signal });
  assert.is(working.signal.reason, 'order-17');
  // A new job would wait for the next night, so record it as an old one that has missed a run.
  const { id } = await timetableOf({ cron: '0 3 * * *', timeZone: 'Europe/Berlin' });
  await recipeStore(cluster, 'schedule-done', 'nightly-report').store.put('timetables', [{ id, since: 0, renewed: 0 }]);
  const nightly = new AbortController();
  await manual.run('Scheduled job', {
    cluster,
    report: ({ period }: { period: Date }) => nightly.abort(period),
    signal: nightly.signal,
  });
  assert.is(nightly.signal.reason.toLocaleTimeString('de', { timeZone: 'Europe/Berlin' }), '03:00:00');
  await Promise.all([1, 2, 3].map(() => manual.run('Barrier', { cluster, today: 'mon' })));
});

test('the example that copies changes resumes where it stopped', async () => {
  const index = new Map<string, string>();
  let saved: string | undefined;
  for (const product of ['book', 'pen']) {
    await kv(cluster).put(`product/${product}`, product);
    const controller = new AbortController();
    const save = (cursor: string): void => {
      saved = cursor;
      if (index.has(`product/${product}`) && cursor !== 'begin') controller.abort();
    };
    await manual.run('Watching', { cluster, index, saved, save, signal: controller.signal });
  }
  assert.equal([...index.values()], ['book', 'pen']);
});

test('the transfer example moves money exactly once', async () => {
  const transfer = (id: string, amount: number) => manual.run('Transactions', { cluster, tenant: 'acme', id, amount });
  const accounts = kv<number>(cluster, { prefix: 'account/{acme}:', codec: json });
  await accounts.put('ann', 100);
  for (let i = 0; i < 2; i++) await transfer('order-17', 30);
  assert.equal([(await accounts.get('ann'))?.value, (await accounts.get('bob'))?.value], [70, 30]);
  assert.is(await codeOf(transfer('order-18', 1000)), 'Error: refused');
});

test('a machine with a plain state', async () => {
  manual.save('ledger', manual.text('A ledger'));
  await manual.run('A ledger 2');
});

test("the tutorial's wallet, its test, and its clients", async () => {
  const machine = manual.save('wallet', manual.text('Wallet'));
  await manual.run('Simulating faults');
  await using wallets = await openTestCluster({ machine });
  const target = (wallets as unknown as { inBytes: Cluster }).inBytes;
  const listen = { host: '127.0.0.1', port: 0 };
  const endpoint = await HttpServer.open({ target, listen, payloadBytesMax: 1 << 16, timeoutMs: 60_000 });
  try {
    await manual.run('Remote callers', {}, { [NODES]: endpoint.url });
    await manual.run('Machine sessions', {}, { [NODES]: endpoint.url });
    const imports = "import { openClient } from 'synod/client';\nimport machine from './wallet.ts';";
    const disposing = `${imports}\nawait using client = openClient({ url: '${endpoint.url}', machine });`;
    await import(manual.save('disposing', disposing));
    assert.equal(await wallets.read('bob', null as never), 20);
  } finally {
    await endpoint.close(10);
  }
});

test('the fast wallets keep their rules and balances, and allocate nothing per payment', async () => {
  const machine = manual.save('fast-wallets', manual.text('The raw wallets'));
  const { sendPayments } = await import(manual.save('send-payments', manual.text('Sending payments')));
  await manual.run('Running the raw wallets');
  using files = new MachineModules();
  const open = () => openCluster({ directory: files.data, durability: 'fs', replicas: 1, shards: 1, machine });
  const query = (wallet: number) => new Uint8Array(Int32Array.of(wallet).buffer);
  {
    await using wallets = await open();
    const lane = wallets.lane('wallets');
    const [made, refused] = [Int32Array.of(1, 30, 1, -20, 99_999, 20), Int32Array.of(1, -11, 2, -1, -1, 1, 100_000, 1)];
    assert.equal([await sendPayments(lane, made), await sendPayments(lane, refused)], [3, 0]);
    assert.equal([...(await wallets.propose('wallets', Uint8Array.of(1)))], [2]);
    const many = Int32Array.from({ length: 2 * 200_000 }, (_, i) => [5, 1][i % 2]);
    // V8 optimizes the worker's code at its own pace, and unoptimized code allocates.
    let bytesPerCommand = Number.POSITIVE_INFINITY;
    for (let round = 0; round < 20 && bytesPerCommand >= 8; round++) {
      await wallets.measureAllocation('start');
      assert.is(await sendPayments(lane, many), 200_000);
      const [{ bytes, commands }] = await wallets.measureAllocation('stop');
      bytesPerCommand = bytes / commands;
    }
    assert.ok(bytesPerCommand < 8, `${bytesPerCommand} bytes per command, and the smallest object has 16`);
  }
  await using wallets = await open();
  const balances = await Promise.all([1, 2, 99_999].map((wallet) => wallets.read('wallets', query(wallet))));
  assert.equal(
    balances.map((reply) => Buffer.from(reply).readDoubleLE()),
    [10, 0, 20],
  );
  assert.is(await codeOf(wallets.read('wallets', query(-1))), 'ERR_SYNOD_REJECTED');
});

test('every example in the manual is covered', () => assert.equal([...manual.unused], []));

effort(test.skip, test)('every example passes type checking', () => manual.checkTypes());

test.run();
