/** A machine gives one result in every thread, after a restart and offline: its environment, code, codec and options. */
import { cpSync, createWriteStream, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { keysOfShards } from '../../../src/api/routing.ts';
import { forceNewCluster } from '../../../src/backup/force-new-cluster.ts';
import { backupStopped } from '../../../src/backup/offline-source.ts';
import {
  type ClusterOptions,
  type Machine,
  type NodeOptions,
  openCluster,
  openNode,
  restore,
} from '../../../src/index.ts';
import { KvCalls } from '../../../src/store/kv-calls.ts';
import { kv as protocol } from '../../../src/wire/kv/single-key.ts';
import { codeOf } from '../../support/code-of.ts';
import { freePorts } from '../../support/node-process.ts';
import { whenLed } from '../../support/transfer.ts';
import { until } from '../../support/until.ts';

type AnyMachine = Machine<unknown, unknown, unknown>;
const test = suite('integration: the environment of a machine');
const entry = new URL('../../../src/index.js', import.meta.url).href;
const SETTINGS = { durability: 'fs', shards: 1, workers: 1, spinUs: 0, timeoutMs: 120_000 } as const;
const HOURS = `state: 'store', query: (s) => s.get('hour'), apply(s, ms) { s.put('hour', new Date(ms).getHours()); }`;
const zoneBefore = process.env['TZ'];
let root = '';

test.before.each(() => {
  root = mkdtempSync(join(tmpdir(), 'synod-environment-'));
});
test.after.each(() => {
  if (zoneBefore === undefined) delete process.env['TZ'];
  else process.env['TZ'] = zoneBefore;
  rmSync(root, { recursive: true, force: true });
});

const at = (name: string): string => join(root, name);

function define(fields: string, head = ''): string {
  const text = `import { defineMachine, structured } from '${entry}';\n${head}\nexport default defineMachine({ ${fields} });`;
  writeFileSync(at('machine.mjs'), text);
  return at('machine.mjs');
}

const open = (machine: string, options: ClusterOptions = {}) =>
  openCluster<AnyMachine>({ ...SETTINGS, directory: at('data'), replicas: 1, machine, ...options });

async function nodeOpener(count: number) {
  const members = (await freePorts(count)).map((port, i) => ({ id: i + 1, host: '127.0.0.1', port }));
  return (id: number, options: Partial<NodeOptions>) =>
    openNode<AnyMachine>({ ...SETTINGS, id, members, directory: at(`node-${id}`), bootstrap: true, ...options });
}

const backUp = (directory: string, machine?: string) =>
  pipeline(backupStopped(directory, { machine }), createWriteStream(at('backup')));
const messageOf = (call: Promise<unknown>): Promise<string> => call.then(() => 'no error', String);

test("references taken at import are deterministic, and the application's globals stay untouched", async () => {
  const before = [Date, Date.now, Math.random, new Date().constructor];
  const machine = define(
    "state: 'store', query: (s) => s.get('a'), apply(s) { s.put('a', [random(), now()]); return s.get('a'); }",
    'const [{ random }, { now }] = [Math, Date];',
  );
  await using cluster = await open(machine, { replicas: 3, durability: 'memory', directory: undefined });
  const drawn = await cluster.propose('k', 0);
  for (const replica of [0, 1, 2]) {
    await whenLed(() => cluster.transferLeadership(0, replica));
    assert.equal(await cluster.read('k', 0), drawn);
  }
  assert.equal([Date, Date.now, Math.random, new Date().constructor], before);
});

test('a log is replayed in the time zone that wrote it, at a start and offline, and only by its own code', async () => {
  process.env['TZ'] = 'Asia/Tokyo';
  const machine = define(HOURS);
  {
    await using node = await (await nodeOpener(1))(1, { machine });
    await node.propose('k', 0);
    // The copy is what a crash would leave. It is complete once its log has a checkpoint, which exposes other code.
    writeFileSync(at('other.mjs'), readFileSync(machine, 'utf8').replace('getHours', 'getMinutes'));
    await until(async () => {
      await node.propose('k', 0);
      rmSync(at('crashed'), { recursive: true, force: true });
      cpSync(at('node-1'), at('crashed'), {
        recursive: true,
        filter: (path) => !/lock|\.tmp$/.test(path.slice(root.length)),
      });
      return (await codeOf(backUp(at('crashed'), at('other.mjs')))) === 'ERR_SYNOD_REPLAY_DIFFERS';
    });
  }
  process.env['TZ'] = 'Europe/Berlin';
  assert.is(await codeOf(forceNewCluster(at('crashed'), { machine: at('other.mjs') })), 'ERR_SYNOD_REPLAY_DIFFERS');
  assert.is(await codeOf(backUp(at('crashed'), 'kv')), 'ERR_SYNOD_DIRECTORY_MISMATCH');
  await backUp(at('crashed'));
  await restore(at('backup'), at('data'));
  writeFileSync(at('binary.mjs'), readFileSync(machine, 'utf8').replace('state:', 'codec: structured, state:'));
  assert.match(await messageOf(open(at('binary.mjs'))), 'codec cannot change');
  await using restored = await open(machine);
  assert.is(await restored.read('k', 0), 9);
  await restored.backup(at('second'));
  await restore(at('second'), at('third'));
  await using third = await open(machine, { directory: at('third') });
  await third.propose('k', 7_200_000);
  assert.is(await third.read('k', 0), 11, 'offline and live backups carry the zone');
  await using node = await (await nodeOpener(1))(1, { machine });
  await node.propose('k', 3_600_000);
  assert.is(await node.read('k', 0), 10);
});

test('new nodes agree on one time zone, and on options whose keys have another order', async () => {
  const [machine, start] = [define(`version: 1, ${HOURS}`), await nodeOpener(2)];
  process.env['TZ'] = 'Asia/Tokyo';
  await using one = await start(1, { machine, machineOptions: { fee: 1, limits: { a: 1, b: 2 } } });
  process.env['TZ'] = 'America/New_York';
  await using two = await start(2, { machine, machineOptions: { limits: { b: 2, a: 1 }, fee: 1 } });
  process.env['TZ'] = 'Asia/Tokyo';
  await two.propose('k', 0);
  assert.equal([await one.read('k', 0), await two.read('k', 0)], [9, 9]);
});

test('an edited module is used by all threads after reopening, and an edited import asks for a restart', async () => {
  const edit = (version: number) =>
    define(
      `version: ${version}, state: 'store', apply: () => ${version} + fee, query: () => 0`,
      "import { fee } from './fee.mjs';",
    );
  writeFileSync(at('fee.mjs'), 'export const fee = 10;');
  for (const version of [1, 2]) {
    await using cluster = await open(edit(version));
    assert.equal([await cluster.propose('k', 0), cluster.status().machine?.version], [version + 10, version]);
  }
  writeFileSync(at('fee.mjs'), 'export const fee = 20;');
  assert.match(await messageOf(open(at('machine.mjs'))), /fee\.mjs has changed.*Restart the process/);
});

test('a restarted worker reports a changed file instead of running it, and recovers once the file is back', async () => {
  const edit = (fee: number) =>
    define(`init: () => ({ sum: 0 }), apply: (s, c) => (s.sum += c + ${fee}), query: (s) => s.sum`);
  const said: unknown[] = [];
  const say = (...parts: unknown[]): void => void said.push(...parts);
  await using cluster = await open(edit(0), { logger: { debug() {}, info() {}, warn: say, error: say } });
  await cluster.propose('k', 10);
  edit(1);
  cluster.terminateWorker(0, 0);
  await until(() => /machine\.mjs has changed/.test(said.join()));
  edit(0);
  await until(async () => (await cluster.read('k', 0).catch(() => {})) === 10);
});

test('a getter that a command adds is reported before any snapshot, and still works after a restart', async () => {
  const machine = define(`init: () => ({ cart: undefined }), query: (s) => s.cart.total,
    apply(s, price) { (s.cart ??= { prices: [], get total() { return this.prices.length; } }).prices.push(price); }`);
  const said: unknown[] = [];
  const say = (...parts: unknown[]): void => void said.push(...parts);
  {
    await using cluster = await open(machine, { logger: { debug() {}, info() {}, warn: say, error: say } });
    await cluster.propose('k', 5);
    await until(() => /state of shard 0 contains a function, a getter/.test(said.join()));
  }
  await using cluster = await open(machine);
  await cluster.propose('k', 7);
  assert.is(await cluster.read('k', 0), 2);
});

test('a getter in the initial state is refused for new data, and opens existing data with a warning', async () => {
  const fields = 'query: (s) => s.total, apply: (s, price) => s.prices.push(price)';
  const getter = `init: () => ({ prices: [], get total() { return this.prices.length; } }), ${fields}`;
  assert.match(await messageOf(open(define(getter))), "getter or setter 'total'");
  {
    await using cluster = await open(define(`init: () => ({ prices: [] }), ${fields}`));
    await cluster.propose('k', 5);
  }
  const said: unknown[] = [];
  const logger = { debug() {}, info() {}, error() {}, warn: (...parts: unknown[]) => void said.push(...parts) };
  await using cluster = await open(define(getter), { logger });
  assert.is(await cluster.propose('k', 7), 2);
  assert.match(said.join(), "getter or setter 'total'");
});

test('a class instance in the state fails a backup, with or without a version', async () => {
  for (const version of [0, 1]) {
    const fields = `${version ? 'version: 1,' : ''} init: () => new (class Cart {})(), query() {}, apply() {}`;
    const logger = { debug() {}, info() {}, error() {}, warn() {} };
    await using cluster = await open(define(fields), { directory: at(`version-${version}`), logger });
    await cluster.propose('k', 0);
    assert.match(await messageOf(cluster.backup(at(`backup-${version}`))), 'snapshot');
  }
});

test('another codec is refused by the directory, and the same bytes from a wrapped codec are not', async () => {
  {
    await using cluster = await open(define(`version: 1, ${HOURS}`));
    await cluster.propose('k', 0);
  }
  assert.match(
    await messageOf(open(define(`version: 2, codec: structured, ${HOURS}`))),
    /codec cannot change \(json and structured\)/,
  );
  const wrapped =
    '{ encode: (value) => Buffer.from(JSON.stringify(value)), decode: (bytes) => JSON.parse(Buffer.from(bytes)) }';
  await (await open(define(`version: 1, codec: ${wrapped}, ${HOURS}`))).close();
});

test('a refused resharding says so if its start has switched the version', async () => {
  {
    await using cluster = await open(define(`version: 1, ${HOURS}`), { shards: 2 });
    const calls = KvCalls.of(cluster);
    for (const route of keysOfShards(await cluster.routing)) await calls.propose(route, protocol.put('stray', 'value'));
  }
  const message = await messageOf(open(define(`version: 2, ${HOURS}`), { shards: 3, reshard: true }));
  assert.match(message, /another routing key.*switched the data to .*version 2/);
  assert.not.match(message, 'Nothing was changed');
});

test.run();
