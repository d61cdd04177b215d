/** Partitions through every kind of handle and client. Each result must be the same on one shard and on eight. */
import { rejects, throws } from 'node:assert/strict';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { BYTES_RECEIVER, callCommand, senderOf } from '../../../src/api/calls.ts';
import { openClient } from '../../../src/client/index.ts';
import { defineMachine, kv, openPort } from '../../../src/index.ts';
import { CommandGate } from '../../../src/machine/hosting/command-gate.ts';
import { FOLLOWED_KEYS_MAX } from '../../../src/machine/store-backed/read-set.ts';
import { atomicProtocol } from '../../../src/machine-calls/atomic-calls.ts';
import { HttpServer } from '../../../src/server/http/server.ts';
import { RespServer } from '../../../src/server/resp/server.ts';
import { upgradeTo } from '../../../src/server/resp/upgrade.ts';
import { openTestCluster, simulate } from '../../../src/testing/index.ts';
import { typedProtocol } from '../../../src/wire/typed-protocol.ts';
import { runCli } from '../../support/run-cli.ts';
import tenants, { runs, tenantMachine } from '../../support/tenant-machine.ts';

const test = suite('integration: partitions');
const timeout = 120_000;
const CALLERS = ['cluster', 'port', 'resp', 'http'] as const;
const KEY = { code: 'ERR_SYNOD_KEY' };
/** Some names begin with others. */
const NAMES = ['a', 'ab', 'a b', 'müller', '0'];
/** Encodes any key as it is. */
const UNCHECKED = typedProtocol({});

// biome-ignore lint/suspicious/noExplicitAny: reason: the machine has no types
type Any = any;

async function open(shards: number, kind: (typeof CALLERS)[number] = 'cluster', machine = tenants) {
  const db: Any = await openTestCluster({ machine, shards, timeoutMs: timeout });
  const options = { target: db.inBytes, payloadBytesMax: 1 << 16, timeoutMs: timeout };
  const upgrade = kind === 'resp' && { upgrade: upgradeTo(new RespServer(options)) };
  const server = await HttpServer.open({ ...options, listen: { host: '127.0.0.1', port: 0 }, ...upgrade });
  const { url } = server;
  const caller: Any =
    kind === 'cluster' ? db : kind === 'port' ? await openPort(db.port()) : openClient({ url, timeoutMs: timeout });
  const post = (key: string, body: string | Uint8Array, id = '') =>
    fetch(`${url}${typeof body === 'string' ? '' : '/encoded'}/propose?key=${encodeURIComponent(key)}`, {
      ...{ method: 'POST', body: body as string },
      headers: { 'content-type': 'application/octet-stream', 'idempotency-key': id },
    });
  const close = async (): Promise<void> => {
    for (const one of [caller, server, db]) await one.close();
  };
  return { db, caller, url, post, [Symbol.asyncDispose]: close };
}

const next = async (answers: AsyncIterator<unknown>): Promise<Any> => (await answers.next()).value;
const keysOf = (entries: { key: string }[]): string[] => entries.map(({ key }) => key);

for (const kind of CALLERS)
  test(`${kind}: calls, transactions, ids, indexes and subscriptions stay in their partition`, async () => {
    await using all = await open(8, kind);
    const { db, caller, post } = all;
    for (const [i, name] of NAMES.entries()) {
      const [one, two] = [`{${name}}one`, `{${name}}two`];
      const command = { add: 1, call: ['two', { add: i + 10 }] };
      const entries = [one, two].map((key) => [key, { add: 100 }]);
      // Each repetition comes by another way, and must be recognized.
      for (const handle of [caller, db]) {
        assert.is(await handle.propose(one, command, { id: 'x' }), i + 10);
        assert.is(await handle.propose(`{${name}}three`, { add: 1 }, { id: 'x' }), 1);
        assert.equal(await handle.proposeAtomic(entries, { id: 'x' }), [101, i + 110]);
      }
      assert.is(await (await post(one, JSON.stringify(command), 'x')).text(), `\0${i + 10}`);
      const transaction = atomicProtocol(UNCHECKED).encodeCommand('', entries).slice();
      assert.is((await post(one, transaction, 'x')).status, 200);
      await rejects(caller.proposeAtomic([[two, { add: 1 }]], { id: 'x' }), /another transaction/);
      assert.equal(await caller.readAtomic([one, two].map((key) => [key, 'n'])), [101, i + 110]);
      assert.equal(keysOf(await caller.index('byN').list([name], { from: 2 }).toArray()), [one, two]);
    }
    assert.is(await caller.index('byN').count(), 3 * NAMES.length);
    await using page = caller.subscribe('{a}site', { sum: ['one', 'four'] });
    assert.is(await next(page), 101);
    await db.propose('{ab}four', { add: 5 });
    await db.propose('{a}four', { add: 7 });
    assert.is(await next(page), 108);
  });

