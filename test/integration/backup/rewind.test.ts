/** Follows the procedures of backups.md for going back in time, and checks what it says about deleted data. */
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, type Node, type NodeOptions, openNode, restore } from '../../../src/index.ts';
import { freePorts } from '../../support/node-process.ts';
import { runCli } from '../../support/run-cli.ts';
import { until } from '../../support/until.ts';

const test = suite('backup: going back in time');
const PROJECT = fileURLToPath(new URL('../../../../', import.meta.url));
const PAGE = readFileSync(join(PROJECT, 'src/docs/backups.md'), 'utf8');
const SECRET = 'ann@example.org';
const HOUR_MS = 3_600_000;
let root = '';
let ports: number[] = [];

interface Bank {
  propose(key: string, balance: number): Promise<unknown>;
  read(key: string, query: null): Promise<number>;
}

interface Users {
  dropPartition(name: string): Promise<unknown>;
  propose(key: string, user: [name: string, ttlMs?: number]): Promise<unknown>;
  read(key: string, query: null): Promise<string[]>;
}

test.before.each(async () => {
  root = mkdtempSync(join(tmpdir(), 'synod-rewind-'));
  ports = await freePorts(2);
  mkdirSync(join(root, 'node_modules'));
  symlinkSync(PROJECT, join(root, 'node_modules', 'synod'), 'junction');
});
test.after.each(() => rmSync(root, { recursive: true, force: true }));

async function start(options: NodeOptions = {}, directory = 'node-1'): Promise<Node> {
  const own = { id: 1, members: [`1@127.0.0.1:${ports[0]}`], client: { listen: `127.0.0.1:${ports[1]}` } };
  const logger = { debug() {}, info() {}, warn() {}, error() {} };
  const settings = { shards: 2, workers: 1, spinUs: 0, timeoutMs: 120_000, logger, bootstrap: directory === 'node-1' };
  const node = await openNode({ ...own, ...settings, directory: join(root, directory), ...options });
  await node.ready();
  return node as Node;
}

/** Returns a time after all earlier writes and before all later ones. */
async function moment(): Promise<string> {
  const time = new Date();
  await until(() => Date.now() > time.getTime());
  return time.toISOString();
}

const blockOf = (heading: string): string => /```\w+\n(.*?)```/s.exec(PAGE.split(`# ${heading}\n`)[1])?.[1] as string;

/** Runs the commands of a section, with another time, and returns their output. */
async function follow(heading: string, time = ''): Promise<string> {
  let output = '';
  for (const line of blockOf(heading).trim().split('\n')) {
    const args = line.trim().replace('2027-01-04T21:40:00Z', time).replace(':7201', `:${ports[1]}`).split(' ').slice(1);
    const { code, stdout, stderr } = await runCli(args, { directory: root });
    assert.is(code, 0, stderr);
    output += stdout;
  }
  return output;
}

const entriesOf = async (node: Node): Promise<object> =>
  Object.fromEntries((await kv(node).list('').toArray()).map(({ key, value }) => [key, value]));

/** Returns the files of the node that contain `text`. */
function filesWith(text: string): string[] {
  const holds = (path: string): boolean => {
    try {
      return readFileSync(join(root, 'node-1', path)).includes(text);
    } catch (error) {
      // A file that has just been moved may be missing from the list.
      return (error as NodeJS.ErrnoException).code === 'ENOENT';
    }
  };
  return readdirSync(join(root, 'node-1'), { recursive: true, encoding: 'utf8' }).filter(holds);
}

/** Writes until the node has retired the log that it has now. */
async function age(node: Node): Promise<void> {
  const first = readdirSync(join(root, 'node-1/log-0'))
    .filter((name) => name.endsWith('.seg'))
    .sort()[0];
  await until(async () => {
    await Promise.all(['{acme}', '{zeta}', 'a', 'b'].map((tag) => kv(node).put(`${tag}filler`, 'x'.repeat(500_000))));
    await node.backup(join(root, 'scratch.synod'));
    return !readdirSync(join(root, 'node-1/log-0')).includes(first);
  });
}

