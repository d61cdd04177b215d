/** Timers, ids and the clock of a `defineMachine` machine in running clusters. */
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, openPort, restore } from '../../../src/index.ts';
import { openTestCluster, simulate } from '../../../src/testing/index.ts';
import { codeOf } from '../../support/code-of.ts';
import { COUNTER_MACHINE } from '../../support/counter-path.ts';
import { MachineModules, type UntypedMachine } from '../../support/machine-modules.ts';
import { until } from '../../support/until.ts';

const test = suite('integration: machine timers');
const HOUR = 3_600_000;

/** A command sets a timer and counts itself. A query returns the counts of commands and of timers for its key. */
const alarms = (version: number) => `name: 'alarms', version: ${version}, init: () => ({}),
  migrations: { ${version}: (state) => state },
  apply(state, { ms, at, count = 1, value }, { key, setTimer }) {
    for (let i = 0; i < count; i++) setTimer('t' + i, at === undefined ? ms : new Date(at), value);
    return ++(state[key] ??= [0, 0])[0];
  },
  onTimer(state, { value }, { key }) { if (value === 'throw') throw new Error('broken'); state[key][1] += 1; },
  query: (state, _, { key }) => state[key],
  exportByKey: (state) => Object.entries(state),
  importByKey: (state, key, value) => void (state[key] = value)`;

test('a timer fires once on an idle shard whose leader has changed', async () => {
  using modules = new MachineModules();
  await using cluster = await modules.open(modules.define(alarms(1)), { replicas: 3, durability: 'memory' });
  await cluster.propose('a', { ms: 400 });
  cluster.terminateWorker(cluster.status().shards[0].leader as number, 0);
  await until(async () => (await cluster.read('a', 0))[1] > 0);
  assert.equal([await cluster.propose('a', { ms: HOUR }), await cluster.read('a', 0)], [2, [2, 1]]);
});

test('a timer that throws stops the shard of a plain state, and fires once the code is repaired', async () => {
  using modules = new MachineModules();
  {
    await using cluster = await modules.open(modules.define(alarms(1)));
    const warnings: string[] = [];
    cluster.on('warning', (warning) => warnings.push(JSON.stringify(warning, ['message'])));
    await cluster.propose('b', { ms: 1, value: 'throw' });
    await until(() => warnings.some((text) => /onTimer threw.*broken/.test(text)));
    assert.is(await codeOf(cluster.read('b', 0)), 'ERR_SYNOD_MACHINE_FAILED');
  }
  await using cluster = await modules.open(modules.define(alarms(1).replace("value === 'throw'", 'false')));
  assert.equal(await cluster.read('b', 0), [1, 1]);
});

test('timers and ids survive a backup, resharding and a migration, and follow their keys', async () => {
  using modules = new MachineModules();
  const keys = [...'abcdef'];
  const [first, backup, directory] = [modules.define(alarms(1)), join(modules.root, 'b'), join(modules.root, 'new')];
  {
    await using cluster = await modules.open(first, { shards: 2 });
    for (const key of keys) await cluster.propose(key, { ms: key === 'f' ? HOUR : 1500 }, { id: 'set' });
    await cluster.backup(backup);
  }
  await restore(backup, directory, { shards: 3, machine: first });
  await using cluster = await modules.open(modules.define(alarms(2)), { directory, shards: 3 });
  for (const key of keys) assert.is(await cluster.propose(key, { ms: key === 'f' ? HOUR : 1500 }, { id: 'set' }), 1);
  const fired = async () => (await Promise.all(keys.map((key) => cluster.read(key, 0)))).map(([, n]) => n).join('');
  await until(async () => (await fired()) === '111110');
});

test('no timer fires after the snapshot at close, so other code can open the directory', async () => {
  using modules = new MachineModules();
  const ticker = (version: number) =>
    modules.define(`version: ${version}, state: 'store', apply: (_, ms, { setTimer }) => setTimer('t', ms),
      onTimer(state, _, { setTimer }) { state.put('by', ${version}); setTimer('t', 1); }, query: (state) => state.get('by')`);
  for (const version of [1, 2, 3]) {
    await using cluster = await modules.open(ticker(version));
    if (version === 1) await cluster.propose('k', 1);
    await until(async () => (await cluster.read('k', 0)) === version);
  }
});

