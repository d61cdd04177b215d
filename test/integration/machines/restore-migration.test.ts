/** `restorePartition` with a backup of an earlier version of the machine. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient } from '../../../src/client/client.ts';
import { failedTimers, openPort } from '../../../src/index.ts';
import { restorePartition } from '../../../src/machine-calls/restore-partition.ts';
import { HttpServer } from '../../../src/server/http/server.ts';
import { queue } from '../../../src/store/recipes/queue.ts';
import { openTestCluster } from '../../../src/testing/index.ts';
import { encodeHold } from '../../../src/wire/kv/message-commands.ts';
import { MachineModules } from '../../support/machine-modules.ts';
import { runCli } from '../../support/run-cli.ts';
import { unpackFixture } from '../../support/stored-directory.ts';
import { playRound, writeTenants } from '../compatibility/stored-tenants.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: source text has no types
type Any = any;

const ENTRY = new URL('../../../src/index.js', import.meta.url).href;
const HOUR_MS = 3_600_000;
const timeoutMs = 120_000;
const logger = { debug() {}, info() {}, warn() {}, error() {} };
const failureOf = (call: Promise<unknown>): Promise<string> =>
  call.then(() => 'none').catch(({ code, message }) => `${code} ${message}`);

/** Each step appends its version to the values. A command or timer notes what it sees. */
const STEPS = `
  2(state) { for (const { key, value } of state.list('')) state.put(key, value + '>2'); },
  3(state) { for (const { key, value } of state.list('')) state.put(key, value + '>3'); },`;

function write(scratch: MachineModules, file: string, version: number, steps = STEPS, name = 'app'): string {
  const source = `import { combineMachines, defineMachine } from '${ENTRY}';
    function run(state, { put = [], timer, send, job, see, fill = 0 }, context) {
      for (const [key, value, ttlMs] of put) state.put(key, value, { ttlMs });
      for (let at = 0; at < fill; at++) state.put(String(at), 'x'.repeat(100));
      if (timer) context.setTimer(...timer);
      if (send) context.send(send[0], send[2], { partition: send[1] });
      if (job) context.enqueue('mail', job);
      if (see) state.put('seen', [...(state.get('seen') ?? []), state.get(see) ?? null]);
      return context.version;
    }
    const steps = { ${steps} };
    const entity = defineMachine({
      state: 'store',
      version: ${version},
      migrations: Object.fromEntries(Object.entries(steps).filter(([step]) => step <= ${version})),
      apply: run,
      onTimer: (state, { value }, context) => void run(state, value, context),
      query: (state) => Object.fromEntries(state.list('').map(({ key, value }) => [key, value])),
    });
    export default combineMachines({ name: '${name}', version: ${version}, transactions: 'partitioned', kinds: { '': entity } });`;
  writeFileSync(join(scratch.root, `${file}.mjs`), source);
  return join(scratch.root, `${file}.mjs`);
}

const open = (machine: Any, options = {}): Promise<Any> =>
  openTestCluster({ machine, shards: 1, timeoutMs, logger, ...options });
const load = async (path: string): Promise<Any> => (await import(pathToFileURL(path).href)).default;

/** Returns a backup of version 1 after `prepare`. */
async function backUp(scratch: MachineModules, prepare: (db: Any) => Promise<unknown>): Promise<string> {
  await using db = await open(write(scratch, 'v1', 1));
  await prepare(db);
  await db.backup(join(scratch.root, 'backup'));
  return join(scratch.root, 'backup');
}

const putPlan = (db: Any): Promise<unknown> => db.propose('{a}k', { put: [['plan', 'p']] });
const serve = (db: Any): Promise<HttpServer> =>
  HttpServer.open({ target: db.inBytes, payloadBytesMax: 1 << 16, timeoutMs, listen: { host: '127.0.0.1', port: 0 } });

const test = suite('integration: restoring a partition of an earlier version');

