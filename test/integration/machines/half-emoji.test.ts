/** Routing keys with a lone surrogate would share their data, so every entrance refuses them. */
import { rejects } from 'node:assert/strict';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient } from '../../../src/client/index.ts';
import { defineMachine } from '../../../src/index.ts';
import { HttpServer } from '../../../src/server/http/server.ts';
import { openTestCluster } from '../../../src/testing/index.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: the test uses two kinds of machines alike
type Any = any;

const test = suite('integration: routing keys with half an emoji');
const timeoutMs = 120_000;
const WHOLE = 'ann😀';
const HALF = WHOLE.slice(0, 4);
const REFUSED = { code: 'ERR_SYNOD_KEY', message: /lone surrogate.*toWellFormed/ };

const command = { '~standard': { version: 1, vendor: 'test', validate: (value: unknown) => ({ value }) } };
const echo = (_state: unknown, _value: unknown, { key }: Any): string => key;
const MACHINES: Record<string, Any> = {
  store: defineMachine({ state: 'store', transactions: true, command, apply: echo, query: echo } as Any),
  plain: defineMachine({ init: () => ({}), apply: echo, query: echo }),
};

for (const [kind, machine] of Object.entries(MACHINES))
  test(`${kind}: handles, clients and HTTP refuse half an emoji, and take a whole one or U+FFFD`, async () => {
    await using db: Any = await openTestCluster({ machine, shards: 1, timeoutMs });
    const listen = { host: '127.0.0.1', port: 0 };
    const server = await HttpServer.open({ target: db.inBytes, payloadBytesMax: 1 << 16, timeoutMs, listen });
    await using _server = { [Symbol.asyncDispose]: () => server.close() };
    await using client: Any = openClient({ url: server.url, machine, timeoutMs });
    await using untyped: Any = openClient({ url: server.url, timeoutMs });
    const calls: ((key: string) => Promise<unknown>)[] = [db, client, untyped].flatMap((handle) => [
      (key: string) => handle.propose(key, null),
      (key: string) => handle.propose(key, null, { id: `id ${key.toWellFormed()}` }),
      (key: string) => handle.read(key, null),
    ]);
    calls.push((key) => db.tryPropose(key, null));
    for (const handle of kind === 'store' ? [db, client] : [])
      calls.push(
        async (key) => (await handle.proposeAtomic([[key, null]]))[0],
        async (key) => (await handle.readAtomic([[key, null]]))[0],
        async (key) => (await handle.describe(key)).key,
        async (key) => {
          await using values = handle.subscribe(key, null);
          return (await values.next()).value;
        },
      );
    for (const call of calls) {
      await rejects(async () => call(HALF), REFUSED, `${call}`);
      // 0.13 has stored the data of a key with half an emoji under the second key.
      for (const key of [WHOLE, HALF.toWellFormed()]) assert.is(await call(key), key);
    }
    const bytes = Buffer.from('null');
    for (const call of [
      () => db.inBytes.propose(HALF, bytes),
      () => db.inBytes.lane(HALF),
      () => db.session({ key: HALF }),
      () => client.machineSession({ key: HALF }),
    ])
      await rejects(async () => call(), REFUSED, `${call}`);

    const post = async (key: string, body: Uint8Array = bytes): Promise<number> =>
      (
        await fetch(`${server.url}${body === bytes ? '' : '/encoded'}/propose?key=${key}`, {
          method: 'POST',
          headers: { 'content-type': 'application/octet-stream' },
          body: new Uint8Array(body),
        })
      ).status;
    const keyed = (...key: number[]) =>
      Buffer.concat([Buffer.from('\xfdsynk\xfe\x03\x00', 'latin1'), Buffer.from(key), bytes]);
    assert.equal([await post('ann%ED%A0%BD'), await post('a', keyed(0xed, 0xa0, 0xbd))], [400, 400]);
    assert.equal([await post('ann%EF%BF%BD'), await post('a', keyed(0xef, 0xbf, 0xbd))], [200, 200]);
  });

test.run();