test('advance moves the calendar for good, and resolves when every due timer has fired', async () => {
  using modules = new MachineModules();
  await using cluster = await openTestCluster<UntypedMachine>({ machine: modules.define(alarms(1)), shards: 2 });
  await cluster.propose('date', { at: cluster.now() + 3 * HOUR });
  await cluster.propose('many', { ms: HOUR, count: 1700 });
  await cluster.advance(2 * HOUR);
  assert.equal([(await cluster.read('date', 0))[1], (await cluster.read('many', 0))[1]], [0, 1700]);
  await cluster.advance(2 * HOUR);
  assert.equal(await cluster.read('date', 0), [1, 1]);
});

test('a watch reports once that a value has expired, also if the value was held for a timer', async () => {
  using modules = new MachineModules();
  const machine = modules.define(`state: 'store', query() {}, onTimer() {},
    apply(state, name, { setTimer }) { state.put(name, 1, { ttlMs: ${2 * HOUR} }); setTimer('t', ${HOUR}); }`);
  await using cluster = await openTestCluster<UntypedMachine>({ machine });
  const changes = kv(cluster, { machineValues: true, prefix: '{k}' }).watch('');
  await cluster.propose('k', 'held');
  await cluster.advance(3 * HOUR);
  await cluster.propose('k', 'last');
  const seen: unknown[] = [];
  for await (const change of changes) {
    if (change.type === 'put' && change.key === 'last') break;
    seen.push(change.type === 'delete' && change.isExpired ? 'expiry' : change.type);
  }
  assert.equal(seen, ['put', 'expiry']);
});

test("advance moves Date.now() of a machine without timers, but not the dates of the store's keys", async () => {
  using modules = new MachineModules();
  const machine = modules.define('init: () => ({}), apply: () => Date.now(), query() {}');
  await using cluster = await openTestCluster<UntypedMachine>({ machine });
  const before = Date.now();
  await cluster.advance(24 * HOUR);
  const seen = await cluster.propose('k', 0);
  assert.ok(seen >= before + 24 * HOUR && seen <= cluster.now());
  await kv(cluster).put('key', 'value', { expiresAt: Date.now() + HOUR });
  await cluster.advance(1);
  assert.is((await kv(cluster).get('key'))?.value, 'value');
});

test('an idle shard logs the time for a machine that reads it', async () => {
  using modules = new MachineModules();
  const machine = modules.define(`init: () => ({}), apply(state, ms, { logTimeMs }) { state.end = logTimeMs + ms; },
    query: (state, _, { logTimeMs }) => logTimeMs > state.end`);
  await using cluster = await modules.open(machine, { durability: 'memory' });
  await cluster.propose('k', 100);
  await until(() => cluster.read('k', 0));
});

test("a raw machine and the kv machine honor ids, and another thread's handle passes the key", async () => {
  using modules = new MachineModules();
  for (const [machine, command] of [
    [COUNTER_MACHINE, Uint8Array.of(5, 0, 0, 0, 0, 0, 0, 0)],
    ['kv', kv.increment('k')],
  ] as const) {
    await using cluster = await openTestCluster({ machine });
    const first = await cluster.propose('k', command, { id: 'p' });
    assert.equal(await cluster.propose('k', command, { id: 'p' }), first);
    assert.not.equal(await cluster.propose('k', command), first);
    const session = await cluster.session();
    assert.is(await codeOf(session.propose(command, { id: 'p' } as object)), 'ERR_SYNOD_CONFIG');
    assert.is(await codeOf(cluster.propose('k', command, { timeOut: 5 } as object)), 'ERR_SYNOD_CONFIG');
  }
  await using cluster = await modules.open(modules.define(alarms(1)), { durability: 'memory' });
  await using handle = await openPort<UntypedMachine>(cluster.port());
  await handle.propose('from a thread', { ms: HOUR }, { id: 'p' });
  assert.equal(await cluster.read('from a thread', 0), [1, 0]);
});

test('simulate fires timers, and reports a handler that throws', async () => {
  using modules = new MachineModules();
  const { default: machine } = (await import(modules.define(alarms(1)))) as { default: UntypedMachine };
  const invariant = (state: unknown) => (state as { key: number[] }).key[1] === 0;
  await simulate(machine, { seeds: 4, command: ({ integer }) => ({ ms: integer(1, 3000), count: 2 }) });
  for (const [options, message] of [
    [{ command: () => ({ ms: 1000 * HOUR }), invariant }, /invariant returned false/],
    [{ command: () => ({ at: 0, value: 'throw' }) }, /onTimer threw.*broken/],
  ] as const)
    assert.match(String(await simulate(machine, { seeds: 1, ...options }).catch((error) => error)), message);
});

test.run();