for (const shards of [1, 8]) {
  test(`${shards} shards: a key without exactly one partition is refused, and changes nothing`, async () => {
    await using all = await open(shards, 'resp');
    const { db, caller, post } = all;
    const malformed = [
      'k',
      '{a}',
      '{}k',
      '{a',
      'k{a}',
      '{a}k{b}',
      '{a}{k}',
      '{{a}k',
      '{a}}k',
      `{a}${'k'.repeat(1022)}`,
    ];
    for (const key of [...malformed, '{\ud800}k', `{a}${'k'.repeat(1 << 16)}`])
      for (const handle of [db, caller]) {
        await rejects(handle.propose(key, { put: 1 }), { ...KEY, message: /\{partition\}key/ });
        await rejects(handle.read(key, 'n'), KEY);
        await rejects(handle.proposeAtomic([[key, { put: 1 }]]), { ...KEY, entry: 0 });
        await rejects(handle.subscribe(key, 'n').next(), KEY);
      }
    for (const key of malformed) {
      const payload = UNCHECKED.encodeCommand(key, { put: 1 });
      for (const body of ['{"put":1}', payload]) assert.is((await post(key, body)).status, 400, key);
      const reply = await callCommand(senderOf(db.inBytes), 'any', payload, BYTES_RECEIVER);
      throws(() => UNCHECKED.decodeReply(reply), { machineCode: KEY.code });
      if (key.startsWith('{'))
        await rejects(db.propose('{a}k', { put: 1, send: [key, {}] }), { machineCode: KEY.code });
    }
    assert.is(await kv(db, { machineValues: true }).count(''), 0);
  });

  test(`${shards} shards: a call or a transaction cannot cross partitions, even within a shard`, async () => {
    await using all = await open(shards, 'http');
    const { db, caller, post } = all;
    const names = Array.from({ length: 100 }, (_, i) => `{p${i}}k`);
    const near = names.find((key) => db.shardOf(key) === db.shardOf('{a}k')) as string;
    for (const key of [near, '{ab}k', '{b}k', 'k{b}', 'k}']) {
      await rejects(db.propose('{a}k', { put: 1, call: [key, { put: 1 }] }), { machineCode: KEY.code });
      await rejects(db.read('{a}k', { sum: [key] }), { machineCode: KEY.code });
      const entries = ['{a}k', key].map((one) => [one, { put: 1 }]);
      for (const handle of [db, caller]) {
        await rejects(handle.proposeAtomic(entries), { ...KEY, entry: 1 });
        await rejects(handle.readAtomic(entries), { ...KEY, entry: 1 });
      }
      const payload = atomicProtocol(UNCHECKED).encodeCommand('', entries).slice();
      assert.match(await (await post('{a}k', payload)).text(), /ERR_SYNOD_KEY.*partition/);
      const reply = await db.inBytes.propose('{a}k', payload);
      throws(() => atomicProtocol(UNCHECKED).decodeReply(reply), { machineCode: KEY.code, entry: 1 });
    }
    assert.equal(
      [await db.proposeAtomic([]), await db.readAtomic([]), await kv(db, { machineValues: true }).count('')],
      [[], [], 0],
    );
  });

  test(`${shards} shards: handlers see a partition only in the keys of other partitions`, async () => {
    await using all = await open(shards);
    const { db } = all;
    await db.propose('{a}k', { call: ['called', {}], timer: 10 });
    await db.propose('{a}k', { send: ['one', {}] });
    await db.propose('{a}k', { send: ['two', {}, { partition: 'a' }] });
    await db.propose('{a}k', { send: ['three', {}, { partition: 'ab' }] });
    await db.propose('{a}near', { send: ['shut', { refuses: true }] });
    await db.propose('{a}far', { send: ['shut', { refuses: true }, { partition: 'ab' }] });
    await db.advance(100);
    await db.delivered();
    const read = (name: string, ...keys: string[]) => Promise.all(keys.map((key) => db.read(key, name)));
    assert.equal(await read('received', '{a}called', '{a}one', '{a}two', '{ab}three'), [
      ...['called', 'one', 'two'].map((key) => ['a', key, 'k']),
      ['ab', 'three', '{a}k'],
    ]);
    assert.equal(await read('rang', '{a}k'), [['a', 'k', null]]);
    assert.equal(await read('returned', '{a}near', '{a}far'), ['shut', '{ab}shut']);
  });

  test(`${shards} shards: no index or cursor shows a query another partition`, async () => {
    await using all = await open(shards);
    const { db } = all;
    for (const name of NAMES)
      for (const n of [1, 2, 3]) await db.propose(`{${name}}k${n}`, { put: name === 'ab' ? `${n}` : n });
    const list = (name: string, ...given: unknown[]) => db.read(`{${name}}site`, { list: given });
    const own = await list('a');
    assert.equal(keysOf(own), ['k1', 'k2', 'k3']);
    assert.equal(keysOf(await list('a', [2, 'k2'])), ['k2']);
    assert.equal(keysOf(await list('a', [], { offset: 1, reverse: true })), ['k2', 'k1']);
    assert.equal(keysOf(await list('a', [], { after: own[1].cursor })), ['k3']);
    for (const other of ['0', 'müller'])
      for (const reverse of [false, true])
        await rejects(list('a', [], { after: (await list(other))[1].cursor, reverse }), {
          machineCode: 'ERR_SYNOD_CONFIG',
          message: /does not come from the partition 'a'/,
        });
    await rejects(list('a', ['1']), { machineCode: KEY.code, message: /numbers as part 1\b/ });
    assert.equal([await db.read('{none}site', { count: [['1']] }), await db.read('{ab}site', { count: [] })], [0, 3]);
  });
}

