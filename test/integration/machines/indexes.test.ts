/** Indexes through the public interface: ranges and cursors, remote clients, readiness, and the memory limit. */
import { createHash } from 'node:crypto';
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient } from '../../../src/client/index.ts';
import {
  defineMachine,
  type Index,
  type IndexPart,
  json,
  kv,
  type NodeOptions,
  openNode,
  structured,
} from '../../../src/index.ts';
import { openTestCluster } from '../../../src/testing/index.ts';
import { codeOf } from '../../support/code-of.ts';
import { effort } from '../../support/effort.ts';
import { times } from '../../support/indexed-replica.ts';
import { MachineModules, type UntypedMachine } from '../../support/machine-modules.ts';
import { freePorts } from '../../support/node-process.ts';
import { runCli } from '../../support/run-cli.ts';
import { until } from '../../support/until.ts';

const test = suite('integration: indexes');
const more = effort(test.skip, test);
const indexOf = (handle: object, name: string): Index => (handle as { index(name: string): Index }).index(name);
const keysOf = async (listing: ReturnType<Index['list']>): Promise<string[]> =>
  (await listing.toArray()).map(({ key }) => key);

const openParts = () =>
  openTestCluster({
    ...{ shards: 3, spinUs: 0 },
    machine: defineMachine({
      state: 'store',
      codec: structured,
      apply: (state, parts: IndexPart[]) => state.put('parts', parts),
      query: () => null,
      indexes: { sorted: { of: 'parts', by: (parts: IndexPart[]) => parts }, keys: { of: 'parts' } },
    }),
  });

test('parts sort by type and value across shards, within the bounds and after the cursor', async () => {
  await using cluster = await openParts();
  const index = indexOf(cluster, 'sorted');
  assert.equal([await index.count(), await keysOf(index.list())], [0, []]);
  const sorted = [null, false, true, -Infinity, -2, -0, 2, new Date(5), 10, Infinity, '', '\0', 'a', '\uffff', '😀'];
  const keys = sorted.map((_, i) => `k${99 - i}`);
  await cluster.proposeMany(sorted.map((part, i) => [keys[i], ['ann', part]]));
  for (const key of ['an', 'anna']) await cluster.propose(key, [key]);
  for (const reverse of [false, true]) {
    const seen: string[] = [];
    for (let page = 0, after: string | null = null; page < 5; page++)
      for await (const { key, cursor } of index.list(['ann'], { limit: 4, after, reverse }) as ReturnType<
        Index['list']
      >) {
        seen.push(key);
        after = encodeURIComponent(cursor);
      }
    assert.equal(seen, reverse ? keys.toReversed() : keys);
  }
  assert.equal(await keysOf(index.list(['ann'], { from: 0, to: new Date(10) })), keys.slice(5, 8));
  const bounds = [{ from: null }, { to: null }, { from: '' }, { from: 5, to: 1 }];
  assert.equal(await Promise.all(bounds.map((options) => index.count(['ann'], options))), [15, 15, 5, 0]);
  const [{ cursor }] = await index.list(['an']).toArray();
  assert.equal(await keysOf(index.list(['anna'], { after: cursor })), ['anna']);
  assert.equal(await keysOf(index.list(['anna'], { after: cursor, reverse: true })), []);
});

test('invalid parts, cursors, options and names are refused', async () => {
  await using cluster = await openParts();
  const list = async (parts: unknown, options?: unknown, name: unknown = 'sorted') =>
    indexOf(cluster, name as string)
      .list(parts as [], options as never)
      .toArray();
  for (const parts of [
    [undefined],
    [Number.NaN],
    [{}],
    [new Date(Number.NaN)],
    'ann',
    null,
    undefined,
    ['x'.repeat(9000)],
  ])
    assert.is(await codeOf(list(parts)), 'ERR_SYNOD_KEY');
  const cursors = ['order:1', 'abcd', 'BWJj', 1234, {}].map((after) => ({ after }));
  for (const options of [...cursors, { keysOnly: true }, { limit: -1 }, { reverse: 'yes' }, 20])
    assert.is(await codeOf(list([], options)), 'ERR_SYNOD_CONFIG', JSON.stringify(options));
  for (const name of ['none', 'constructor', 7]) assert.is(await codeOf(list([], null, name)), 'ERR_SYNOD_CONFIG');
  assert.is(await codeOf(indexOf(cluster, 'sorted').count([], { limit: 1 } as never)), 'ERR_SYNOD_CONFIG');
});

