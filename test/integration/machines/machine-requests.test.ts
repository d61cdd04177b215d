/** Remote callers of a `defineMachine` machine: ids, routing keys, error codes and batches. */
import { writeFileSync } from 'node:fs';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient } from '../../../src/client/index.ts';
import { json, type Node, openNode, type SynodError } from '../../../src/index.ts';
import { codeOf } from '../../support/code-of.ts';
import { effort } from '../../support/effort.ts';
import { openLocalNodes } from '../../support/local-nodes.ts';
import { MachineModules, type UntypedMachine } from '../../support/machine-modules.ts';
import { freePorts } from '../../support/node-process.ts';

const test = suite('integration: machine requests');
const NODES = { shards: 2, workers: 1, spinUs: 0, durability: 'fs', client: { listen: '127.0.0.1:0' } } as const;

const MACHINES = {
  plain: `init: () => ({}), query: (state, _, { key }) => [key, state[key] ?? 0],
    apply: (state, amount, { key }) => [key, (state[key] = (state[key] ?? 0) + amount)]`,
  store: `state: 'store', query: (state, _, { key }) => [key, state.get('sum') ?? 0],
    apply(state, amount, { key }) {
      if (amount < 0) throw refusal(402, 'negative');
      state.put('sum', (state.get('sum') ?? 0) + amount);
      return [key, state.get('sum')];
    }`,
};

for (const [kind, fields] of Object.entries(MACHINES)) {
  test(`${kind}: an id holds across clients and nodes, and every call carries its key`, async () => {
    using modules = new MachineModules();
    const file = modules.define(fields);
    const { default: machine } = (await import(file)) as { default: UntypedMachine };
    await using local = await openLocalNodes({ ...NODES, machine: file, timeoutMs: 120_000 });
    const [first, second, third] = local.nodes as Node[];
    await using byType = openClient<UntypedMachine>({ url: first.clientUrl as string, timeoutMs: 120_000 });
    await using byValue = openClient({ url: second.clientUrl as string, machine, timeoutMs: 120_000 });
    const callers = [byType, byValue, third as unknown as typeof byValue];
    for (const caller of callers) assert.equal(await caller.propose('ann', 10, { id: 'p' }), ['ann', 10]);
    for (const [n, caller] of callers.entries()) {
      const entries = ['ann', 'bob'].map((key) => [key, 1] as const);
      assert.equal((await caller.proposeMany(entries)).join(), `ann,${11 + n},bob,${1 + n}`);
      assert.equal(await caller.read('ann', 0), ['ann', 11 + n]);
      const errorOf = (amount: number, options = {}): Promise<SynodError> =>
        caller.propose('ann', amount, options).catch((error) => error);
      assert.match((await errorOf(11, { id: 'p' })).message, /already used/);
      assert.is((await errorOf(11, { Id: 'q' })).code, 'ERR_SYNOD_CONFIG');
      if (kind === 'store') assert.is((await errorOf(-1)).machineCode, 402);
    }
    if (kind === 'plain')
      for (const [n, { inBytes }] of [byValue, third as unknown as typeof byValue].entries()) {
        const replies = [
          await inBytes.propose('dee', json.encode(1)),
          await inBytes.propose('dee', json.encode(1), { id: `bytes-${n}` }),
          await inBytes.read('dee', json.encode(0)),
        ];
        assert.equal(
          replies.map((reply) => json.decode(reply.subarray(1))),
          [1, 2, 2].map((sum) => ['dee', 2 * n + sum]),
        );
      }
    const session = await byType.machineSession({ key: 'cy' });
    assert.equal(await session.propose(1, 4), ['cy', 4]);
    if (kind === 'plain')
      assert.equal(await (await byType.machineSession({ token: session.token })).propose(1, 4), ['cy', 4]);
    const response = await fetch(`${first.clientUrl}/propose?key=cy`, {
      method: 'POST',
      body: '3',
      headers: { 'content-type': 'application/octet-stream' },
    });
    assert.is(await response.text(), '\0["cy",7]');
  });
}

