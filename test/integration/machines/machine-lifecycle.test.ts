/** A user's machine across restarts, changed code, mistakes and data of release 8113388. */
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import {
  type ClusterOptions,
  json,
  kv,
  type Machine,
  openCluster,
  restore,
  type SynodError,
} from '../../../src/index.ts';
import { ENTRY_HEADER_BYTES, ENTRY_SLOT_WORD, KIND_FLOOR } from '../../../src/storage/wal/format.ts';
import { segmentFileName } from '../../../src/storage/wal/segment-reader.ts';
import { COUNTER_MACHINE } from '../../support/counter-path.ts';
import { effort } from '../../support/effort.ts';
import { unpackFixture } from '../../support/stored-directory.ts';
import { until } from '../../support/until.ts';

const test = suite('integration: machine lifecycle');
const more = effort(test.skip, test);
const entry = new URL('../../../src/index.js', import.meta.url).href;
const COUNTER = 'init: () => ({ sum: 0 }), apply: (s, c) => (s.sum += c), query: (s) => s.sum';
const DICE = `init: () => ({ rolls: [] }), query: (s) => s.rolls,
  apply(s, c, { random }) { Math.random(); s.rolls.push(Math.floor(random() * c)); return s.rolls.at(-1); }`;
let root = '';
let modules = 0;

test.before.each(() => {
  root = mkdtempSync(join(tmpdir(), 'synod-lifecycle-'));
});
test.after.each(() => rmSync(root, { recursive: true, force: true }));

function define(fields: string): string {
  const file = join(root, `machine-${modules++}.mjs`);
  const head = `import { defineMachine, json, refusal, structured } from '${entry}';\nclass Account { sum = 0 }`;
  writeFileSync(file, `${head}\nexport default defineMachine({ ${fields} });`);
  return file;
}

const data = (): string => join(root, 'data');
const open = (machine?: string, options: ClusterOptions = {}) =>
  openCluster<Machine<unknown, unknown, unknown>>({
    ...{ directory: data(), durability: 'fs', replicas: 1, shards: 1, machine },
    ...options,
  });

async function using<T>(machine: string | undefined, work: (c: Awaited<ReturnType<typeof open>>) => Promise<T>) {
  await using cluster = await open(machine);
  return await work(cluster);
}

const failure = (call: Promise<unknown>): Promise<SynodError> =>
  call.then(
    () => Promise.reject(new Error('the call did not fail')),
    (error: SynodError) => error,
  );

test('Set, Map, Date, bigint, typed arrays and shared references survive a snapshot with the default codec', async () => {
  const machine = define(`init: () => ({}),
    apply(s) { s.a = new Set([1n]); s.b = new Map([['a', s.a]]); s.c = new Date(5); s.d = Float64Array.of(1.5); },
    query: (s) => [s.a.has(1n), s.b.get('a') === s.a, s.c.getTime(), s.d[0]]`);
  assert.is(await using(machine, (c) => c.propose('k', 0)), undefined);
  await using cluster = await open(machine);
  assert.equal(await cluster.read('k', 0), [true, true, 5, 1.5]);
  await until(() => cluster.status().shards[0].replicas[0].snapshot.watermark > 0);
});

test('a class instance is reported at open, fails every snapshot, and so survives a restart', async () => {
  const machine = define(
    'init: () => new Account(), apply: (s, c) => (s.sum += c), query: (s) => [s.sum, s instanceof Account]',
  );
  const said: unknown[] = [];
  const logger = { debug() {}, info() {}, error() {}, warn: (...parts: unknown[]) => void said.push(...parts) };
  {
    await using cluster = await open(machine, { logger });
    assert.match(said.join(), /instance of Account/);
    await cluster.propose('k', 2);
  }
  {
    await using cluster = await open(machine, { logger });
    assert.equal(await cluster.read('k', 0), [2, true]);
    cluster.snapshot(0);
    await until(() => cluster.status().shards[0].replicas[0].snapshot.failures > 0);
  }
  assert.equal(await using(machine, (c) => c.read('k', 0)), [2, true]);
});