for (const way of ['a module', 'a value', 'a port', 'the command'])
  test(`through ${way}, overdue timers fire in order after the restore, and their jobs and messages arrive`, async () => {
    using scratch = new MachineModules();
    const first = {
      put: [
        ['plan', 'p'],
        ['brief', 'b', 2 * HOUR_MS],
      ],
    };
    const file = await backUp(scratch, async (db) => {
      await db.propose('{a}k', first, { id: 'first' });
      const bill = { see: 'brief', job: 'invoice', send: ['revenue', 'shared', { put: [['paid', 7]] }] };
      await db.propose('{a}k', { timer: ['bill', HOUR_MS, bill] });
      await db.propose('{a}k', { timer: ['after', 3 * HOUR_MS, { see: 'brief' }] });
      await db.propose('{a}k', { timer: ['far', 9 * HOUR_MS, { see: 'plan' }] });
      await db.inBytes.coordinator.calls.sendInternal(0, encodeHold(Buffer.from('test'), HOUR_MS));
      await db.propose('{a}k', { send: ['own', 'a', { put: [['got', 'g']] }] });
    });
    const module = write(scratch, 'v3', 3);
    await using db = await open(way === 'a value' ? await load(module) : module, { shards: 2 });
    await db.advance(4 * HOUR_MS);
    if (way === 'the command') {
      const server = await serve(db);
      const args = ['partition', 'restore', 'a', file, '--url', `${server.url}`, '--machine', module, '--json'];
      const { stdout, stderr } = await runCli(args).finally(() => server.close());
      assert.is(JSON.parse(stdout || '{}').timers, 3, stderr);
    } else {
      await using port = way === 'a port' ? await openPort(db.port()) : undefined;
      assert.is((await (port ?? db).restorePartition('a', file)).timers, 3);
    }
    assert.equal(await db.read('{a}k', null), { plan: 'p>2>3', seen: ['b>2>3', null] });
    await db.delivered();
    assert.equal([await db.read('{shared}revenue', null), await db.read('{a}own', null)], [{ paid: 7 }, { got: 'g' }]);
    assert.is((await queue(db, 'mail').status()).waiting, 1);
    assert.equal(await Array.fromAsync(failedTimers(db).list()), []);
    assert.is(await db.propose('{a}k', first, { id: 'first' }), 1);
    await db.advance(6 * HOUR_MS);
    assert.equal((await db.read('{a}k', null)).seen, ['b>2>3', null, 'p>2>3']);
  });

for (const way of ['a module', 'a value'])
  test(`a step of ${way} has the backup's moment, and the cluster's options and time zone`, async () => {
    using scratch = new MachineModules();
    const file = await backUp(scratch, putPlan);
    const step = `2(state, { options, partition, key }) {
      state.put('facts', [options.fee, partition, key, new Date(0).getHours()]);
      state.put('now', Date.now());
      state.put('ended', 1, { ttlMs: ${HOUR_MS} });
      state.put('lasts', 1, { ttlMs: ${3 * HOUR_MS} });
    }`;
    const module = write(scratch, 'v2', 2, step);
    const zone = process.env['TZ'];
    process.env['TZ'] = 'Asia/Tokyo';
    await using db = await open(way === 'a value' ? await load(module) : module, {
      machineOptions: { fee: 2 },
    }).finally(() => (zone === undefined ? delete process.env['TZ'] : (process.env['TZ'] = zone)));
    await db.advance(2 * HOUR_MS);
    const { stateAt } = await db.restorePartition('a', file);
    const { now, ...rest } = await db.read('{a}k', null);
    assert.equal(rest, { plan: 'p', facts: [2, 'a', 'k', 9], lasts: 1 });
    assert.ok(Math.abs(now - stateAt.getTime()) < HOUR_MS);
  });

test('a step that fails on the partition changes nothing, and one that fails on another does not run', async () => {
  using scratch = new MachineModules();
  const names = ['throws', 'awaits', 'exits', 'a'];
  const file = await backUp(scratch, async (db) => {
    for (const name of names) await db.propose(`{${name}}k`, { put: [['plan', 'p']] });
    for (let at = 0; at < 5; at++) await db.propose(`{a}many${at}`, { fill: 1000 });
  });
  const step = `2(state, { partition }) {
    state.put('migrated', true);
    if (partition === 'throws') throw new Error('no such plan');
    if (partition === 'awaits') return new Promise(() => {});
    if (partition === 'exits') process.exit(1);
  }`;
  await using db = await open(write(scratch, 'v2', 2, step));
  for (const [at, text] of ['no such plan', 'migrations.2.', 'thread'].entries()) {
    await db.propose(`{${names[at]}}k`, { put: [['later', 1]] });
    assert.match(
      await failureOf(db.restorePartition(names[at], file)),
      new RegExp(`^ERR_SYNOD_MACHINE_FAILED.*${text}`),
    );
    assert.equal(await db.read(`{${names[at]}}k`, null), { later: 1 });
  }
  assert.match(await failureOf(db.restorePartition('none', file)), /^ERR_SYNOD_BACKUP.*has no partition/);
  assert.is((await db.restorePartition('a', file)).values, 5007);
  assert.equal(await db.read('{a}k', null), { plan: 'p', migrated: true });
});

test('the partitions of one shard get different random numbers, and a repeated restore gets the same', async () => {
  using scratch = new MachineModules();
  const file = await backUp(scratch, (db) => putPlan(db).then(() => db.propose('{b}k', { put: [['plan', 'p']] })));
  await using db = await open(write(scratch, 'v2', 2, "2: (state) => state.put('token', Math.random())"));
  const tokenOf = async (name: string): Promise<number> => {
    await db.restorePartition(name, file);
    return (await db.read(`{${name}}k`, null)).token;
  };
  const token = await tokenOf('a');
  assert.is.not(await tokenOf('b'), token);
  assert.is(await tokenOf('a'), token);
});