test('bytes that were routed by another partition are refused by a node, and by any other shard', async () => {
  for (const shards of [1, 8]) {
    await using all = await open(shards);
    const { db, post } = all;
    for (const name of NAMES.slice(1)) {
      const key = `{${name}}k`;
      const atomic = atomicProtocol(UNCHECKED);
      for (const [protocol, value] of [
        [UNCHECKED, { put: 1 }],
        [atomic, [[key, { put: 1 }]]],
      ] as const) {
        const payload = protocol.encodeCommand(key, value).slice();
        assert.match(await (await post('{a}k', payload)).text(), /ERR_SYNOD_KEY.*another partition/);
        if (db.shardOf(key) === db.shardOf('{a}k')) continue;
        const reply = await db.inBytes.propose('{a}k', payload);
        throws(() => protocol.decodeReply(reply), { machineCode: KEY.code });
      }
      // The error is the same whether or not the second partition shares the shard of the first.
      const entries = ['{a}k', key].map((one): [string, unknown] => [one, { put: 1 }]);
      const mixed = atomic.encodeCommand('{a}k', entries).slice();
      assert.match(await (await post('{a}k', mixed)).text(), /ERR_SYNOD_KEY.*of the first entry/);
      const gate = new CommandGate((tenants as Any).definition, 'json');
      throws(() => gate.admit(mixed, true, { isShardOf: () => true }), { ...KEY, message: /of the first entry/ });
    }
    assert.is(await kv(db, { machineValues: true }).count(''), 0);
  }
});

test('synod bench spreads the commands of a machine over partitions', async () => {
  await using all = await open(4, 'resp');
  const run = (...flags: string[]) => runCli(['bench', '--url', all.url, '--seconds', '0.1', '--json', ...flags]);
  const { code, stdout } = await run('--prefix', 'item:', '--command', '{"put":$n}');
  assert.equal([code, JSON.parse(stdout).errors], [0, {}]);
  const entries = await all.db.index('byN').list().toArray();
  assert.ok(entries.length > 1);
  for (const { key } of entries) assert.match(key, /^\{p(\d+)\}item:synod-bench-\1$/);
  assert.is(new Set(entries.map(({ value }: Any) => value)).size, entries.length, 'each command has another number');
  for (const flags of [
    ['--command', '{"refuses":true}'],
    ['--command', '{'],
    ['--prefix', 'a'],
    ['--command', '1', '--reads', '5'],
  ])
    assert.is((await run(...flags)).code, 2);
});