test('a directory without a command keeps neither the name nor the initial state of a machine without a version', async () => {
  await using(define(`name: 'draft', ${COUNTER}`), async () => {});
  const edited = define(`name: 'final', ${COUNTER.replace('sum: 0', 'sum: 5')}`);
  assert.is(await using(edited, (cluster) => cluster.propose('k', 1)), 6);
});

test('changed code does not undo commands after a clean close', async () => {
  const withFee = (fee: number) =>
    define(`init: () => ({ sum: 100 }), query: (s) => s.sum, apply: (s, c) => (s.sum -= c + ${fee})`);
  const replicas = effort(1, 3);
  {
    await using cluster = await open(withFee(0), { replicas });
    await cluster.propose('k', 100);
  }
  await using cluster = await open(withFee(1), { replicas });
  for (let replica = 0; replica < replicas; replica++)
    assert.is(json.decode((await cluster.inspect(0, replica, json.encode(0))).reply.slice(1)), 0);
});

test('kv, another name and an older version are refused before anything is written', async () => {
  const machine = define(`name: 'ledger', version: 2, ${COUNTER}`);
  await using(machine, (c) => c.propose('k', 7));
  const before = readFileSync(join(data(), 'cluster.json'), 'utf8');
  for (const [other, label] of [
    [undefined, /kv machine/],
    [define(`name: 'cart', version: 2, ${COUNTER}`), /'cart'/],
    [define(`name: 'ledger', version: 1, ${COUNTER}`), /version 1/],
  ] as const) {
    const error = await failure(open(other));
    assert.is(error.code, 'ERR_SYNOD_DIRECTORY_MISMATCH');
    assert.match(error.message, /'ledger' \(version 2\)/);
    assert.match(error.message, label);
  }
  assert.is(readFileSync(join(data(), 'cluster.json'), 'utf8'), before);
  assert.is(await using(machine, (c) => c.read('k', 0)), 7);
});

for (const [fixture, fields] of [
  ['kv-log-only', COUNTER],
  ['kv-snapshot', COUNTER],
  ['kv-snapshot', "state: 'store', apply: (s, c) => s.put('sum', c), query: (s) => s.get('sum')"],
]) {
  test(`a machine (${fields.slice(0, 5)}) is added to the ${fixture} data of 8113388`, async () => {
    unpackFixture(`${fixture}-8113388.br`, data());
    const machine = define(fields);
    await using(machine, (c) => c.propose('k', 1));
    assert.equal(await using(machine, async (c) => [(await kv(c).get('a'))?.value, await c.read('k', 0)]), ['b', 1]);
  });
}

test('machines of 8113388 keep their state, their keys and their random numbers', async () => {
  unpackFixture('machine-json-8113388.br', data());
  assert.is((await failure(open())).code, 'ERR_SYNOD_DIRECTORY_MISMATCH');
  await using(define(DICE), async (c) => {
    assert.equal(await c.read('k', 0), [729804, 396180, 674209, 476860]);
    assert.equal([(await kv(c).get('a'))?.value, (await kv(c).get('b'))?.value], ['before', 'after']);
  });
  rmSync(data(), { recursive: true });
  unpackFixture('machine-log-only-8113388.br', data());
  assert.is((await failure(open())).code, 'ERR_SYNOD_DIRECTORY_MISMATCH');
  assert.is(
    (await failure(open(define("state: 'store', apply() {}, query() {}")))).code,
    'ERR_SYNOD_DIRECTORY_MISMATCH',
  );
  assert.equal(await using(define(DICE), (c) => c.read('k', 0)), [335575]);
  rmSync(data(), { recursive: true });
  unpackFixture('machine-structured-8113388.br', data());
  const map = define(
    'codec: structured, init: () => new Map(), apply: (s, c) => s.set(c, BigInt(s.size)).size, query: (s) => [...s].join()',
  );
  assert.is(await using(map, (c) => c.read('k', 0)), 'a,0,b,1');
});

