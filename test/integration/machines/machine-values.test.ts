/** The values of a store-backed machine are out of reach of the store, the adapters, HTTP and the Redis port. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { synodDriver } from '../../../src/adapters/unstorage.ts';
import { openClient } from '../../../src/client/index.ts';
import { lock, queue } from '../../../src/client/recipes/index.ts';
import { combineMachines, defineMachine, kv, type Store } from '../../../src/index.ts';
import { HttpServer } from '../../../src/server/http/server.ts';
import { RedisListener } from '../../../src/server/resp/listener.ts';
import { RespServer } from '../../../src/server/resp/server.ts';
import { upgradeTo } from '../../../src/server/resp/upgrade.ts';
import { openTestCluster } from '../../../src/testing/index.ts';
import { codeOf } from '../../support/code-of.ts';
import type { UntypedMachine } from '../../support/machine-modules.ts';
import { exchange, pipeline } from '../../support/redis-endpoint.ts';
import { runCli } from '../../support/run-cli.ts';

const timeout = 120_000;
const REFUSED = 'ERR_SYNOD_KEY';
/** The keys on both sides of the machine's. */
const OWN = ['a', 'x{ann}', 'z', '|', '~'];

const wallet = defineMachine({
  state: 'store',
  apply: (state, amount: number) => state.put('balance', amount),
  query: (state) => [state.get('balance'), state.list().length],
});

const callsOn = (key: string): ((store: Store) => Promise<unknown>)[] => [
  (store) => store.get(key),
  (store) => store.ttl(key),
  (store) => store.put(key, '1'),
  (store) => store.put(key, '1', { if: 'present', id: 'once' }),
  (store) => store.put(key, '1', { expiresAt: Date.now() + timeout }),
  (store) => store.delete(key),
  (store) => store.increment(key),
  (store) => store.touch(key, { ttlMs: 1 }),
  (store) => store.update(key, () => assert.unreachable('The function has seen the value.') as never),
  (store) => store.getMany([key]).catch(({ results }) => Promise.reject(results[0].reason)),
  (store) => store.putMany([[key, '1']]).catch(({ results }) => Promise.reject(results[0].reason)),
  (store) => store.deleteMany([key]).catch(({ results }) => Promise.reject(results[0].reason)),
  (store) => store.atomic().get(key).commit(),
  (store) => store.atomic().get('x{ann}').delete(key).commit(),
  (store) => store.transaction((tx) => tx.get(key)),
  (store) => store.transaction(async (tx) => [await tx.get('x{ann}'), tx.delete(key)]),
  (store) => store.list('{ann}').toArray(),
  (store) => store.count({ key }),
  (store) => store.clear('{'),
  (store) => store.watch('{ann}')[Symbol.asyncIterator]().next(),
];

