/** The bytes of an HTTP body, or those that a remote client passes on, are only a value. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Client, openClient } from '../../../src/client/client.ts';
import { bytes, combineMachines, defineMachine, json, kv, structured } from '../../../src/index.ts';
import { HttpServer } from '../../../src/server/http/server.ts';
import { hashCommandId } from '../../../src/store/command-ids.ts';
import { openTestCluster } from '../../../src/testing/index.ts';
import { fingerprintOf } from '../../../src/wire/kv/encode.ts';
import { sidecarPrefix } from '../../../src/wire/kv/layout.ts';
import { encodeRequest } from '../../../src/wire/kv/request.ts';
import { typedProtocol, UNCHANGED } from '../../../src/wire/typed-protocol.ts';
import { MachineModules } from '../../support/machine-modules.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: the machines differ in their types
type Any = any;
/** Resolves with the reply, or with the message of the error. */
type Entrance = (value: Uint8Array) => Promise<Uint8Array | string>;

const test = suite('server/bodies');
const timeoutMs = 120_000;
const ANY_JSON = json.of({ '~standard': { validate: (value: unknown) => ({ value }) } });
const latin1 = (reply: Uint8Array | string): string =>
  typeof reply === 'string' ? reply : Buffer.from(reply).toString('latin1');
const keyed = (key: string, value: Uint8Array, isExtended = false): Uint8Array =>
  typedProtocol(
    { codec: UNCHANGED, state: 'store', transactions: key[0] === '{' && 'partitioned' },
    false,
    isExtended,
  ).encodeQuery(key, value);
const marked = (command: Uint8Array): Uint8Array => Buffer.concat([sidecarPrefix(), command]);

async function serve(db: Any) {
  const listen = { host: '127.0.0.1', port: 0 };
  const server = await HttpServer.open({ target: db.inBytes ?? db, payloadBytesMax: 1 << 16, timeoutMs, listen });
  const client: Client = openClient({ url: server.url, timeoutMs });
  async function post(target: string, body: Uint8Array, more = {}): Promise<Uint8Array | string> {
    const headers = { 'content-type': 'application/octet-stream', ...more };
    const response = await fetch(server.url + target, { method: 'POST', body, headers });
    return response.ok ? response.bytes() : ((await response.json()) as Any).error.message;
  }
  /** Every way to call `key` with bytes. The first five pass the node's check of values, and the others the client's. */
  function entrancesOf(key: string): Entrance[] {
    const inUrl = `key=${encodeURIComponent(key)}`;
    async function inSession(send: (session: Any) => Promise<Uint8Array | string>): Promise<Uint8Array | string> {
      const session = await client.machineSession({ key });
      return send(session).finally(() => session.close());
    }
    const entrances: Entrance[] = [
      (value) => post(`/propose?${inUrl}`, value),
      (value) => post(`/propose?${inUrl}`, value, { 'idempotency-key': crypto.randomUUID(), 'synod-level': '6' }),
      (value) => post(`/read?${inUrl}`, value),
      (value) => inSession(({ token }) => post(`/session/propose?token=${token}&number=1&${inUrl}`, value)),
      (value) => inSession((session) => session.propose(1, value)),
      (value) => client.propose(key, value),
      (value) => client.propose(key, value, { id: crypto.randomUUID() }),
      (value) => client.read(key, value),
      (value) =>
        client.proposeMany([[key, value]]).then(
          ([reply]) => reply,
          (error) => Promise.reject(error.results[0].reason),
        ),
    ];
    return entrances.map((entrance) => (value) => entrance(value).catch((error) => error.message));
  }
  return { client, post, entrancesOf, [Symbol.asyncDispose]: () => client.close().then(() => server.close()) };
}

const STATES: Record<string, [key: string, other: string, fields: object]> = {
  plain: ['bob', 'ann', { init: () => 0 }],
  store: ['bob', 'ann', { state: 'store' }],
  partitioned: ['{t}bob', '{t}ann', { state: 'store' }],
};

for (const [name, [key, other, fields]] of Object.entries(STATES))
  test(`${name}: a custom codec gets every byte, under the caller's key`, async () => {
    const echo = (_state: unknown, value: Uint8Array, context: Any) => Buffer.concat([Buffer.from(context.key), value]);
    const kind: Any = defineMachine({ ...fields, codec: bytes, apply: echo, query: echo } as Any);
    const whole: Any = { name, version: 1, kinds: { '': kind }, transactions: name };
    const machine = name === 'partitioned' ? combineMachines(whole) : kind;
    await using db: Any = await openTestCluster({ machine, shards: 1, timeoutMs });
    await using node = await serve(db);
    const one = Uint8Array.of(1);
    const values = [one, keyed(other, one), keyed(other, one, true), kv.put('a', 'x'), marked(kv.put('a', 'x'))];
    for (const entrance of node.entrancesOf(key)) {
      for (const value of values) assert.is(latin1(await entrance(value)), `\0bob${latin1(value)}`);
    }
    assert.is(await kv(db).get('a'), undefined);
    const target = `/propose?key=${encodeURIComponent(key)}`;
    const read = target.replace('propose', 'read');
    async function inSession(body: Uint8Array, prefix: string, more: string): Promise<Uint8Array | string> {
      const { token } = await node.client.machineSession({ key });
      return node.post(`${prefix}/session/propose?token=${token}&number=1${more}`, body);
    }
    for (const path of [target, read])
      assert.is(latin1(await node.post(`/encoded${path}&shards=1`, keyed(other, one, true))), '\0ann\x01');
    assert.is(latin1(await inSession(keyed(other, one, true), '/encoded', '')), '\0ann\x01');

    const entrancesOf014: Entrance[] = [
      ...[target, read].flatMap((path) =>
        ['&encoded=true', '&shards=1'].map(
          (mark) => (body: Uint8Array) => node.post(path + mark, body, { 'synod-level': '6' }),
        ),
      ),
      (body) => inSession(body, '', `&encoded=true&key=${encodeURIComponent(key)}`),
    ];
    for (const entrance of entrancesOf014) {
      assert.is(latin1(await entrance(keyed(key, one, true))), '\0bob\x01');
      for (const value of [...values, marked(kv.delete(key)), marked(kv.get(key))])
        assert.match(latin1(await entrance(value)), 'Upgrade a client or command line');
    }
    assert.is(latin1(await inSession(keyed(key, one, true), '', '&encoded=true')), '\0bob\x01');
    assert.match(latin1(await inSession(marked(kv.put('a', 'x')), '', '&encoded=true')), 'Upgrade a client');
    Object.defineProperty(db.inBytes.rollout, 'isUpgrading', { value: true });
    for (const entrance of entrancesOf014) assert.is(latin1(await entrance(keyed(other, one, true))), '\0ann\x01');
  });

