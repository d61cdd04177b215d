/** Machines at nodes: the handshake, adding a machine to kv data, and the leader's check of kv upgrades. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient } from '../../../src/client/index.ts';
import { kv, type Machine, type NodeOptions, openNode, openPort } from '../../../src/index.ts';
import { readInfo } from '../../../src/wire/kv/decode.ts';
import { encodeInfo } from '../../../src/wire/kv/encode.ts';
import { codeOf } from '../../support/code-of.ts';
import { COUNTER_MACHINE } from '../../support/counter-path.ts';
import { effort } from '../../support/effort.ts';
import { freePorts } from '../../support/node-process.ts';
import { until } from '../../support/until.ts';

const test = suite('integration: machines at nodes');
const more = effort(test.skip, test);
const entry = new URL('../../../src/index.js', import.meta.url).href;
const COUNTER = 'init: () => ({ sum: 0 }), apply: (s, c) => (s.sum += c), query: (s) => s.sum';

const openTyped = (options: NodeOptions) => openNode<Machine<unknown, unknown, unknown>>(options);
let root = '';
let members: { id: number; host: string; port: number }[] = [];
let nodes: Awaited<ReturnType<typeof openTyped>>[] = [];
let warnings: string[][] = [];
let modules = 0;

test.before.each(async () => {
  root = mkdtempSync(join(tmpdir(), 'synod-machine-nodes-'));
  members = (await freePorts(3)).map((port, i) => ({ id: i + 1, host: '127.0.0.1', port }));
  nodes = [];
  warnings = [[], [], []];
});
test.after.each(async () => {
  await Promise.all(nodes.map((node) => node.close()));
  rmSync(root, { recursive: true, force: true });
});

function define(fields: string): string {
  const file = join(root, `machine-${modules++}.mjs`);
  writeFileSync(file, `import { defineMachine } from '${entry}';\nexport default defineMachine({ ${fields} });`);
  return file;
}

/** Starts the node at index `i`, after closing it if it runs. */
async function start(i: number, machine: string, options: Partial<NodeOptions> = {}): Promise<void> {
  await nodes[i]?.close();
  const warn = (_fields: unknown, text?: string): void => void warnings[i].push(String(text));
  nodes[i] = await openTyped({
    ...{ id: i + 1, members, directory: join(root, `${i}`), durability: 'fs', shards: 1, workers: 1, spinUs: 0 },
    ...{ machine, timeoutMs: 120_000, logger: { debug() {}, info() {}, warn, error: warn }, ...options },
  });
}

async function startAll(machine: string): Promise<void> {
  await Promise.all([0, 1, 2].map((i) => start(i, machine, { bootstrap: true })));
  await Promise.all(nodes.map((node) => node.ready()));
}

async function replace(i: number, machine: string): Promise<void> {
  await nodes[i].close();
  rmSync(join(root, `${i}`), { recursive: true });
  await start(i, machine, { lostReplicas: 'rejoin' });
}

test('the handshake refuses kv, another name and an older version, and both sides log both machines', async () => {
  const machine = define(`name: 'ledger', version: 2, ${COUNTER}`);
  await startAll(machine);
  await nodes[0].propose('k', 7);
  await until(() => nodes.every((node) => node.status().machine?.activeVersion === 2));
  await replace(1, 'kv');
  for (const [other, label] of [
    ['kv', 'the kv machine'],
    [define(`name: 'cart', version: 2, ${COUNTER}`), "'cart' (version 2)"],
    [define(`name: 'ledger', version: 1, ${COUNTER}`), "'ledger' (version 1)"],
  ]) {
    await start(1, other, { lostReplicas: 'rejoin' });
    const namesBoth = (text: string): boolean => text.includes(label) && text.includes("'ledger' (version 2)");
    // Node 1 dials the wrong node and node 3 is dialed by it. A repeated refusal is not logged again at once.
    await until(() => (other === 'kv' ? warnings : [warnings[1]]).every((texts) => texts.some(namesBoth)));
    assert.ok(nodes[1].links.every(({ state }) => state !== 'up'));
    assert.is(nodes[1].status().shards[0].appliedWatermark, 0);
  }
  await start(1, machine, { lostReplicas: 'rejoin' });
  assert.is(await nodes[1].read('k', 0), 7);
});

test("a subscription of another thread's handle runs again after a switch of the version", async () => {
  const [first, second] = [1, 2].map((version) =>
    define(`name: 'page', version: ${version}, state: 'store', apply() {}, query: (s, q, { version }) => version`),
  );
  await startAll(first);
  await until(() => nodes.every((node) => node.status().machine?.activeVersion === 1));
  await start(0, second);
  await using handle = await openPort<Machine<unknown, unknown, unknown>>(nodes[0].port());
  await using versions = handle.subscribe('k', null);
  assert.is((await versions.next()).value, 1);
  let next: unknown;
  void versions.next().then(({ value }) => (next = value));
  for (const i of [1, 2]) await start(i, second);
  await until(() => next === 2);
});