for (const payloadBytesMax of effort([1 << 16], [1 << 16, 1 << 20])) {
  test(`a key does not count toward a payloadBytesMax of ${payloadBytesMax}, and read refuses a misspelled option`, async () => {
    using modules = new MachineModules();
    const answer = '(state, text, { key }) => [key, text.length]';
    const machine = modules.define(`init: () => 0, apply: ${answer}, query: ${answer}`);
    await using local = await openLocalNodes({ ...NODES, shards: 1, machine, payloadBytesMax, timeoutMs: 120_000 });
    const nodes = local.nodes as unknown as (typeof client)[];
    const { default: definition } = (await import(machine)) as { default: UntypedMachine };
    await using client = openClient({
      url: local.nodes[0]?.clientUrl as string,
      machine: definition,
      timeoutMs: 120_000,
    });
    const key = 'k'.repeat(payloadBytesMax === 1 << 20 ? 40 : 1024);
    const text = 'x'.repeat(payloadBytesMax - 2);
    for (const caller of [...nodes, client]) {
      const { inBytes } = caller;
      for (const reply of [await inBytes.propose(key, json.encode(text)), await inBytes.read(key, json.encode(text))])
        assert.equal(json.decode(reply.subarray(1)), [key, text.length]);
      assert.equal(await caller.propose(key, text), [key, text.length]);
      assert.is(await codeOf(inBytes.propose('k', json.encode(`${text}x`))), 'ERR_SYNOD_PAYLOAD_TOO_LARGE');
      if (key.length === 40)
        assert.is(await codeOf(inBytes.propose(`${key}k`, json.encode(text))), 'ERR_SYNOD_PAYLOAD_TOO_LARGE');
      const misspelled = { consistancy: 'stale' } as object;
      assert.is(await codeOf(caller.read(key, '', misspelled)), 'ERR_SYNOD_CONFIG');
      assert.is(await codeOf(inBytes.read(key, json.encode(''), misspelled)), 'ERR_SYNOD_CONFIG');
      assert.is(await codeOf(caller.read(key, '', { label: 'unrelated' } as object)), 'ERR_SYNOD_CONFIG');
      assert.equal(await caller.read(key, ''), [key, 0]);
    }
    const session = await client.machineSession({ key });
    assert.equal(await session.propose(1, text), [key, text.length]);
    assert.is(await codeOf(session.propose(2, `${text}x`)), 'ERR_SYNOD_PAYLOAD_TOO_LARGE');
    assert.equal(await session.propose(2, ''), [key, 0]);
  });
}

test('a raw machine takes an id from a client, and tryPropose refuses one', async () => {
  using modules = new MachineModules();
  const machine = `${modules.root}/raw.mjs`;
  const apply = 'apply(_, reply) { reply.bytes[reply.offset] = ++count; reply.length = 1; }';
  const rest = 'query() {}, snapshot: () => [Uint8Array.of(count)], restore() {}';
  writeFileSync(machine, `export function createMachine() { let count = 0; return { ${apply}, ${rest} }; }`);
  const members = (await freePorts(1)).map((port) => ({ id: 1, host: '127.0.0.1', port }));
  const options = { ...NODES, id: 1, members, machine, bootstrap: true, directory: modules.data, timeoutMs: 120_000 };
  await using node = await openNode(options);
  await using client = openClient({ url: node.clientUrl as string, timeoutMs: 120_000 });
  const command = new Uint8Array(4);
  for (const caller of [client, client, node]) assert.is((await caller.propose('k', command, { id: 'p' }))[0], 1);
  const tried = Reflect.apply(node.tryPropose, node, ['k', command, { id: 'p' }]);
  assert.is(await codeOf(tried), 'ERR_SYNOD_CONFIG');
  assert.is((await client.propose('k', command))[0], 2);
});

test('calls that a new node gets before it has met its peers keep their keys and their order', async () => {
  using modules = new MachineModules();
  const machine = modules.define(MACHINES.plain);
  const members = (await freePorts(2)).map((port, i) => ({ id: i + 1, host: '127.0.0.1', port }));
  const options = { members, machine, bootstrap: true, shards: 1, workers: 1, spinUs: 0, timeoutMs: 120_000 };
  const open = (id: number) =>
    openNode<UntypedMachine>({ ...options, id, durability: 'fs', directory: `${modules.data}${id}` });
  await using first = await open(1);
  const replies = Promise.all([first.propose('a', 1), first.propose('a', 2, { id: 'p' }), first.propose('a', 4)]);
  assert.is(await codeOf(first.propose('a', 8, { timeout: 1 })), 'ERR_SYNOD_TIMEOUT');
  await using _second = await open(2);
  assert.is((await replies).join(), 'a,1,a,3,a,7');
});

test.run();