test('Date and Math.random are equal on all replicas, and the time is calendar time', async () => {
  const machine = define(
    'init: () => ({}), apply(s) { s.seen = [Date.now(), +new Date(), Math.random()]; }, query: (s) => s.seen ?? null',
  );
  await using cluster = await open(machine, { replicas: 3, durability: 'memory' });
  const before = Date.now();
  await cluster.propose('k', 0);
  const seen = (await cluster.read('k', 0)) as number[];
  assert.ok(seen[0] >= before && seen[0] <= Date.now() && seen[1] === seen[0]);
  for (const replica of [0, 1, 2])
    await until(
      async () =>
        String(json.decode((await cluster.inspect(0, replica, json.encode(0))).reply.slice(1))) === String(seen),
    );
});

test('a store-backed machine migrates each routing key once, and a new shard not at all', async () => {
  const rest =
    "name: 'm', state: 'store', apply: (s, c) => s.put('n', c), query: (s, _, { version }) => [s.get('n'), version]";
  const migrate = "migrations: { 3(s, { key, version }) { s.put('n', [key, version, s.get('n')].join()); } }";
  await using(
    define(`version: 1, ${rest}, migrations: { 1() { throw new Error('nothing to migrate'); } }`),
    async (c) => {
      for (const key of ['a', 'a~', 'b']) await c.propose(key, 5);
      await kv(c, { machineValues: true }).put('{unclosed', 'x');
    },
  );
  for (let start = 0; start < 2; start++) {
    await using cluster = await open(define(`version: 3, ${rest}, ${migrate}`));
    const { name, version, activeVersion } = cluster.status().machine ?? {};
    assert.equal([name, version, activeVersion], ['m', 3, 3]);
    for (const key of ['a', 'a~', 'b']) assert.equal(await cluster.read(key, 0), [`${key},3,5`, 3]);
  }
});

test('a raw machine migrates, sees the version and receives machineOptions', async () => {
  const raw = (version: number): string => {
    const file = join(root, `raw-${version}.mjs`);
    writeFileSync(
      file,
      `export const name = 'raw', version = ${version};
      export function createMachine({ machineOptions }) {
        let sum = 0;
        const query = (q, r) => { r.bytes.set([sum, q.version], r.offset); r.length = 2; };
        return { query, apply(c, r) { sum += machineOptions.step; query(c, r); }, migrate(from, to) { sum *= 10; },
          snapshot: () => [Uint8Array.of(sum)], restore(chunks) { [[sum]] = chunks; } };
      }`,
    );
    return file;
  };
  for (const [version, expected] of [
    [1, [2, 1]],
    [2, [22, 2]],
  ] as const) {
    await using cluster = await openCluster({
      directory: data(),
      shards: 1,
      replicas: 1,
      machine: raw(version),
      machineOptions: { step: 2 },
    });
    assert.equal([...(await cluster.propose('k', Uint8Array.of(0)))], [...expected]);
  }
});

test('a raw machine is snapshotted at close, unless its snapshot is an empty stub', async () => {
  const raw = (step: number, image: string): string =>
    `data:text/javascript,export function createMachine() { let sum = 0;
      const query = (q, r) => { r.bytes[r.offset] = sum; r.length = 1; };
      return { query, apply(c, r) { sum += ${step}; query(c, r); }, snapshot: () => ${image}, restore(chunks) { [[sum]] = chunks; } }; }`.replaceAll(
      '\n',
      '',
    );
  const add = async (machine: string) =>
    ((await using(machine, (c) => c.propose('k', Uint8Array.of(0)))) as Uint8Array)[0];
  assert.equal([await add(raw(1, '[]')), await add(raw(1, '[]'))], [1, 2]);
  assert.equal([await add(raw(1, '[Uint8Array.of(sum)]')), await add(raw(10, '[Uint8Array.of(sum)]'))], [3, 13]);
});