test("a handle's index asks only the shard of the given partition, which must be a name", async () => {
  await using all = await open(8);
  const { db } = all;
  for (const name of NAMES) await db.propose(`{${name}}k`, { put: 1 });
  const index = db.index('byN');
  assert.equal(keysOf(await index.list([], { from: 'a b', to: 'm' }).toArray()), ['{a b}k', '{ab}k']);
  const sender = senderOf(db.inBytes);
  const sendQuery = sender.sendQuery.bind(sender);
  const asked: number[] = [];
  sender.sendQuery = (key, ...rest) => {
    asked.push(db.shardOf(key));
    sendQuery(key, ...rest);
  };
  assert.equal([await index.count(['ab']), keysOf(await index.list(['ab', 1]).toArray())], [1, ['{ab}k']]);
  assert.equal(asked, [db.shardOf('{ab}k'), db.shardOf('{ab}k')]);
  for (const part of [1, null, '', '{a}', 'a}', '\ud800']) {
    await rejects(index.count([part]), { ...KEY, message: /partition's name/ });
    await rejects(index.list([part]).toArray(), KEY);
  }
});

test('a subscription runs again only for changes that it can see, however much it reads', async () => {
  await using all = await open(1);
  const { db } = all;
  const many = Array.from({ length: FOLLOWED_KEYS_MAX + 1 }, (_, i) => `k${i}`);
  for (const [name, query, near] of [
    ['a', { count: [[1]] }, '{a}other'],
    ['b', { sum: ['last'] }, '{b}other'],
    ['c', { sum: [...many, 'last'] }, '{cc}other'],
  ] as const) {
    await using answers = db.subscribe(`{${name}}site`, query);
    await using marker = db.subscribe('{z}marker', 'n');
    assert.is(await next(answers), 0);
    await next(marker);
    const changed = next(answers);
    const before = runs.queries;
    for (let n = 0; n < 10; n++) {
      await db.propose(`{${name}b}last`, { put: 1 });
      await db.propose(near, { put: 2 + n });
      await db.propose('{z}marker', { add: 1 });
      await next(marker);
    }
    assert.is(runs.queries - before, 10, `only the marker ran for ${name}`);
    await db.propose(`{${name}}last`, { put: 1 });
    assert.is(await changed, 1);
  }
});

test('a client with the other choice is told so', async () => {
  for (const [served, given, key, message] of [
    ['partitioned', true, 'k', /pass the client the cluster's machine/],
    [true, 'partitioned', '{a}k', /has no partitions/],
  ] as const) {
    await using all = await open(1, 'resp', tenantMachine(served));
    await using client: Any = openClient({ url: all.url, machine: tenantMachine(given), timeoutMs: timeout });
    await rejects(client.propose(key, { put: 1 }), { ...KEY, message });
    await rejects(client.proposeAtomic([[key, { put: 1 }]]), { ...KEY, message });
    assert.is(await kv(all.db, { machineValues: true }).count(''), 0);
    assert.is(all.db.status().machine.isPartitioned, served === 'partitioned' || undefined);
  }
});

test('without partitions, an id still belongs to the hash tag, also if the payload has the whole key', async () => {
  const apply = (state: { n: number }) => ++state.n;
  const machine = defineMachine({ init: () => ({ n: 0 }), apply, query: () => null });
  await using all = await open(1, 'cluster', machine as Any);
  assert.is(await all.db.propose('{a}k', 1, { id: 'x' }), 1);
  assert.is(await (await all.post('{a}k', '1', 'x')).text(), '\x001');
});

test('only combineMachines takes the option', () => {
  const definition = { state: 'store', transactions: 'partitioned', apply: {}, query: {} };
  throws(() => defineMachine(definition as Any), { code: 'ERR_SYNOD_MACHINE_MODULE', message: /combineMachines/ });
});

test('simulate takes whole keys, and its states need a partition', async () => {
  const call = ({ pick }: Any) => [`{${pick(['a', 'ab'])}}from`, { add: -1, call: ['to', { add: 1 }] }];
  const run = (more: object) => simulate(tenants as Any, { seeds: 1, ...more } as Any);
  const seen = new Set<string>();
  const invariant = (_state: unknown, key: string, states: Any): boolean => {
    seen.add(key);
    const own: [string, Any][] = [...states('{a}')];
    return own.every(([key]) => key.startsWith('{a}')) && own.reduce((sum, [, state]) => sum + state.get('n'), 0) === 0;
  };
  await run({ call, invariant });
  assert.equal([...seen].sort(), ['{ab}from', '{ab}to', '{a}from', '{a}to']);
  await rejects(
    run({ call, invariant: (_state: unknown, _key: string, states: Any) => states('from') }),
    /needs a partition/,
  );
  await rejects(run({ command: () => ({}) }), /needs routing keys/);
  const later = tenantMachine('partitioned', 2) as Any;
  await rejects(simulate(later, { call, upgradeFrom: tenantMachine(true) } as Any), /cannot add or remove/);
});

test.run();
