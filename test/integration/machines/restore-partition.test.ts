/** `restorePartition`, embedded, remote and as a command. The node simulator adds crashes, clocks and resharding. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { BYTES_RECEIVER, callCommand, senderOf } from '../../../src/api/calls.ts';
import { openClient } from '../../../src/client/client.ts';
import { combineMachines, defineMachine, failedMessages, failedTimers, kv, structured } from '../../../src/index.ts';
import { SWEPT_PER_STEP } from '../../../src/machine/kv/dropped-partitions.ts';
import { restorePartition } from '../../../src/machine-calls/restore-partition.ts';
import { HttpServer } from '../../../src/server/http/server.ts';
import { openTestCluster } from '../../../src/testing/index.ts';
import { encodeHold, encodeOperation, encodeRelease } from '../../../src/wire/kv/message-commands.ts';
import { OP_RESTORE } from '../../../src/wire/kv/partition-format.ts';
import { readStep, STEP_SWITCH } from '../../../src/wire/kv/restore-format.ts';
import { MachineModules } from '../../support/machine-modules.ts';
import { runCli } from '../../support/run-cli.ts';
import { unpackFixture } from '../../support/stored-directory.ts';
import { until } from '../../support/until.ts';
import { playRound, writeTenants } from '../compatibility/stored-tenants.ts';
import { machine } from './tenant-machine.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: the machine has no types
type Any = any;

const timeoutMs = 120_000;
const HOUR_MS = 3_600_000;
const logger = { debug() {}, info() {}, warn() {}, error() {} };
const open = (shards = 1, options = {}): Promise<Any> =>
  openTestCluster({ machine, shards, timeoutMs, logger, ...options });
const failureOf = (call: Promise<unknown>): Promise<Any> => call.then(() => ({ code: 'none' })).catch((error) => error);

async function connect(db: Any, payloadBytesMax = 1 << 16): Promise<Any> {
  const listen = { host: '127.0.0.1', port: 0 };
  const server = await HttpServer.open({ target: db.inBytes, payloadBytesMax, timeoutMs, listen });
  const client = openClient({ url: server.url, timeoutMs });
  return { client, url: `${server.url}`, [Symbol.asyncDispose]: () => client.close().then(() => server.close()) };
}

/** Gives a partition a value, an id, a timer, a failed timer and a failed message. */
async function furnish(db: Any, name: string): Promise<void> {
  const key = `{${name}}user`;
  await db.propose(key, { put: { plan: `plan of ${name}` } }, { id: 'create' });
  await db.propose(key, { timer: ['bill', HOUR_MS, { put: { billed: true } }] });
  await db.propose(key, { timer: ['broken', 1, { refuse: true }] });
  await db.propose(key, { send: ['other', name, { refuse: true, isFinal: true }] });
  await db.advance(10);
  await db.delivered();
}

async function fill(db: Any, name: string, count: number): Promise<void> {
  for (let at = 0; at < count; at += 1000) await db.propose(`{${name}}k${at}`, { fill: 1000 });
}

async function backUp(db: Any, scratch: MachineModules, name = 'backup'): Promise<string> {
  await db.backup(join(scratch.root, name));
  return join(scratch.root, name);
}

const test = suite('integration: restoring a partition');