test('after a crash, code that answers differently is refused, unless that is accepted', async () => {
  const withFee = (fee: number) =>
    define(`init: () => ({ sum: 100 }), query: (s) => s.sum, apply: (s, c) => (s.sum -= c + ${fee})`);
  const directory = join(root, 'crashed');
  {
    await using cluster = await open(withFee(0));
    await cluster.propose('k', 100);
    const { appliedWatermark } = cluster.status().shards[0].replicas[0];
    await until(() => {
      rmSync(directory, { recursive: true, force: true });
      cpSync(data(), directory, { recursive: true, filter: (path) => !/(lock|\.next|\.tmp|spare.*)$/.test(path) });
      return lastCheckpoint(join(directory, 'replica-0', 'log-0')) >= appliedWatermark;
    });
  }
  const error = await failure(open(withFee(1), { directory }));
  assert.is(error.code, 'ERR_SYNOD_REPLAY_DIFFERS');
  assert.match(error.message, /previous code.*acceptChangedReplies/);
  cpSync(directory, join(root, 'accepted'), { recursive: true });
  await using previous = await open(withFee(0), { directory });
  assert.is(await previous.read('k', 0), 0);
  await using accepted = await open(withFee(1), { directory: join(root, 'accepted'), acceptChangedReplies: true });
  assert.is(await accepted.read('k', 0), -1);
});

more('after a crash, changed code gives all replicas the same state although their snapshots differ', async () => {
  const withFee = (fee: number) =>
    define(`init: () => ({ sum: 0 }), query: (s) => s.sum, apply: (s, c) => (s.sum += c + ${fee})`);
  const directory = join(root, 'crashed');
  {
    await using cluster = await open(withFee(0), { replicas: 3 });
    const replicas = () => cluster.status().shards[0].replicas;
    await cluster.propose('k', 10);
    await until(() => replicas().every(({ commands }) => commands === 1));
    cluster.snapshot(0);
    await until(() => replicas().every(({ snapshot }) => snapshot.taken > 0));
    await cluster.propose('k', 10);
    await until(() => replicas().every(({ commands }) => commands === 2));
    cpSync(data(), directory, {
      recursive: true,
      filter: (path) => !/(lock|\.next|\.tmp|spare.*|replica-0.*\.snapshot)$/.test(path),
    });
  }
  for (const acceptChangedReplies of [true, false]) {
    await using cluster = await open(withFee(1), { directory, replicas: 3, acceptChangedReplies });
    assert.is(await cluster.read('k', 0), 21);
    for (const replica of [0, 1, 2])
      await until(async () => json.decode((await cluster.inspect(0, replica, json.encode(0))).reply.slice(1)) === 21);
  }
});

/** The watermark of the last reply checkpoint at the start of a log. */
function lastCheckpoint(log: string): number {
  const words = new Int32Array(readFileSync(join(log, segmentFileName(0))).buffer, 0, 1 << 16);
  let watermark = 0;
  for (let at = 0; at < words.length; at += ENTRY_HEADER_BYTES / 4)
    if (words[at] === ENTRY_HEADER_BYTES && words[at + 1] === KIND_FLOOR)
      watermark = Math.max(watermark, words[at + ENTRY_SLOT_WORD]);
  return watermark;
}

test('mistakes are explained: an async apply, a command against the schema, a throw', async () => {
  assert.match((await failure(open(define('init: () => 0, async apply() {}, query() {}')))).message, /apply is async/);
  const machine = define(`init: () => 0, query() {}, apply() { throw new Error('no such account'); },
    command: { '~standard': { validate: (value) => (value ? { value } : { issues: [{ message: 'required' }] }) } }`);
  await using cluster = await open(machine);
  assert.match((await failure(cluster.propose('k', null))).message, /schema: required/);
  assert.is(await cluster.read('k', 0), undefined);
  const { message, cause } = await failure(cluster.propose('k', { from: 'ann' }));
  assert.match(message, /slot \d+.*plain state refuses a command by returning a reply/);
  assert.match(String(cause), /no such account\nCommand: \{ from: 'ann' \}\n {4}at .*machine-\d+\.mjs/s);
});