test('large values fill several pages, and the end of their lease removes their entries', async () => {
  await using cluster = await openParts();
  const store = kv(cluster, { codec: structured, machineValues: true });
  const lease = await store.lease({ ttlMs: 600_000 });
  const keys = times(8, String);
  for (const key of keys)
    await store.put(`{${key}}parts`, Object.assign([1], { text: 'x'.repeat(150_000) }), { lease });
  assert.equal(await keysOf(indexOf(cluster, 'keys').list()), keys);
  await lease[Symbol.asyncDispose]();
  assert.is(await indexOf(cluster, 'keys').count(), 0);
});

const STORING = "name: 'numbers', version: 1, state: 'store', apply: (state, n) => state.put('n', n), query() {}";

/** Returns the URL of a single node, and a function that starts it with the given indexes. */
async function loneNode(modules: MachineModules, options: Partial<NodeOptions> = {}) {
  const [port, clientPort] = await freePorts(2);
  const warnings: string[] = [];
  const warn = (_fields: unknown, text?: string): void => void warnings.push(String(text));
  let starts = 0;
  const start = async (indexes: string, prelude = '') => {
    const node = await openNode<UntypedMachine>({
      ...{
        id: 1,
        members: `1@127.0.0.1:${port}`,
        directory: modules.data,
        durability: 'fs',
        bootstrap: starts++ === 0,
      },
      ...{ shards: 2, workers: 1, spinUs: 0, timeoutMs: 120_000, logger: { debug() {}, info() {}, warn, error: warn } },
      ...{ ...options, client: { listen: `127.0.0.1:${clientPort}`, ...options.client } },
      machine: modules.define(`${STORING}, indexes: { ${indexes} }`, prelude),
    });
    await node.ready();
    return node;
  };
  const fill = async (count: number): Promise<void> => {
    await using node = await start('');
    await node.proposeMany(times(count, (n) => [`k${n}`, n]));
  };
  const url = `http://127.0.0.1:${clientPort}`;
  const get = async (path: string): Promise<string> => (await fetch(url + path)).text();
  return { url, start, fill, get, warnings };
}

test('a client with the role read sees each acknowledged write, at a node without the addon', async () => {
  using modules = new MachineModules();
  const access = join(modules.root, 'access.yaml');
  writeFileSync(access, `reader: { role: read, token: 'sha256:${createHash('sha256').update('read').digest('hex')}' }`);
  const { url, start } = await loneNode(modules, { client: { access }, native: 'off' });
  await using node = await start("down: { of: 'n', by: (n) => [-n] }");
  await using reader = openClient({ url, token: 'read' });
  await using stranger = openClient({ url });
  for (let n = 1; n <= 10; n++) {
    await node.propose(`k${n}`, n);
    const [{ key, name, value }] = await indexOf(reader, 'down').list([], { limit: 1 }).toArray();
    assert.equal([key, name, value, await indexOf(reader, 'down').count()], [`k${n}`, 'n', n, n]);
  }
  assert.is(await codeOf(indexOf(stranger, 'down').count()), 'ERR_SYNOD_ACCESS');
});

test('a new index needs no version, and its build holds back only its queries and readiness', async () => {
  using modules = new MachineModules();
  const { url, start, fill, get } = await loneNode(modules);
  await fill(10_000);
  // The build takes minutes while this file exists.
  const brake = join(modules.root, 'brake');
  writeFileSync(brake, '');
  const prelude = `import { existsSync } from 'node:fs';
    const slow = () => existsSync(${JSON.stringify(brake)}) && Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 15);`;
  await using node = await start("up: { of: 'n', by: (n) => (slow(), [n]) }", prelude);
  await using client = openClient({ url });
  await node.propose('new', -1);
  const count = indexOf(client, 'up').count([], { timeout: 120_000 });
  assert.is(await codeOf(indexOf(node, 'up').count([], { timeout: 200 })), 'ERR_SYNOD_TIMEOUT');
  assert.is(await codeOf(indexOf(node, 'up').count([], { signal: AbortSignal.timeout(50) })), 'ERR_SYNOD_ABORTED');
  assert.equal(JSON.parse(await get('/readyz')), {
    ready: false,
    withoutLeader: [],
    withoutSpace: [],
    withoutIndexes: [0, 1],
  });
  assert.match(
    (await runCli(['status', '--wait', '0', '--url', url])).stderr,
    'the build of its indexes in shards 0, 1',
  );
  await until(async () => /synod_shard_indexes_progress\{.*\} 0\.\d/.test(await get('/metrics')));
  await until(async () => /The indexes are \d+% built/.test(await get('/overview')));
  rmSync(brake);
  assert.is((await runCli(['status', '--wait', '100', '--url', url])).code, 0);
  assert.not(node.status().shards.some(({ indexes }) => indexes?.isBuilding));
  assert.is(await count, 10_001);
});