for (const [transactions, ann, stored] of [
  [false, 'ann', '{ann}balance'],
  ['partitioned', '{ann}ann', '{ann}{ann}balance'],
] as const) {
  const test = suite(`integration: a machine's values, with transactions: ${transactions}`);

  async function openAll() {
    const machine = combineMachines({ name: 'wallets', version: 1, transactions, kinds: { '': wallet } });
    const cluster = await openTestCluster<UntypedMachine>({ machine: machine as never, shards: 2, timeoutMs: timeout });
    const options = { target: cluster.inBytes, payloadBytesMax: 1 << 16, timeoutMs: timeout };
    const listen = { host: '127.0.0.1', port: 0 };
    const resp = new RespServer(options);
    const http = await HttpServer.open({ ...options, listen, upgrade: upgradeTo(resp) });
    const redis = await RedisListener.open(resp, listen, undefined);
    await cluster.propose(ann, 100);
    return { cluster, http, redis, url: http.url };
  }

  let all: Awaited<ReturnType<typeof openAll>>;
  test.before(async () => {
    all = await openAll();
  });
  test.before.each(async () => void (await kv(all.cluster).putMany(OWN.map((key) => [key, key]))));
  test.after(async () => {
    await Promise.all([all.http.close(10), all.redis.close(10)]);
    await all.cluster.close();
  });
  const isUntouched = async () => assert.equal(await all.cluster.read(ann, null), [100, 1]);

  test('every call refuses their keys, also at a client that does not know the cluster yet', async () => {
    await using connected = openClient({ url: all.url, timeoutMs: timeout });
    await connected.routing;
    for (const call of callsOn(stored)) {
      await using fresh = openClient({ url: all.url, timeoutMs: timeout });
      for (const host of [fresh, connected, all.cluster]) assert.is(await codeOf(call(kv(host))), REFUSED, `${call}`);
    }
    assert.is(await codeOf(kv(connected, { keys: 'bytes' }).delete(Buffer.from(stored))), REFUSED);
    assert.is(await codeOf(kv(connected, { prefix: '{ann}' }).clear('')), REFUSED);
    assert.is(await codeOf(synodDriver(connected, { prefix: '{ann}' }).clear()), REFUSED);
    await isUntouched();
  });

  test('ranges skip them', async () => {
    const keysOf = (entries: { key: string }[]) => entries.map(({ key }) => key);
    const withFresh = async <Result>(call: (store: Store) => Promise<Result>): Promise<Result> => {
      await using client = openClient({ url: all.url, timeoutMs: timeout });
      return await call(kv(client));
    };
    assert.equal(keysOf(await withFresh((store) => store.list('').toArray())), OWN);
    assert.equal(keysOf(await kv(all.cluster).list({ to: '~' }, { reverse: true, limit: 2 }).toArray()), ['|', 'z']);
    assert.is(await withFresh((store) => store.count('')), OWN.length);
    assert.is(await kv(all.cluster, { keys: 'bytes' }).count(new Uint8Array()), OWN.length);
    const seen: string[] = [];
    for await (const event of kv(all.cluster).watch('', { initial: true })) {
      if (event.type === 'ready') {
        await all.cluster.propose(ann, 100);
        await kv(all.cluster).put('x{ann}', 'last');
      }
      if (event.type !== 'put') continue;
      if (event.value === 'last') break;
      seen.push(event.key);
    }
    assert.equal(seen.sort(), OWN);
    assert.is(await withFresh((store) => store.clear('')), OWN.length);
    await isUntouched();
  });

  test('a tool reaches them, and recipes with any name stay apart from them', async () => {
    await using client = openClient({ url: all.url, timeoutMs: timeout });
    const tool = kv(client, { machineValues: true });
    assert.is((await tool.get(stored))?.value, '100');
    await using held = await lock(all.cluster, '{ann}');
    await queue(all.cluster, '{ann}').add('job');
    assert.ok(await kv(all.cluster).put('x{ann}', 'guarded', { held }));
    assert.equal([await tool.count(''), await tool.count('{')], [OWN.length + 1, 1]);
    await isUntouched();
  });

  test('HTTP needs machineValues', async () => {
    const url = `${all.url}/kv/${encodeURIComponent(stored)}`;
    for (const method of ['GET', 'PUT', 'DELETE']) assert.match(await (await fetch(url, { method })).text(), REFUSED);
    assert.is(await (await fetch(`${url}?machineValues=true`)).text(), '100');
    const initialKeys = async (query: string): Promise<string> => {
      let text = '';
      for await (const chunk of (await fetch(`${all.url}/watch?initial=true${query}`)).body ?? [])
        if ((text += Buffer.from(chunk)).includes('event: ready')) break;
      return text;
    };
    assert.not.match(await initialKeys(''), stored);
    assert.match(await initialKeys('&machineValues=true'), stored);
    await isUntouched();
  });

  test('the command line needs --machine-values, and a session of raw commands is refused', async () => {
    const run = (...words: string[]) => runCli([...words, '--url', all.url]);
    for (const words of [
      ['get', stored],
      ['put', stored, '1'],
      ['delete', stored],
      ['increment', stored],
      ['watch', '{'],
    ])
      assert.match((await run(...words)).stderr, '--machine-values', words[0]);
    assert.not.match((await run('list')).stdout, stored);
    assert.match((await run('list', '--machine-values')).stdout, stored);
    assert.is((await run('get', stored, '--machine-values')).stdout, '100\n');
    await isUntouched();
  });

  test('the Redis port refuses their keys in database 0, and skips them', async () => {
    const send = (...lines: (string | string[])[]) => exchange(all.redis.address.port, pipeline(...lines));
    for (const line of [
      ...['GET k', 'SET k 1', 'SET k 1 NX', 'DEL a k', 'MGET a k', 'RENAME x{ann} k', 'WATCH k', 'INCRBYFLOAT k 1'],
      ...['KEYS k', 'SCAN 0 MATCH k'],
    ])
      assert.match(await send(line.replace(/\bk\b/, stored)), /^-ERR keys that begin with '\{'/, line);
    assert.match(await send('MULTI', `DEL ${stored}`, 'EXEC'), /QUEUED\r\n-ERR keys that begin/);
    assert.match(await send(['EVAL', "return redis.call('GET', KEYS[1])", '1', stored]), /^-ERR keys that begin/);
    assert.match(await send(['EVAL', "return redis.pcall('SET', ARGV[1], 1)", '0', stored]), /^-ERR keys that begin/);
    assert.not.match(await send('KEYS *', 'SCAN 0 COUNT 100'), stored);
    assert.is(await send('SELECT 1', `SET ${stored} 1`, `GET ${stored}`), '+OK\r\n+OK\r\n$1\r\n1\r\n+OK\r\n');
    assert.is(await send('DBSIZE', 'FLUSHDB', 'FLUSHALL', 'DBSIZE'), ':5\r\n+OK\r\n+OK\r\n:0\r\n+OK\r\n');
    await isUntouched();
  });

  test.run();
}