for (const native of effort(['auto'] as const, ['auto', 'off'] as const)) {
  test(`a store-backed machine rolls back, lists, and shares its keys with kv (native ${native})`, async () => {
    const machine = define(`state: 'store', query: (s, prefix) => s.list(prefix),
      apply(s, c) { s.put('n/b', 2); s.put('n/a', 1); s.delete('n/b'); s.put('n/' + c.name, s.get('n/a') + 1); return s.list('n/', { limit: 2 }).map(({ key }) => key); }`);
    {
      await using cluster = await open(machine, { native });
      assert.is((await failure(cluster.propose('t', null))).code, 'ERR_SYNOD_MACHINE_BUG');
      assert.equal(await cluster.read('t', ''), []);
      assert.equal(await cluster.propose('t', { name: 'é' }), ['n/a', 'n/é']);
    }
    await using cluster = await open(machine, { native });
    assert.equal(await cluster.propose('t', { name: 'c' }), ['n/a', 'n/c']);
    assert.equal(await cluster.read('t', 'n/é'), [{ key: 'n/é', value: 2 }]);
    assert.equal(await cluster.read('other', ''), []);
    assert.is((await kv<number>(cluster, { prefix: '{t}', codec: json, machineValues: true }).get('n/c'))?.value, 2);
  });
}

for (const codec of ['json.of()', "json.of({ '~standard': { validate: (value) => ({ value }) } })"]) {
  test(`a Set survives a snapshot with ${codec.slice(0, 9)}`, async () => {
    const machine = define(`codec: ${codec}, init: () => ({ seen: new Set() }),
      apply: (s, c) => s.seen.add(c).size, query: (s) => [...s.seen]`);
    await using(machine, async (c) => [await c.propose('k', 'a'), await c.propose('k', 'b')]);
    await using cluster = await open(machine);
    assert.equal(await cluster.read('k', 0), ['a', 'b']);
    await until(() => cluster.status().shards[0].replicas[0].snapshot.watermark > 0);
  });
}

test('the snapshots in a backup name a machine without a version, so a restored directory refuses others', async () => {
  const machine = define(`name: 'ledger', ${COUNTER}`);
  await using(machine, async (c) => [await c.propose('k', 7), await c.backup(join(root, 'backup'))]);
  rmSync(data(), { recursive: true });
  await restore(join(root, 'backup'), data());
  const before = readdirSync(data());
  for (const other of [undefined, define(`name: 'cart', ${COUNTER}`), define(COUNTER)])
    assert.match((await failure(open(other))).message, /holds the data of the user machine 'ledger'/);
  assert.equal(readdirSync(data()), before);
  assert.is(await using(machine, (c) => c.read('k', 0)), 7);
});

test('a raw machine is added to kv data, and its commands may look like kv commands', async () => {
  await using(undefined, (c) => kv(c).put('a', 'b'));
  const one = new Uint8Array(Int32Array.of(1, 0).buffer);
  for (const total of [1, 2]) {
    await using cluster = await open(COUNTER_MACHINE);
    assert.is(((await cluster.propose('k', one)) as Uint8Array)[0], total);
    assert.is((await kv(cluster).get('a'))?.value, 'b');
  }
  assert.is((await failure(open())).code, 'ERR_SYNOD_DIRECTORY_MISMATCH');
});

test('kv watches the keys of a store-backed machine, which expire after their TTL', async () => {
  const machine = define(`state: 'store', query: (s, name) => s.get(name),
    apply(s, [name, ttlMs]) { s.put(name, 'first'); s.put(name, { ttlMs }, { ttlMs }); if (name === 'bad') throw refusal('BAD', 'no'); }`);
  await using cluster = await open(machine, { durability: 'memory' });
  const store = kv(cluster, { prefix: '{t}', codec: json, machineValues: true });
  await cluster.propose('t', ['stays', 600_000]);
  const seen: unknown[] = [];
  for await (const change of store.watch('', { initial: true })) {
    if (change.type !== 'put' && change.type !== 'delete') continue;
    seen.push([change.type, change.key, change.type === 'put' ? change.value : undefined]);
    if (change.type === 'delete') break;
    if (seen.length > 1) continue;
    assert.is((await failure(cluster.propose('t', ['bad', 1]))).message, 'no');
    await cluster.propose('t', ['goes', 20]);
  }
  assert.equal(seen, [
    ['put', 'stays', { ttlMs: 600_000 }],
    ['put', 'goes', { ttlMs: 20 }],
    ['delete', 'goes', undefined],
  ]);
  assert.equal([await cluster.read('t', 'stays'), await cluster.read('t', 'goes')], [{ ttlMs: 600_000 }, undefined]);
});

