/** Every entrance accepts the largest command, and refuses one more byte without applying anything. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient } from '../../../src/client/index.ts';
import { json, kv, openNode, openPort, type SynodError } from '../../../src/index.ts';
import { MachineModules, type UntypedMachine } from '../../support/machine-modules.ts';
import { freePorts } from '../../support/node-process.ts';
import { exchange, host, pipeline } from '../../support/redis-endpoint.ts';

const MAX = 4096;
const KEY = 'a routing key that does not count';
const TOO_LARGE = 'ERR_SYNOD_PAYLOAD_TOO_LARGE';

async function open(modules: MachineModules) {
  const machine = modules.define(
    'init: () => [], apply: (seen, text) => seen.push(text.length + 2), query: (seen) => seen',
  );
  const [port] = await freePorts(1);
  const listen = `${host}:0`;
  const node = await openNode<UntypedMachine>({
    ...{ machine, id: 1, members: [{ id: 1, host, port }], bootstrap: true, durability: 'memory', shards: 1 },
    ...{ payloadBytesMax: MAX, timeoutMs: 120_000, spinUs: 0, client: { listen }, resp: { listen } },
  });
  await node.ready();
  return node;
}

/** Resolves with 'ok', or with the code of the error. */
async function outcomeOf(send: () => unknown): Promise<string> {
  try {
    const result = await send();
    if (!(result instanceof Response) || result.ok) return 'ok';
    return ((await result.json()) as { error: SynodError }).error.code;
  } catch (error) {
    const { errors, code } = error as SynodError & { errors?: SynodError[] };
    return errors?.[0]?.code ?? code ?? String(error);
  }
}

const test = suite('integration: command size');

test("a machine's command may have payloadBytesMax bytes at every entrance", async () => {
  using modules = new MachineModules();
  await using node = await open(modules);
  await using thread = await openPort<UntypedMachine>(node.port());
  await using client = openClient<UntypedMachine>({ url: node.clientUrl as string, timeoutMs: 120_000 });
  const [session, lane] = [await node.session({ key: KEY }), node.lane(KEY)];
  const remoteSession = await client.machineSession({ key: KEY });
  const headers = { 'content-type': 'application/octet-stream' };
  const entrances: Record<string, (text: string) => unknown> = {
    propose: (text) => node.propose(KEY, text),
    tryPropose: (text) => node.tryPropose(KEY, text) ?? assert.unreachable('the lane is open'),
    proposeMany: (text) => node.proposeMany([[KEY, text]]),
    bytes: (text) => node.inBytes.propose(KEY, json.encode(text)),
    session: (text) => session.propose(json.encode(text)),
    async lane(text) {
      const command = json.encode(text);
      let offset = lane.claim(command.length);
      for (; offset < 0; offset = lane.claim(command.length)) await lane.wait();
      lane.memory.set(command, offset);
      lane.publish();
      while (lane.poll(() => {}, 1) === 0) await lane.wait();
    },
    'other thread': (text) => thread.propose(KEY, text),
    client: (text) => client.propose(KEY, text),
    'client, many': (text) => client.proposeMany([[KEY, text]]),
    'client, bytes': (text) => client.propose(KEY, json.encode(text)),
    'client, session': (text) => remoteSession.propose(remoteSession.lastApplied + text.length - (MAX - 3), text),
    HTTP: (text) =>
      fetch(`${node.clientUrl}/propose?key=${KEY}`, { method: 'POST', headers, body: JSON.stringify(text) }),
  };
  const ofBytes = (bytes: number): string => 'x'.repeat(bytes - '""'.length);
  for (const [name, send] of Object.entries(entrances))
    assert.equal(
      [name, await outcomeOf(() => send(ofBytes(MAX))), await outcomeOf(() => send(ofBytes(MAX + 1)))],
      [name, 'ok', TOO_LARGE],
    );
  assert.equal(
    await node.read(KEY, null),
    Object.keys(entrances).map(() => MAX),
  );
});

test('every entrance that wraps a value stores its largest one, and refuses one more byte', async () => {
  using modules = new MachineModules();
  await using node = await open(modules);
  await using client = openClient({ url: node.clientUrl as string, timeoutMs: 120_000 });
  const store = kv(node);
  const redisPort = Number(new URL(node.respUrl as string).port);
  const entrances: Record<string, (value: string) => unknown> = {
    put: (value) => store.put('k', value),
    'put with an id': (value) => store.put('k', value, { id: `${value.length}` }),
    putMany: (value) => store.putMany([['k', value]]),
    transaction: (value) => store.atomic().put('k', value).commit(),
    client: (value) => kv(client).put('k', value),
    HTTP: (value) => fetch(`${node.clientUrl}/kv/k`, { method: 'PUT', body: value }),
    async Redis(value) {
      const reply = await exchange(redisPort, pipeline(['SET', 'k', value]));
      if (!reply.startsWith('+OK')) throw { code: /^-ERR .*payloadBytesMax/.test(reply) ? TOO_LARGE : reply };
    },
  };
  for (const [name, send] of Object.entries(entrances)) {
    await store.put('k', '');
    let length = MAX;
    for (; ; length--) {
      const outcome = await outcomeOf(() => send('v'.repeat(length)));
      if (outcome === 'ok') break;
      assert.equal([name, outcome, (await store.get('k'))?.value], [name, TOO_LARGE, '']);
    }
    assert.ok(length < MAX && length >= MAX - 128, `${name}: ${length}`);
    assert.is((await store.get('k'))?.value.length, length, name);
  }
});

test.run();