for (const way of ['embedded', 'remote'])
  test(`${way}: a restore brings back all of one partition, and leaves a similar name alone`, async () => {
    using scratch = new MachineModules();
    await using db = await open();
    await using remote = await connect(db);
    const caller = way === 'embedded' ? db : remote.client;
    for (const name of ['a', 'ab']) await furnish(db, name);
    const file = await backUp(db, scratch);
    for (const { id } of await Array.fromAsync(failedTimers(db).list())) await failedTimers(db).remove(id);
    for (const key of ['{a}user', '{ab}user']) {
      await db.propose(key, { put: { plan: 'later', extra: 1 }, timer: ['bill', 3 * HOUR_MS, {}] }, { id: 'pay' });
      await db.propose(key, { timer: ['later', HOUR_MS / 2, { put: { rang: true } }] });
    }
    const answers = caller.subscribe('{a}user', 'values');
    assert.equal((await answers.next()).value, { extra: 1, plan: 'later' });

    const { values, timers, stateAt } = await caller.restorePartition('a', file);
    assert.equal([values, timers, stateAt instanceof Date], [1, 1, true]);
    assert.equal((await answers.next()).value, { plan: 'plan of a' });
    await answers.return();
    const indexed = await db.index('byValue').list(['a']).toArray();
    assert.equal([indexed.map(({ value }: Any) => value), await db.index('byValue').count(['ab'])], [['plan of a'], 2]);
    const owners = [
      ...(await Array.fromAsync(failedTimers(db).list())).map(({ key }) => key),
      ...(await Array.fromAsync(failedMessages(db).list())).map(({ from }) => from).sort(),
    ];
    assert.equal(owners, ['{a}user', '{ab}user', '{a}user']);
    await db.advance(HOUR_MS);
    assert.equal(
      [await db.read('{a}user', 'names'), await db.read('{ab}user', 'names')],
      [
        ['billed', 'plan'],
        ['extra', 'plan', 'rang'],
      ],
    );
    // The first id is remembered with its reply, and the later one is free again.
    assert.equal(await db.propose('{a}user', { put: { plan: 'plan of a' } }, { id: 'create' }), ['plan']);
    assert.equal(await db.propose('{a}user', { put: { paid: 1 } }, { id: 'pay' }), ['billed', 'paid', 'plan']);
  });

test('a large tenant moves to a cluster with other shards and a small limit for commands', async () => {
  using scratch = new MachineModules();
  await using source = await open(3);
  await using target = await open(2, { payloadBytesMax: 1 << 14 });
  const [count, large] = [4 * SWEPT_PER_STEP, 'x'.repeat(50_000)];
  await fill(source, 'a', count);
  await source.propose('{a}z', { put: { large } });
  await kv(source, { machineValues: true }).put('{a}{z}brief', '1', { ttlMs: HOUR_MS });
  await fill(target, 'b', 1000);
  const file = await backUp(source, scratch);
  const seen = new Set<string>();
  let isDone = false;
  const restored = target.restorePartition('a', file).finally(() => (isDone = true));
  while (!isDone) {
    const ends = await target.readAtomic(['{a}k0', '{a}z'].map((key) => [key, 'names']));
    seen.add(`${ends.map((names: string[]) => names.length)} ${await target.index('byValue').count(['b'])}`);
  }
  assert.is((await restored).values, count + 2);
  assert.equal([...seen.add('1000,2 1000')], ['0,0 1000', '1000,2 1000']);
  assert.equal((await target.describe('{a}')).size, (await source.describe('{a}')).size);
  assert.is(await target.index('byValue').count(['a']), count + 2);
  await target.advance(HOUR_MS);
  assert.equal(await target.read('{a}z', 'values'), { large });
});

test("a backup's messages within the partition arrive once, and those under way at the restore do not", async () => {
  using scratch = new MachineModules();
  await using db = await open();
  const operate = (command: Uint8Array) => db.inBytes.coordinator.calls.sendInternal(0, command);
  const sendAll = (when: string) =>
    Promise.all([
      db.propose('{a}user', { send: ['own', 'a', { put: { [when]: true } }] }),
      db.propose('{a}user', { send: ['payee', 'b', { put: { [when]: true } }] }),
      db.propose('{b}payer', { send: ['payee', 'a', { put: { [when]: true } }] }),
    ]);
  const hold = Buffer.from('test');
  await db.dropPartition('a');
  await operate(encodeHold(hold, HOUR_MS));
  await sendAll('backup');
  const file = await backUp(db, scratch);
  await sendAll('later');
  // The call also waits for its own messages to the queues, so the hold must end at the switch.
  const log = async (step: Uint8Array, options: Any) => {
    const reply = await db.inBytes.propose('{a}', step, options);
    if (readStep(step).step === STEP_SWITCH) await operate(encodeRelease(hold));
    return reply;
  };
  await restorePartition(db.inBytes, 'a', file, undefined, { log });
  await db.delivered();
  assert.equal(await Promise.all(['{a}own', '{a}payee', '{b}payee', '{b}payer'].map((key) => db.read(key, 'values'))), [
    { backup: true },
    {},
    { backup: true, later: true },
    { returned: 'ERR_SYNOD_DROPPED' },
  ]);
});