test('an export and a restore undo a mistake whose log has been retired, and a time that is too early names the limit', async () => {
  let node = await start();
  await kv(node).put('{acme}balance', '100');
  await kv(node).put('{zeta}balance', '200');
  const time = await moment();
  await kv(node).put('{acme}balance', '0');
  await kv(node).put('{acme}junk', '1');
  await node.close();
  node = await start();
  await age(node);
  await kv(node).put('{zeta}balance', '300');
  await until(() => (node.status().rewind?.bytes as number) > 0);
  assert.ok((node.status().rewind?.earliestAt as number) <= Date.parse(time));
  await node.close();
  const output = await follow('Going back to an earlier state', time);
  assert.match(output, 'can go back to the first write');
  assert.match(output, `with the writes up to ${time}`);

  const exported = (await follow('Export one moment')).trim().split('\n').sort();
  assert.equal(
    exported.map((line) => JSON.parse(line)),
    [
      { key: '{acme}balance', value: '100' },
      { key: '{zeta}balance', value: '200' },
    ],
  );

  assert.match(await follow('Take the whole cluster back'), `with the writes up to ${time}`);
  node = await start({}, 'new-1');
  assert.equal(await entriesOf(node), { '{acme}balance': '100', '{zeta}balance': '200' });
  await node.close();

  node = await start({ rewindMs: 0 });
  await until(() => (node.status().rewind?.earliestAt as number) > Date.parse(time));
  await node.close();
  const limits = { [time]: /The earliest time that it keeps is \d{4}-/, '0:1': /Its earliest slots are 0:\d+,1:\d+\./ };
  for (const [wanted, limit] of Object.entries(limits)) {
    const { stderr } = await runCli([
      'backup',
      join(root, 'no.synod'),
      '--directory',
      join(root, 'node-1'),
      '--until',
      wanted,
    ]);
    assert.match(stderr, limit);
    assert.not.match(stderr, /damage/i);
  }
});

test('a dropped partition comes back with its index entries and its times to live', async () => {
  const machine = join(root, 'machine.mjs');
  writeFileSync(
    machine,
    `import { combineMachines, defineMachine } from 'synod';
    const user = defineMachine({
      state: 'store',
      apply: (state, [name, ttlMs]) => state.put('name', name, { ttlMs }),
      query: (_state, _query, { index }) => index('byName').list().map(({ value }) => value),
      indexes: { byName: { of: 'name', by: (name) => [name] } },
    });
    export default combineMachines({ name: 'app', version: 1, transactions: 'partitioned', kinds: { '': user } });`,
  );
  const open = async () => (await start({ machine })) as unknown as Pick<Node, 'close'> & Users;
  let node = await open();
  await node.propose('{acme}1', ['ann']);
  await node.propose('{acme}2', ['guest', HOUR_MS]);
  const time = await moment();
  await node.dropPartition('acme');
  await node.propose('{acme}3', ['junk']);
  await node.close();
  await follow('Going back to an earlier state', time);
  assert.match(await follow('Export one moment'), /ann.*\n.*guest.*\n$/);
  node = await open();
  await follow('Take one tenant back');
  assert.equal(await node.read('{acme}1', null), ['ann', 'guest']);
  const store = kv(node as unknown as Node, { machineValues: true });
  assert.is(await store.ttl('{acme}{1}name'), Number.POSITIVE_INFINITY);
  assert.ok(Number.isFinite(await store.ttl('{acme}{2}name')));
  await node.close();
});