test('the health summary counts the values that an index cannot sort', async () => {
  using modules = new MachineModules();
  const { start, get } = await loneNode(modules);
  await using node = await start("up: { of: 'n', by: (n) => [n] }, keys: { of: 'n' }");
  const title = async (): Promise<string> => JSON.parse(await get('/overview')).title;
  for (const key of ['a', 'b']) await node.propose(key, {});
  await until(async () => (await title()).endsWith('the index up cannot sort 2 values'));
  await node.propose('b', 1);
  await until(async () => (await title()).endsWith('the index up cannot sort 1 value'));
  assert.equal(
    node.status().shards.flatMap(({ indexes }) => indexes?.incomplete ?? []),
    ['up'],
  );
  await node.propose('a', 1);
  await until(async () => !(await title()).includes('index'));
});

test('the memory of an index counts from the start of its next build, unless its record is damaged', async () => {
  using modules = new MachineModules();
  const { start, fill } = await loneNode(modules, { memoryBytesMax: 256 << 20 });
  await fill(3000);
  const brake = join(modules.root, 'brake');
  const prelude = `import { existsSync } from 'node:fs';
    const slow = () => existsSync(${JSON.stringify(brake)}) && Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 15);`;
  const open = () => start("wide: { of: 'n', by: (_, { key }) => (slow(), [key.padEnd(900)]) }", prelude);
  const record = join(modules.data, 'log-0', 'index-sizes');
  const usedMib = async (): Promise<number> => {
    await using node = await open();
    assert.ok(node.status().shards.every(({ indexes }) => indexes?.isBuilding));
    return node.status().memory.usedBytes / 2 ** 20;
  };
  {
    await using _node = await open();
    await until(() => existsSync(record));
  }
  writeFileSync(brake, '');
  const recorded = await usedMib();
  writeFileSync(record, '{"shards":');
  assert.is(Math.round(recorded - (await usedMib())), 5);
});

test('a start forgets the sizes of removed indexes, also if none is left', async () => {
  using modules = new MachineModules();
  const { start } = await loneNode(modules);
  await (await start('')).close();
  const record = join(modules.data, 'log-0', 'index-sizes');
  const { clusterId } = JSON.parse(readFileSync(join(modules.data, 'node.json'), 'utf8'));
  const sizes = ['kept', 'removed'].map((name) => [name, 100]);
  writeFileSync(record, JSON.stringify({ clusterId, shards: [sizes, sizes] }));
  const recordedWith = async (indexes: string): Promise<string[]> => {
    await (await start(indexes)).close();
    return JSON.parse(readFileSync(record, 'utf8'))
      .shards.flat()
      .map(([name]: string[]) => name);
  };
  assert.equal(await recordedWith("kept: { of: 'n' }"), ['kept', 'kept']);
  assert.equal(await recordedWith(''), []);
});

more('a node whose index does not fit stays ready and writes, and builds the index after a delete', async () => {
  using modules = new MachineModules();
  const { start, fill, get, warnings } = await loneNode(modules, { memoryBytesMax: 256 << 20 });
  await fill(50_000);
  await using node = await start("wide: { of: 'n', by: (_, { key }) => [key.padEnd(1000)] }, keys: { of: 'n' }");
  assert.is(await codeOf(indexOf(node, 'wide').count()), 'ERR_SYNOD_STATE_FULL');
  await node.propose('new', 1);
  assert.is(await indexOf(node, 'keys').count(), 50_001);
  assert.ok(JSON.parse(await get('/readyz')).ready);
  await until(async () => (await get('/overview')).includes('an index does not fit'));
  await kv(node, { codec: json, machineValues: true }).clear('{k');
  await until(async () => (await codeOf(indexOf(node, 'wide').count())) === 'none');
  assert.equal(await keysOf(indexOf(node, 'wide').list()), ['new']);
  assert.is(warnings.filter((text) => text.includes('The index wide does not fit')).length, 1);
});

test.run();