test('of two restores at once, and of a restore and a drop, the later one wins', async () => {
  using scratch = new MachineModules();
  await using db = await open();
  const files: string[] = [];
  for (const era of [1, 2]) {
    await db.propose('{a}k', { put: { era } });
    files.push(await backUp(db, scratch, `${era}`));
  }
  const overtaken = (other: () => Promise<unknown>) => {
    let overtaking: Promise<unknown> | undefined;
    const log = async (step: Uint8Array, options: Any) => {
      const reply = await db.inBytes.propose('{a}', step, options);
      await (overtaking ??= other());
      return reply;
    };
    return failureOf(restorePartition(db.inBytes, 'a', files[0], undefined, { log }));
  };
  assert.is((await overtaken(() => db.dropPartition('a'))).code, 'ERR_SYNOD_DROPPED');
  assert.equal(await db.read('{a}k', 'values'), {});
  assert.is((await overtaken(() => db.restorePartition('a', files[1]))).code, 'ERR_SYNOD_DROPPED');
  assert.equal(await db.read('{a}k', 'values'), { era: 2 });
});

test('a wrong file, name or machine, or a later version, is refused, and changes nothing', async () => {
  using scratch = new MachineModules();
  const entity = (codec?: Any) =>
    defineMachine({ state: 'store', codec, apply: (state: Any) => state.put('n', 1) } as Any);
  const others = [{ name: 'other' }, { version: 2 }, { kinds: { '': entity(structured) } }, { transactions: true }];
  await using db = await open();
  await fill(db, 'a', 1000);
  const file = await backUp(db, scratch);
  await db.propose('{a}k', { put: { later: 1 } });
  const refusals: [string, Any, RegExp][] = [
    ['A', file, /^ERR_SYNOD_BACKUP.*has no partition 'A'/],
    ['{a}', file, /^ERR_SYNOD_KEY/],
    ['a', undefined, /^ERR_SYNOD_CONFIG/],
    ['a', `${file}.missing`, /^ERR_SYNOD_DIRECTORY/],
    ['a', `${file}.damaged`, /^ERR_SYNOD_BACKUP.*damaged/],
  ];
  const bytes = readFileSync(file);
  bytes[bytes.length >> 1] ^= 1;
  writeFileSync(`${file}.damaged`, bytes);
  const texts = [/'other'/, /version 2/, /codec structured/, /has no partitions/];
  for (const [at, change] of others.entries()) {
    const same = { name: 'tenants', version: 1, transactions: 'partitioned', kinds: { '': entity() } };
    await using other = await open(1, { machine: combineMachines({ ...same, ...change } as Any) });
    await other.propose(change.transactions ? 'k' : '{a}k', 1);
    refusals.push(['a', await backUp(other, scratch, `${at}`), new RegExp(`^ERR_SYNOD_BACKUP.*${texts[at].source}`)]);
    if (change.transactions) assert.is((await failureOf(other.restorePartition('a', file))).code, 'ERR_SYNOD_CONFIG');
  }
  for (const [name, path, expected] of refusals) {
    const { code, message } = await failureOf(db.restorePartition(name, path));
    assert.match(`${code} ${message}`, expected);
  }
  assert.is(
    (await failureOf(db.restorePartition('a', file, { signal: AbortSignal.abort() }))).code,
    'ERR_SYNOD_ABORTED',
  );
  await using remote = await connect(db);
  const forged = callCommand(
    senderOf(remote.client),
    '{a}',
    encodeOperation(OP_RESTORE, []),
    BYTES_RECEIVER,
    undefined,
  );
  assert.is((await failureOf(forged)).code, 'ERR_SYNOD_ACCESS');
  assert.equal(await db.read('{a}k', 'values'), { later: 1 });
});