test('a store-backed machine rejects a value that JSON would change', async () => {
  const machine = define(`state: 'store', query: (s) => s.list(),
    apply(s, c) { s.put('a', 1); s.put('b', { nested: [c === 'set' ? new Set([1]) : NaN] }); }`);
  await using cluster = await open(machine, { durability: 'memory' });
  assert.match(String((await failure(cluster.propose('t', 'set'))).cause), /contains a Set.*structured/);
  assert.match(String((await failure(cluster.propose('t', 'nan'))).cause), /contains NaN/);
  assert.equal(await cluster.read('t', 0), []);
});

for (const version of effort([0], [0, 1])) {
  test(`a state that differs while replies agree is reported, and stops that replica (version ${version})`, async () => {
    // The first worker that applies the command creates the file, and so gets another state than the others.
    const machine = define(`version: ${version}, init: () => ({}), query: () => 0, apply(s) {
      try { process.getBuiltinModule('fs').mkdirSync(${JSON.stringify(join(root, `first-${version}`))}); s.isFirst = true; } catch {}
    }`);
    await using cluster = await open(machine, { replicas: 3, durability: 'memory' });
    const warnings: string[] = [];
    const stopped: string[] = [];
    cluster.on('warning', (text) => warnings.push(text)).on('stopped', ({ error }) => stopped.push(error.code));
    await cluster.propose('k', 0).catch(() => {});
    await until(() => /replicas of shard 0 have different states/.test(warnings.join()) && stopped.length === 1);
    assert.equal(stopped, ['ERR_SYNOD_NONDETERMINISTIC']);
  });
}

more('a large plain state is encoded in steps while commands go on, and the snapshot is that of one slot', async () => {
  const machine = define(`init: () => new Map(), query: (s) => [s.size, s.get('last')],
    apply(s, count) { for (let i = 0; i < count; i++) s.set(i, { i }); return s.set('last', (s.get('last') ?? 0) + 1).get('last'); }`);
  const directory = join(root, 'crashed');
  let last: unknown;
  {
    await using cluster = await open(machine);
    await cluster.propose('k', 100_000);
    cluster.snapshot(0);
    while (cluster.status().shards[0].replicas[0].snapshot.taken === 0) await cluster.propose('k', 0);
    last = await cluster.propose('k', 0);
    cpSync(data(), directory, { recursive: true, filter: (path) => !/(lock|\.next|\.tmp|spare.*)$/.test(path) });
  }
  await using cluster = await open(machine, { directory });
  assert.equal(await cluster.read('k', 0), [100_001, last]);
});

more('commands to a large store-backed state are answered while its snapshot is written', async () => {
  const machine = define(`state: 'store', query: (s, i) => s.get('account-' + i),
    apply(s, [from, count]) { for (let i = from; i < from + count; i++) s.put('account-' + i, { balance: i, note: 'x'.repeat(600) }); }`);
  const keys = 100_000;
  {
    await using cluster = await open(machine);
    const fill = Array.from({ length: keys / 500 }, (_, i) => ['k', [500 * i, 500]] as const);
    // On a busy host, these puts can take longer than the default timeout.
    await cluster.proposeMany(fill, { timeout: 300_000 });
    const snapshot = () => cluster.status().shards[0].replicas[0].snapshot;
    const { taken } = snapshot();
    cluster.snapshot(0);
    // Only a command that is applied before the image has been read makes the store keep a copy of the old value.
    while (snapshot().taken === taken) await cluster.propose('k', [keys - 100, 100]);
    assert.ok(snapshot().keptBytes > 0);
  }
  assert.equal(await using(machine, (c) => c.read('k', keys - 1)), { balance: keys - 1, note: 'x'.repeat(600) });
});

test.run();