test("a body of 0.14 neither reads nor uses up another key's id", async () => {
  const keyOf = (_state: unknown, _value: unknown, { key }: Any) => key;
  const machine = defineMachine({ state: 'store', apply: keyOf, query: keyOf } as Any);
  await using db: Any = await openTestCluster({ machine, shards: 1, timeoutMs });
  await using node = await serve(db);
  const one = json.encode(1);
  const asAnn = async (id: string) => latin1(await node.post('/propose?key=ann', one, { 'idempotency-key': id }));
  const asBob = async (id: string, prefix = '') => {
    const body = encodeRequest(hashCommandId(id, 'ann'), fingerprintOf(one), 60_000, keyed('bob', one, true));
    return latin1(await node.post(`${prefix}/propose?key=bob&shards=1`, body.slice()));
  };
  assert.is(await asAnn('used'), '\0"ann"');
  assert.match(await asBob('used', '/encoded'), '"ann"', 'the body names the id of Ann');
  for (const id of ['used', 'free']) assert.match(await asBob(id), 'cannot hold an id');
  assert.is(await asAnn('free'), '\0"ann"');
});

for (const [name, codec] of Object.entries({ json, 'json.of': ANY_JSON }))
  test(`${name}: a body names no other key, and no number is rounded`, async () => {
    const echo = (_state: unknown, value: unknown, { key }: Any) => [key, value];
    const machine = defineMachine({ state: 'store', codec, apply: echo, query: echo } as Any);
    await using db: Any = await openTestCluster({ machine, shards: 1, timeoutMs });
    await using node = await serve(db);
    // A node reports `json.of` as a custom codec.
    for (const entrance of node.entrancesOf('bob').slice(0, codec === json ? undefined : 5)) {
      const answerTo = async (text: string) => latin1(await entrance(Buffer.from(text, 'latin1')));
      assert.match(await answerTo('\xfe\x03\x00ann-60'), 'not UTF-8');
      assert.match(await answerTo('{x'), 'The bytes are not JSON');
      assert.match(await answerTo('{"id":1234567890123456789}'), 'the number 1234567890123456789 would be rounded');
      assert.is(
        await answerTo('[9007199254740991, "1234567890123456789", 0.10000000000000001, 1e21]'),
        '\0["bob",[9007199254740991,"1234567890123456789",0.1,1e+21]]',
      );
    }
    if (codec === json) assert.equal(await node.client.propose('bob', 1e20 as Any), ['bob', 1e20], 'a value is exact');
    const { token } = await node.client.machineSession({ key: 'bob' });
    const keyless = await node.post(`/session/propose?token=${token}&number=1`, json.encode(1));
    assert.match(latin1(keyless), 'Missing parameter key');
  });

test('structured: JSON is refused with the name of the codec, and its own format is taken', async () => {
  const echo = (_state: unknown, value: unknown) => value;
  const machine = defineMachine({ state: 'store', codec: structured, apply: echo, query: echo } as Any);
  await using db: Any = await openTestCluster({ machine, shards: 1, timeoutMs });
  await using node = await serve(db);
  for (const entrance of node.entrancesOf('bob')) {
    for (const text of ['{"amount":5}', 'null', 'true', '0.5', ''])
      assert.match(latin1(await entrance(Buffer.from(text))), 'the codec `structured`, so it takes no JSON');
    for (const value of [{ amount: 5n }, null, true, 0.5].map(structured.encode))
      assert.is(latin1(await entrance(value)), `\0${latin1(value)}`);
  }
  assert.equal(await node.client.propose('bob', { amount: 5 } as Any), { amount: 5 });
});

test('raw: a body is no command of the store', async () => {
  using modules = new MachineModules();
  const file = join(modules.root, 'raw.mjs');
  const answer = '(call, reply) { reply.bytes[reply.offset] = call.length; reply.length = 1; }';
  writeFileSync(
    file,
    `export const createMachine = () => ({ apply${answer}, query${answer}, snapshot: () => [], restore() {} });`,
  );
  await using db: Any = await modules.open(file, { durability: 'memory' });
  await using node = await serve(db);
  const put = kv.put('a', 'x');
  for (const entrance of node.entrancesOf('a')) {
    assert.match(latin1(await entrance(marked(put))), "begins like one of Synod's own");
    assert.equal([...(await entrance(put))], [put.length]);
  }
  assert.is(await kv(db).get('a'), undefined);
});

test.run();