test('the states on both sides of a bad migration can be reached', async () => {
  const define = (version: number, rest = ''): string => {
    const fields = `name: 'bank', version: ${version}, state: 'store', apply: (s, n) => s.put('n', n), query: (s) => s.get('n')`;
    writeFileSync(
      join(root, `${version}.mjs`),
      `import { defineMachine } from 'synod'; export default defineMachine({ ${fields}, ${rest} });`,
    );
    return join(root, `${version}.mjs`);
  };
  const machines = [define(1), define(2, "migrations: { 2: (s) => s.put('n', 0) }")];
  const open = async (machine: string, directory?: string) =>
    (await start({ machine, shards: 1 }, directory)) as unknown as Pick<Node, 'close' | 'status'> & Bank;
  let node = await open(machines[0]);
  await node.propose('ann', 100);
  await node.close();
  const times = [await moment()];
  node = await open(machines[1]);
  await until(() => node.status().machine?.activeVersion === 2);
  await node.propose('bob', 1);
  times.push(await moment());
  await node.propose('ann', 7);
  await node.close();
  for (const [i, expected] of [100, 0].entries()) {
    const file = join(root, 'earlier.synod');
    const { code, stderr } = await runCli(
      ['backup', file, '--directory', join(root, 'node-1'), '--until', times[i], '--machine', machines[i]],
      { directory: root },
    );
    assert.is(code, 0, stderr);
    await restore(file, join(root, `new-${i}`));
    node = await open(machines[i], `new-${i}`);
    assert.is(await node.read('ann', null), expected);
    await node.close();
  }
});

test('--until refuses a time that is ambiguous, impossible or in the future', async () => {
  await (await start()).close();
  for (const [time, text] of Object.entries({
    '2027-01-04T21:40': 'with its zone',
    '2026-02-30T00:00Z': 'with its zone',
    '2026-10-25T02:30[Europe/Berlin]': 'with its zone',
    '2026-07-01T12:00+01:00[Europe/Berlin]': 'with its zone',
    '2999-01-01 00:00:00.123 UTC': '2999-01-01T00:00:00.123Z is in the future',
    '2999-01-01 01:00:00.5+01': '2999-01-01T00:00:00.500Z is in the future',
    '2999-01-01T01:00:00+01:00[Europe/Berlin]': '2999-01-01T00:00:00.000Z is in the future',
    '2999-01-01T01:00[Europe/Berlin]': '2999-01-01T00:00:00.000Z is in the future',
    ',': 'expected a time or shard:slot',
  })) {
    const { code, stderr } = await runCli([
      'backup',
      join(root, 'no.synod'),
      '--directory',
      join(root, 'node-1'),
      '--until',
      time,
    ]);
    assert.ok(code !== 0 && stderr.includes(text), stderr);
  }
});

test('no kind of backup holds a value that was deleted or replaced before it', async () => {
  const node = await start();
  for (const key of ['deleted', 'replaced']) await kv(node).put(key, SECRET);
  await kv(node).delete('deleted');
  await kv(node).put('replaced', 'kept@example.org');
  const time = await moment();
  await node.backup(join(root, 'online.synod'));
  await node.close();
  const offline = (file: string, ...args: string[]) =>
    runCli(['backup', join(root, file), '--directory', join(root, 'node-1'), ...args]);
  await offline('offline.synod');
  await offline('earlier.synod', '--until', time);
  for (const file of ['online.synod', 'offline.synod', 'earlier.synod']) {
    const bytes = readFileSync(join(root, file));
    assert.equal([file, bytes.includes(SECRET), bytes.includes('kept@example.org')], [file, false, true]);
  }
});

for (const [durability, rewindMs] of [
  ['auto', 0],
  ['fs', 500],
] as const)
  test(`a deleted value leaves every file of an idle node, with durability ${durability} and rewindMs ${rewindMs}`, async () => {
    let node = await start({ shards: 1, durability, rewindMs, snapshotIntervalMs: 100 });
    // The value fills several segments, so that recycled files hold it too. The last writes push it out of the history.
    const write = (count: number, text: string) =>
      Promise.all(Array.from({ length: count }, () => kv(node).put('mail', text.repeat(50_000))));
    await write(50, SECRET);
    assert.ok(filesWith(SECRET).length > 1);
    await write(8, 'bob@example.org');
    await kv(node).put('mail', 'last');
    await until(() => filesWith(SECRET).length === 0 && filesWith(SECRET).length === 0);
    await node.close();
    node = await start({ shards: 1, durability });
    assert.equal(await entriesOf(node), { mail: 'last' });
    await node.close();
  });

test.run();