test('a large partition passes through the temporary folder, or through the memory if that cannot be written', async () => {
  using scratch = new MachineModules();
  const text = 'x'.repeat(900_000);
  const file = await backUp(scratch, async (db) => {
    for (let n = 0; n < 20; n++) await db.propose(`{a}k${n}`, { put: [['text', text]] });
  });
  await using db = await open(write(scratch, 'v2', 2));
  using cleanup = new DisposableStack();
  const { env } = process;
  for (const folder of [join(scratch.root, 'tmp'), join(file, 'tmp')]) {
    cleanup.adopt(
      env['TMPDIR'],
      (before) => void (before === undefined ? delete env['TMPDIR'] : (env['TMPDIR'] = before)),
    );
    env['TMPDIR'] = folder;
    assert.is((await db.restorePartition('a', file)).values, 20);
    for (const n of [0, 9, 19]) assert.ok((await db.read(`{a}k${n}`, null)).text === `${text}>2`);
  }
  if (process.platform !== 'win32') assert.equal(readdirSync(join(scratch.root, 'tmp')), []);
});

test('a partition whose values the step deletes is restored as an empty one', async () => {
  using scratch = new MachineModules();
  const file = await backUp(scratch, putPlan);
  await using db = await open(write(scratch, 'v2', 2, "2: (state) => state.delete('plan')"));
  await db.propose('{a}k', { put: [['later', 1]] });
  assert.is((await db.restorePartition('a', file)).values, 0);
  assert.equal(await db.read('{a}k', null), {});
  await putPlan(db);
  assert.equal(await db.read('{a}k', null), { plan: 'p' });
});

test('a signal or closing ends a step that never returns', async () => {
  using scratch = new MachineModules();
  const file = await backUp(scratch, putPlan);
  await using db = await open(
    write(scratch, 'v2', 2, `2() { new BroadcastChannel('step').postMessage(1); for (;;); }`),
  );
  const channel = new BroadcastChannel('step');
  const stop = new AbortController();
  channel.onmessage = () => stop.abort();
  const aborted = await failureOf(db.restorePartition('a', file, { signal: stop.signal }));
  channel.onmessage = () => void db.close();
  const closed = await failureOf(db.restorePartition('a', file));
  channel.close();
  assert.match(`${aborted}\n${closed}`, /^ERR_SYNOD_ABORTED.*\nERR_SYNOD_CLOSED/);
});

test("a caller needs the cluster's machine and options, and later code migrates only to the active version", async () => {
  using scratch = new MachineModules();
  const file = await backUp(scratch, putPlan);
  const [v2, v3] = [write(scratch, 'v2', 2), write(scratch, 'v3', 3)];
  await using db = await open(v2, { machineOptions: { a: 1, b: 2 } });
  const server = await serve(db);
  await using _server = { [Symbol.asyncDispose]: () => server.close() };
  await using client: Any = openClient({ url: server.url, timeoutMs });
  const withMachine = (name: string, machineOptions: unknown = { a: 1, b: 2 }) =>
    restorePartition(db.inBytes, 'a', file, undefined, { machine: { name, machineOptions } });
  assert.match(await failureOf(client.restorePartition('a', file)), /^ERR_SYNOD_BACKUP.*version 1.*--machine/);
  assert.match(await failureOf(withMachine(v2, null)), /^ERR_SYNOD_CONFIG.*--machine-options/);
  assert.match(await failureOf(withMachine(join(scratch.root, 'v1.mjs'))), /^ERR_SYNOD_CONFIG.*version 1.*version 2/);
  assert.match(await failureOf(withMachine(write(scratch, 'other', 2, STEPS, 'other'))), /^ERR_SYNOD_CONFIG.*'other'/);
  assert.equal(await db.read('{a}k', null), {});
  const flags = ['--url', `${server.url}`, '--machine', v3, '--machine-options', '{"b":2,"a":1}'];
  const { code, stderr } = await runCli(['partition', 'restore', 'a', file, ...flags]);
  assert.is(code, 0, stderr);
  assert.equal(await db.read('{a}k', null), { plan: 'p>2' });

  // A backup of the active version needs neither.
  await db.backup(file);
  await client.restorePartition('a', file);
  assert.equal(await db.read('{a}k', null), { plan: 'p>2' });
});

test('a stored backup is migrated, and keeps its overdue timer and its ids', async () => {
  using scratch = new MachineModules();
  unpackFixture('tenants-partitioned-4250dadc.br', scratch.root);
  const module = writeTenants(scratch.root, ENTRY, 'partitioned');
  const step = "migrations: { 2: (state) => state.put('early', state.get('rang') === undefined) }";
  const source = readFileSync(module, 'utf8').replace('version: 1', 'version: 2');
  writeFileSync(module, source.replace("state: 'store',", `state: 'store', version: 2, ${step},`));
  await using db: Any = await scratch.open(module, { directory: join(scratch.root, 'other') });
  await db.restorePartition('ü', join(scratch.root, 'tenants.synod'));
  assert.equal([await db.read('{ü}account:1', 'early'), await db.read('{ü}account:1', 'rang')], [true, true]);
  assert.equal(await playRound(db, '{ü}', 1), [
    [-1, 1],
    [99, 101],
  ]);
  assert.is(await db.read('{ü}account:1', 'n'), 99);
});

test.run();