test('a restore that does not fit in memory leaves the partition as it was, and frees what it has loaded', async () => {
  using scratch = new MachineModules();
  await using db = await open(1, { memoryBytesMax: 64 << 20 });
  await db.propose('{a}k', { put: { era: 1 } });
  const store = kv(db, { machineValues: true });
  for (let at = 0; db.status().memory.usedBytes < 0.6 * db.status().memory.limitBytes; at++)
    await store.put(`{a}${at}`, 'x'.repeat(200_000));
  const file = await backUp(db, scratch);
  await db.propose('{a}k', { put: { era: 2 } });
  assert.is((await failureOf(db.restorePartition('a', file))).code, 'ERR_SYNOD_STATE_FULL');
  assert.equal(await db.read('{a}k', 'values'), { era: 2 });
  await db.dropPartition('a');
  await until(() => db.status().memory.usedBytes < 0.2 * db.status().memory.limitBytes);
  await db.restorePartition('a', file);
  assert.equal(await db.read('{a}k', 'values'), { era: 1 });
});

test('a partition that has only a timer is restored', async () => {
  using scratch = new MachineModules();
  await using db = await open();
  await db.propose('{a}k', { timer: ['t', HOUR_MS, { put: { rang: 1 } }] });
  const file = await backUp(db, scratch);
  await db.advance(2 * HOUR_MS);
  await db.dropPartition('a');
  await db.restorePartition('a', file);
  assert.equal(await db.read('{a}k', 'values'), { rang: 1 });
});

test('a remote drop or restore follows the writes that the client has started', async () => {
  using scratch = new MachineModules();
  await using db = await open();
  await db.propose('{a}k', { put: { n: 1 } });
  const file = await backUp(db, scratch);
  const calls = [(client: Any) => client.dropPartition('a'), (client: Any) => client.restorePartition('a', file)];
  for (const [left, call] of calls.entries()) {
    // A new client has yet to learn the routing and the codec.
    await using remote = await connect(db);
    const writes = Array.from({ length: 3000 }, (_, at) => remote.client.propose(`{a}k${at}`, { put: { at } }));
    await Promise.all([call(remote.client), ...writes]);
    assert.is((await db.describe('{a}')).size.values, left);
  }
});

test('the command restores a partition, and says which moment it holds', async () => {
  using scratch = new MachineModules();
  await using db = await open(2);
  await using remote = await connect(db);
  await furnish(db, 'a');
  const file = await backUp(db, scratch);
  await db.dropPartition('a');
  const { code, stdout, stderr } = await runCli(['partition', 'restore', 'a', file, '--url', remote.url]);
  assert.is(code, 0, stderr);
  assert.match(stdout, /^restored the partition a as of \d{4}-\S+Z, with 1 value, 1 timer and 0 jobs\n$/);
  assert.equal(await db.read('{a}user', 'values'), { plan: 'plan of a' });
});

test('a stored backup gives its values, its overdue timer and the ids that have no partition in their keys', async () => {
  using scratch = new MachineModules();
  unpackFixture('tenants-partitioned-4250dadc.br', scratch.root);
  const entry = new URL('../../../src/index.js', import.meta.url).href;
  await using db: Any = await scratch.open(writeTenants(scratch.root, entry, 'partitioned'), {
    directory: join(scratch.root, 'other'),
    shards: 1,
  });
  const file = join(scratch.root, 'tenants.synod');
  const { stateAt } = await db.restorePartition('ü', file);
  // The file has no moment, so this is the date of its shard's last batch.
  assert.is(stateAt.toISOString(), '2027-01-05T04:34:18.226Z');
  assert.equal([await db.read('{ü}account:1', 'rang'), await db.read('{a}account:1', 'n')], [true, null]);
  assert.equal(await playRound(db, '{ü}', 1), [
    [-1, 1],
    [99, 101],
  ]);
  assert.is(await db.read('{ü}account:1', 'n'), 99);
});

test.run();