const one = new Uint8Array(Int32Array.of(1, 0).buffer);
for (const kind of ['store-backed', 'raw']) {
  more(`a ${kind} machine is added to kv nodes one at a time, and a replaced node catches up`, async () => {
    const isRaw = kind === 'raw';
    const machine = isRaw
      ? COUNTER_MACHINE
      : define(
          "version: 1, state: 'store', query() {}, apply(s, c) { s.put('n', (s.get('n') ?? 0) + c); return [s.get('n')]; }",
        );
    const add = async (i: number, options = {}) =>
      ((await nodes[i].propose('k', isRaw ? one : 1, options)) as number[])[0];
    await startAll('kv');
    let count = 0;
    const incrementEverywhere = async (): Promise<void> => {
      for (const node of nodes) assert.is(await kv(node).increment('visits'), ++count);
    };
    const deploy = async (i: number, code: string): Promise<void> => {
      await start(i, code);
      await nodes[i].ready();
      await incrementEverywhere();
    };
    await incrementEverywhere();
    await deploy(0, machine);
    assert.is(nodes[0].status().machine?.isInstalled, false);
    assert.is(await codeOf(add(0, { timeout: 1 })), 'ERR_SYNOD_UPGRADING');
    if (!isRaw) assert.match(await nodes[0].read('k', 0).then(String, String), /not installed/);
    if (isRaw) {
      nodes[0].snapshot(0);
      await until(() => nodes[0].status().shards[0].snapshot.taken > 0);
      await deploy(0, 'kv');
      await deploy(0, machine);
    }
    const held = add(0);
    for (const i of [1, 2]) await deploy(i, machine);
    assert.is(await held, 1);
    await replace(2, machine);
    await nodes[2].ready();
    assert.is(await add(2), 2);
    await incrementEverywhere();
    assert.not.match(warnings.join(), /stopped|differ from/);
    await until(() => nodes[0].status().machine?.isInstalled === true);
    assert.is(await codeOf(start(0, 'kv')), 'ERR_SYNOD_DIRECTORY_MISMATCH');
  });
}

more('the store uses kv version 4, also after a restart with a member down', async () => {
  await startAll('kv');
  await Promise.all(nodes.map((node) => node.close()));
  await Promise.all([0, 1].map((i) => start(i, 'kv')));
  await kv(nodes[0]).put('k', 'v');
  assert.is(readInfo((await nodes[1].read('k', encodeInfo())) as Uint8Array).version, 4);
});

test('the endpoint applies the command schema once, for typed clients, sessions and plain JSON', async () => {
  const machine = define(`state: 'store', query: (s) => s.get('sum'),
    apply(s, c) { s.put('sum', (s.get('sum') ?? 0) + c); return s.get('sum'); },
    command: { '~standard': { validate: (euros) => (euros > 0 ? { value: 100 * euros } : { issues: [{ message: 'too small', path: ['euros'] }] }) } }`);
  members = members.slice(0, 1);
  await start(0, machine, { bootstrap: true, shards: 2, client: { listen: '127.0.0.1:0' } });
  await nodes[0].ready();
  const url = nodes[0].clientUrl as string;
  type Cents = Machine<number, null, number>;
  await using typeOnly = openClient<Cents>({ url, timeoutMs: 0 });
  await using loaded = openClient({ url, timeoutMs: 0, machine: (await import(machine)).default as Cents });
  const session = await typeOnly.machineSession({ key: 't' });
  const post = (key: string, body: string | Uint8Array<ArrayBuffer>) =>
    fetch(`${url}${typeof body === 'string' ? '' : '/encoded'}/propose?key=${key}`, {
      method: 'POST',
      body,
      headers: { 'content-type': 'application/octet-stream' },
    });
  const sums: number[] = [await typeOnly.propose('t', 1), await loaded.propose('t', 1), await session.propose(1, 1)];
  assert.equal(sums, [100, 200, 300]);
  assert.is(await (await post('t', '1')).text(), '\u0000400');
  for (const call of [() => typeOnly.propose('t', 0), () => loaded.propose('t', 0), () => session.propose(2, 0)])
    assert.is(await codeOf(call()), 'ERR_SYNOD_VALUE');
  assert.match(await (await post('t', 'null')).text(), /schema: euros: too small/);
  const elsewhere = [...'abcdefgh'].find((key) => nodes[0].shardOf(key) !== nodes[0].shardOf('t')) as string;
  assert.match(await (await post(elsewhere, Uint8Array.of(0xfe, 1, 0, ...Buffer.from('t1')))).text(), /ERR_SYNOD_KEY/);
  assert.is(await typeOnly.read('t', null), 400);
  // @ts-expect-error reason: a command of this machine is a number
  assert.is(await codeOf(typeOnly.propose('t', 'text')), 'ERR_SYNOD_VALUE');
  assert.is(await codeOf(typeOnly.propose('t', 1, 'order-81' as never)), 'ERR_SYNOD_CONFIG');
  for (const client of [typeOnly, loaded])
    assert.is((await kv(client, { machineValues: true }).get('{t}sum'))?.value, '400');
});

test('a client of a machine is told that the cluster runs only kv', async () => {
  members = members.slice(0, 1);
  await start(0, 'kv', { bootstrap: true, client: { listen: '127.0.0.1:0' } });
  const options = { url: nodes[0].clientUrl as string, timeoutMs: 0 };
  type Counter = Machine<number, null, number>;
  await using loaded = openClient({ ...options, machine: (await import(define(COUNTER))).default as Counter });
  await using typeOnly = openClient<Counter>(options);
  assert.is(await codeOf(loaded.propose('k', 1)), 'ERR_SYNOD_UPGRADING');
  assert.is(await codeOf(loaded.read('k', null)), 'ERR_SYNOD_UPGRADING');
  assert.match(await typeOnly.propose('k', 1).then(String, String), /runs no defineMachine machine/);
});

more('nodes compare their plain states', async () => {
  await startAll(define('init: () => ({}), query() {}, apply(s) { s.id = String(process.hrtime.bigint()); }'));
  await nodes[0].propose('k', 0);
  await until(() => warnings.every((texts) => /have different states/.test(texts.join())));
});

test.run();
