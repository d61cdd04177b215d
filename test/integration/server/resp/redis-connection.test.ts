/** Redis clients against the server: a seeded comparison with redis-server, real libraries, access and limits. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect } from 'node:net';
import { promisify } from 'node:util';
import { createKeyv } from '@keyv/redis';
import { RedisStore } from 'connect-redis';
import * as fc from 'fast-check';
import { Redis } from 'ioredis';
import { createClient } from 'redis';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Sender, senderOf } from '../../../../src/api/calls.ts';
import { shardOf } from '../../../../src/api/routing.ts';
import { SynodError } from '../../../../src/base/errors.ts';
import { kv } from '../../../../src/client/index.ts';
import { Authorizer, digestOf } from '../../../../src/server/auth.ts';
import { ProtocolError, RequestParser } from '../../../../src/server/resp/parser.ts';
import { encodeAtomic, item } from '../../../../src/wire/kv/encode.ts';
import { KV_ATOMIC } from '../../../../src/wire/kv/layout.ts';
import { TestCertificates } from '../../../support/certificates.ts';
import { effort } from '../../../support/effort.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';
import {
  closeEndpoints,
  commandLine,
  encode,
  exchange,
  FORMS,
  HAS_REDIS,
  host,
  pipeline,
  serve,
  startRedis,
} from '../../../support/redis-endpoint.ts';
import { until } from '../../../support/until.ts';

const test = suite('server/resp/redis-connection');
const withRedis = HAS_REDIS ? test : test.skip;

test.after.each(closeEndpoints);

withRedis('seeded pipelines get the same replies as from redis-server', async () => {
  const { port, stop } = await startRedis();
  const ours = await serve();
  // A repeated LT or GT with an equal time depends on the clock, so each occurrence gets a time of its own.
  const distinct = (line: string, i: number): string =>
    line.replace('900000000', `${900_000_000 - 1000 * i}`).replace(' 1000 GT', ` ${1000 * (i + 1)} GT`);
  const transaction = fc.array(commandLine(FORMS), { maxLength: 5 }).map((lines) => ['MULTI', ...lines, 'EXEC']);
  // DBSIZE is left out, because Redis also counts expired keys that it has not reclaimed yet.
  const single = commandLine([...FORMS, 'KEYS p', 'SELECT d', 'FLUSHDB']).map((line) => [line]);
  const gets = fc.array(commandLine(['GET k']), { minLength: 2, maxLength: 5 }).map((lines) => ['KEYS none', ...lines]);
  const steps = fc.array(fc.oneof({ arbitrary: single, weight: 5 }, transaction, gets), {
    minLength: 30,
    maxLength: 60,
  });
  try {
    const property = fc.property(steps, fc.constantFrom('HELLO 2', 'HELLO 3'), async (lines, hello) => {
      const input = pipeline(hello, 'FLUSHALL', ...lines.flat().map(distinct));
      const [actual, expected] = await Promise.all([exchange(ours.port, input), exchange(port, input)]);
      assert.fixture(actual.slice(actual.indexOf('+OK')), expected.slice(expected.indexOf('+OK')));
    });
    await fc.assert(property, { seed: 1, numRuns: effort(40, 400), endOnFailure: true });
  } finally {
    stop();
    await ours.close();
  }
});

withRedis('redis-cli and redis-benchmark work', async () => {
  const { port, close } = await serve(2);
  const run = (program: string, args: string) =>
    promisify(execFile)(program, `-h ${host} -p ${port} ${args}`.split(' '));
  await run('redis-benchmark', '-c 4 -P 10 -n 200 -t set,get,incr -q');
  assert.ok(Number((await run('redis-cli', 'get counter:__rand_int__')).stdout) >= 200);
  const manual = readFileSync(new URL('../../../../../src/docs/redis.md', import.meta.url), 'utf8');
  const printed: string[] = [];
  for (const [, args] of manual.matchAll(/^redis-cli -p 6379 (.*)$/gm))
    printed.push((await run('redis-cli', args)).stdout);
  assert.equal(printed, ['OK\n', 'hello\n']);
  await close();
});

test('ioredis, node-redis, connect-redis and @keyv/redis work', async () => {
  const { url, close } = await serve(3);
  const [io, other] = [new Redis(url), new Redis(url)];
  const keys = Array.from({ length: 50 }, (_, i) => `key:${i}`);
  await Promise.all(keys.map((key) => io.set(key, key, 'EX', 1000)));
  assert.equal((await io.scanStream({ match: 'key:*' }).toArray()).flat().sort(), keys.toSorted());
  assert.equal(await io.mget(keys), keys);
  assert.is(await io.dbsize(), keys.length);
  assert.ok((await io.ttl('key:1')) > 900);
  assert.match(String(await io.mset(keys.flatMap((key) => [key, ''])).catch(String)), 'CROSSSLOT');
  await io.watch('key:1');
  await other.expire('key:1', 5000);
  assert.is(await io.multi().set('key:1', 'lost').exec(), null);
  await io.watch('key:1');
  assert.equal(await io.multi().set('key:1', 'won').exec(), [[null, 'OK']]);
  const client = await createClient({ url }).connect();
  const sessions = new RedisStore({ client });
  await sessions.set('id', { cookie: { originalMaxAge: 5 } });
  assert.equal(await sessions.get('id'), { cookie: { originalMaxAge: 5 } });
  assert.is(await sessions.length(), 1);
  const cache = createKeyv(url);
  await cache.set('cached', { a: 1 }, 100_000);
  assert.equal(await cache.get('cached'), { a: 1 });
  await Promise.all([io.quit(), other.quit(), client.close(), cache.disconnect()]);
  await close();
});

test('conditional deletes, absolute expiry, reserved keys and large key lists', async () => {
  const { url, close } = await serve(2);
  const io = new Redis(url);
  const call = (line: string) =>
    io.call(line.split(' ')[0], ...line.split(' ').slice(1)).catch((error) => error.message);
  const at = Math.floor(Date.now() / 1000) + 100_000;
  const script = `SET a 1|SET a 2 IFEQ 0|SET a 2 IFEQ 1|DELEX a IFEQ 1|TTL a|EXPIREAT a ${at}|DELIFEQ b 1|TTL b`;
  assert.equal(await Promise.all(script.split('|').map(call)), ['OK', null, 'OK', 0, -1, 1, 0, -2]);
  assert.ok(Math.abs((await io.expiretime('a')) - at) < 60);
  assert.is(await call('DELEX a IFEQ 2'), 1);
  assert.match(String(await call('SCAN 12345')), 'invalid cursor');
  assert.match(String(await call(`SET a ${'x'.repeat(70_000)}`)), 'payloadBytesMax');
  assert.match(String(await io.set(Buffer.from('\xffsynod\0x', 'latin1'), '1').catch(String)), 'reserved');
  const keys = Array.from({ length: 3000 }, (_, i) => `${i}`.padStart(60, 'k'));
  await Promise.all(keys.map((key) => io.set(key, '1')));
  assert.is((await io.keys('k*')).length, keys.length);
  assert.is(await io.del(keys), keys.length);
  await io.quit();
  await close();
});

test('pipelined GETs share one query and keep their order among other replies', async () => {
  const { port, target } = await serve();
  const values = Array.from({ length: 300 }, (_, length) => 'v'.repeat(length));
  await exchange(port, pipeline(...values.map((value, i) => `SET k${i} ${value}`)));
  const read = target.read.bind(target);
  let queries = 0;
  target.read = (...call) => read(...call).finally(() => queries++);
  const gets = values.map((_, i) => `GET k${i}`);
  const bulks = values.map((value) => `$${value.length}\r\n${value}\r\n`).join('');
  const replies = await exchange(port, pipeline(...gets, 'GET none', 'GET ', 'GET k1', 'SET k1 x', 'GET k1'));
  assert.is(replies.replace(/-ERR .*/, '-ERR'), `${bulks}$-1\r\n-ERR\r\n$1\r\nv\r\n+OK\r\n$1\r\nx\r\n+OK\r\n`);
  assert.ok(queries < 20, `${queries}`);
  target.read = () => Promise.reject(new SynodError('ERR_SYNOD_TIMEOUT', 'Late.'));
  assert.is(await exchange(port, pipeline('GET a', 'GET b')), '-TRYAGAIN Late.\r\n-TRYAGAIN Late.\r\n+OK\r\n');
});

test('GETs are packed in every database and across shards, and a failed shard fails only its own keys', async () => {
  const { port, target } = await serve(4);
  const keys = Array.from({ length: 100 }, (_, i) => `${'k'.repeat(2 * i)}${i % 7 === 0 ? '\xe9' : `{${i}}`}`);
  const values = keys.map((_, i) => `${i}`.repeat(5 * i));
  const bulks = values.map((value) => `$${value.length}\r\n${value}\r\n`);
  const [gets, sets] = [keys.map((key) => ['GET', key]), keys.map((key, i) => ['SET', key, values[i]])];
  const read = target.read.bind(target);
  let queries = 0;
  target.read = (...call) => read(...call).finally(() => queries++);
  for (const select of ['SELECT 0', 'SELECT 1', 'SELECT 15']) {
    await exchange(port, pipeline(select, ...sets));
    queries = 0;
    assert.is(await exchange(port, pipeline(select, ...gets, 'GET no')), `+OK\r\n${bulks.join('')}$-1\r\n+OK\r\n`);
    assert.ok(queries < 40, `${queries}`);
    const all = await exchange(port, pipeline(select, ['MGET', ...keys]));
    assert.is(all, `+OK\r\n*100\r\n${bulks.join('')}+OK\r\n`);
  }
  const routing = await target.routing;
  const isDown = (key: string): boolean => shardOf(key, routing) === 0;
  const late = (): Promise<never> => Promise.reject(new SynodError('ERR_SYNOD_TIMEOUT', 'Late.'));
  const ascii = keys.map((_, i) => i).filter((i) => i % 7 !== 0);
  const expected = `${ascii.map((i) => (isDown(keys[i]) ? '-TRYAGAIN Late.\r\n' : bulks[i])).join('')}+OK\r\n`;
  assert.match(expected, 'Late.');
  target.read = (key, ...rest) => (isDown(key) ? late() : read(key, ...rest));
  assert.is(await exchange(port, pipeline(...ascii.map((i) => gets[i]))), expected);
  // The same holds if the keys must be read again one by one.
  const tooLarge = (): Promise<never> => Promise.reject(new SynodError('ERR_SYNOD_PAYLOAD_TOO_LARGE', 'Large.'));
  target.read = (key, query) => (query[0] === KV_ATOMIC ? tooLarge() : isDown(key) ? late() : read(key, query));
  assert.is(await exchange(port, pipeline(...ascii.map((i) => gets[i]))), expected);
});

test('pipelined SETs share commands, and each keeps its order, its revision and its own refusal', async () => {
  const { port, target } = await serve(4);
  const keys = Array.from({ length: 600 }, (_, i) => `key${i % 400}`);
  const values = keys.map((_, i) => `${i}\xff`.repeat(i % 100 === 0 ? 9000 : i % 50));
  const sets = keys.map((key, i) => ['SET', key, values[i]]);
  const gets = keys.slice(200).map((key) => ['GET', key]);
  const bulks = values.slice(200).map((value) => `$${value.length}\r\n${value}\r\n`);
  const invalid = [
    ['SET', '', 'v'],
    ['SET', 'key399', 'v'.repeat(1 << 16)],
  ];
  const propose = target.propose.bind(target);
  let commands = 0;
  target.propose = (...call) => propose(...call).finally(() => commands++);
  for (const select of ['SELECT 0', 'SELECT 1', 'SELECT 15']) {
    commands = 0;
    const replies = await exchange(port, pipeline(select, ...sets.slice(0, 500), ...invalid, ...sets.slice(500)));
    assert.is(replies.replace(/-ERR .*/g, '-'), `${'+OK\r\n'.repeat(501)}-\r\n-\r\n${'+OK\r\n'.repeat(101)}`);
    assert.ok(commands < 100, `${commands}`);
    assert.is(await exchange(port, pipeline(select, ...gets)), `+OK\r\n${bulks.join('')}+OK\r\n`);
  }
  await exchange(port, pipeline('SET {t}a 1', 'SET {t}b 2'));
  const [a, b] = await Promise.all(['{t}a', '{t}b'].map((key) => kv(target).get(key)));
  assert.is(b?.revision, Number(a?.revision) + 1);
  target.lostAnswers = 1;
  const lost = await exchange(port, pipeline('SELECT 1', 'SET a 1', 'SET a 2', 'GET a'));
  assert.is(lost.replace(/-UNKNOWN .*/g, '-'), '+OK\r\n-\r\n-\r\n$1\r\n2\r\n+OK\r\n');
});

test('a GET before a write shares its round, and is still answered while the log refuses commands', async () => {
  const cluster = new KvCluster();
  const process = cluster.process();
  const sender = senderOf(process);
  let [isFull, queries] = [false, 0];
  const sendCommand: Sender['sendCommand'] = (key, command, receiver, context) =>
    isFull
      ? receiver.fail(context, new SynodError('ERR_SYNOD_FULL', 'Full.'))
      : sender.sendCommand(key, command, receiver, context);
  const sendQuery: Sender['sendQuery'] = (...call) => {
    queries += 1;
    sender.sendQuery(...call);
  };
  const target = Object.assign(process, { status: () => ({ shards: [] }), sendCommand, sendQuery });
  const { port } = await serve(cluster, { target });
  await exchange(port, pipeline('SET a 1'));
  queries = 0;
  assert.is(await exchange(port, pipeline('GET a', 'SET a 2')), '$1\r\n1\r\n+OK\r\n+OK\r\n');
  assert.is(await exchange(port, pipeline('GET a', 'INCR a')), '$1\r\n2\r\n:3\r\n+OK\r\n');
  assert.is(queries, 0);
  isFull = true;
  const replies = await exchange(port, pipeline('GET a', 'EXPIRE a 100', 'GET a', 'SET a 4', 'GET a'));
  assert.is(replies, `${'$1\r\n3\r\n-TRYAGAIN Full.\r\n'.repeat(2)}$1\r\n3\r\n+OK\r\n`);
});

test('the longest key of a database is accepted by every kind of command, and a longer one by none', async () => {
  const { port } = await serve(4);
  const lines = (key: string): string[] => ['SELECT 15', `SET ${key} 1`, `INCR ${key}`, 'KEYS none', `GET ${key}`];
  const [longest, tooLong] = [1008, 1009].map((length) => pipeline(...lines('k'.repeat(length))));
  assert.is(await exchange(port, longest), '+OK\r\n+OK\r\n:2\r\n*0\r\n$1\r\n2\r\n+OK\r\n');
  assert.is((await exchange(port, tooLong)).split('-ERR a key must have 1 to 1008 bytes').length, 4);
});

test('databases are separate from each other and from the store', async () => {
  const { port, target } = await serve(4);
  await exchange(port, pipeline('SET order paid', 'SELECT 2', 'SET other 2'));
  const cache = [
    'SELECT 1',
    'GET order',
    'MSET a 1 b 2 c 3',
    'RENAME a d',
    'SCAN 0 MATCH [cd]',
    'DBSIZE',
    'FLUSHDB',
    'DBSIZE',
  ];
  assert.is(
    (await exchange(port, pipeline(...cache))).replaceAll('\r\n', ' '),
    '+OK $-1 +OK +OK *2 $1 0 *2 $1 c $1 d :3 +OK :0 +OK ',
  );
  const keys = [];
  for await (const { key } of kv(target, { keys: 'bytes' }).list(new Uint8Array()))
    keys.push(Buffer.from(key).toString());
  assert.equal(keys, ['order']);
  const flush = await exchange(
    port,
    pipeline('SELECT 2', 'COPY other x DB 0', 'DBSIZE', 'FLUSHALL', 'DBSIZE', 'SELECT 0', 'DBSIZE'),
  );
  assert.match(flush, /^\+OK\r\n-ERR COPY .*\r\n:1\r\n\+OK\r\n:0\r\n\+OK\r\n:0\r\n/);
});

test('after a refused SELECT no key is touched until another one succeeds', async () => {
  const { port } = await serve();
  await exchange(port, pipeline('SET order paid'));
  const attempts = ['FLUSHDB', 'FLUSHALL', 'SET order x', 'GET order', 'DEL order', 'EVAL return(1) 0', 'WATCH order'];
  for (const refused of [['SELECT 16'], ['SELECT x'], ['SELECT'], ['MULTI', 'SELECT 1', 'EXEC']]) {
    const replies = await exchange(port, pipeline(...refused, ...attempts, 'SELECT 0', 'GET order'));
    assert.is(replies.match(/-ERR no database is selected/g)?.length, attempts.length);
    assert.match(replies, /\+OK\r\n\$4\r\npaid\r\n\+OK\r\n$/);
  }
});

test('a failed WATCH cancels a transaction that was sent with it, and no later one', async () => {
  const { url, port, target } = await serve(1);
  const io = new Redis(url);
  await io.set('stock', 5);
  const read = target.read;
  target.read = () => Promise.reject(new SynodError('ERR_SYNOD_TIMEOUT', 'Late.'));
  for (const key of ['stock', 'k'.repeat(2000)]) {
    assert.match(await exchange(port, pipeline(`WATCH ${key}`, 'MULTI', 'DECR stock', 'EXEC')), '-EXECABORT');
    assert.match(await io.watch(key).catch(String), /TRYAGAIN|a key must have/);
    assert.equal(await io.multi().set('visits', 1).exec(), [[null, 'OK']]);
  }
  target.read = read;
  assert.is(await io.get('stock'), '5');
  await io.quit();
});

test('absolute expiry times follow the calendar, and relative ones log time', async () => {
  const { port, target } = await serve();
  const at = (Math.floor(Date.now() / 1000) + 100_000) * 1000;
  const sets = [
    `SET a 1 PXAT ${at}`,
    `SET b 1 EXAT ${at / 1000}`,
    'MSET c 1 d 1',
    `PEXPIREAT c ${at}`,
    `GETEX d PXAT ${at}`,
  ];
  await exchange(port, pipeline(...sets, 'SET e 1 EX 100000'));
  const setCalendar = (ms: number) => target.propose('a', encodeAtomic([], [item.clock(ms)]));
  await setCalendar(Date.now() + 500);
  const same = pipeline('PEXPIRETIME a', `PEXPIREAT a ${at} GT`, `PEXPIREAT a ${at} LT`, 'EXISTS a b c d');
  assert.is(await exchange(port, same), `:${at}\r\n:0\r\n:0\r\n:4\r\n+OK\r\n`);
  // As after downtime: the calendar has moved, and log time has not.
  await setCalendar(at + 1);
  assert.is(await exchange(port, pipeline('EXISTS a b c d', 'EXISTS e')), ':0\r\n:1\r\n+OK\r\n');
});

test('CROSSSLOT names the remedies, and a password without an access file is refused', async () => {
  const warnings: string[] = [];
  const { port } = await serve(4, { warn: (text) => warnings.push(text) });
  const replies = await exchange(port, `*-1\r\n${pipeline('AUTH a', 'HELLO 3 AUTH user b', 'MSET a 1 b 2 c 3 d 4')}`);
  assert.match(replies, /^(-ERR AUTH is refused.*client\.access.*\r\n){2}-CROSSSLOT .*database 1.*\{tag\}\r\n/);
  assert.is(warnings.filter((text) => text.includes('client.access')).length, 1);
});

test('the first CROSSSLOT and the first unknown command are logged, also from a script', async () => {
  const warnings: string[] = [];
  const { port } = await serve(4, { warn: (text) => warnings.push(text) });
  const script = ['EVAL', "return redis.call('HGET', 'a', 'b')", '0'];
  await exchange(port, pipeline('MSET a 1 b 2 c 3 d 4', script, 'MSET a 1 b 2 c 3 d 4', 'RPUSH a 1', 'GET'));
  assert.is(warnings.length, 2);
  assert.match(warnings[0], /CROSSSLOT.*database 1/);
  assert.match(warnings[1], "unknown command 'hget'");
});

test('a node without a leader closes its connections, but not because a shard has stopped', async () => {
  const { port, target, server } = await serve(1, { limits: { sweepMs: 5 } });
  let [shard, looks]: [object, number] = [{ leader: 0, error: 'stopped' }, 0];
  Object.assign(target, { status: () => ({ id: 1, shards: [shard], looks: looks++ }) });
  const socket = connect(port, host).on('error', () => {});
  await until(() => looks >= 2);
  socket.write(encode(['PING']));
  assert.is(String(await once(socket, 'data')), '+PONG\r\n');
  shard = { leader: 0 };
  await until(() => socket.destroyed);
  assert.is(server.samples().find(({ labels }) => labels['reason'] === 'leaderless')?.value, 1);
});

test('the engine can tell that the client of a write has left', async () => {
  const cluster = new KvCluster();
  const process = cluster.process();
  const writes: (() => boolean | undefined)[] = [];
  const sender = senderOf(process);
  let isCut = false;
  const sendCommand: Sender['sendCommand'] = (key, command, receiver, context) =>
    isCut ? void writes.push(() => receiver.isGone?.(context)) : sender.sendCommand(key, command, receiver, context);
  const target = Object.assign(process, { status: () => ({ shards: [] }), sendCommand, sendQuery: sender.sendQuery });
  const { port } = await serve(cluster, { target });
  await exchange(port, pipeline('SET a 1'));
  isCut = true;
  for (const [i, words] of [
    ['SET', 'a', '2'],
    ['DEL', 'a'],
    ['EVAL', "redis.call('SET', 'a', 3)", '0'],
  ].entries()) {
    const socket = connect(port, host).on('error', () => {});
    socket.write(encode(words));
    await until(() => writes.length > i);
    assert.is(writes[i](), false);
    socket.destroy();
    await until(() => writes[i]() === true);
  }
});

test('a lost answer is reported as unknown, and the connection stays open', async () => {
  const { port, target, close } = await serve();
  await exchange(port, pipeline('SET n 1'));
  target.lostAnswers = 1;
  const replies = await exchange(port, pipeline('INCR n', 'GET n', 'SETBIT n 0 1'));
  assert.match(
    replies,
    /^-UNKNOWN .*\r\n\$1\r\n2\r\n-ERR unknown command 'setbit'; Synod does not implement it.*\r\n\+OK\r\n$/,
  );
  await close();
});

test('AUTH and roles apply, and revoking a token closes its connection', async () => {
  const access = new Authorizer([{ name: 'reader', role: 'read', token: digestOf('secret') }], 'test');
  const { port, server, close } = await serve(1, { access });
  const replies = await exchange(port, pipeline('GET a', 'AUTH wrong', 'AUTH secret', 'GET a', 'SET a 1', 'FLUSHALL'));
  assert.match(replies, /^-NOAUTH .*\r\n-WRONGPASS .*\r\n\+OK\r\n\$-1\r\n-NOPERM .*\r\n-NOPERM .*\r\n\+OK\r\n$/);
  assert.match(await exchange(port, '*1\r\n$5000\r\n'), 'longer than 4096 bytes');
  const socket = connect(port, host);
  socket.write(encode(['AUTH', 'secret']));
  await once(socket, 'data');
  server.renewAccess(new Authorizer([], 'test'));
  assert.is((await socket.toArray()).join(''), '', 'an error that answers no command would crash ioredis');
  await close();
});

test('a POST, an oversized length and an unfinished request end the connection', async () => {
  const { port, server, close } = await serve(1, { limits: { sweepMs: 10, stallMs: 200 } });
  assert.match(await exchange(port, `POST / HTTP/1.1\r\n\r\n${pipeline('SET a 1')}`), /^-ERR Protocol error.*\r\n$/);
  assert.match(await exchange(port, '*1\r\n$999999999\r\n'), 'the request is longer');
  assert.match(await exchange(port, '*2\r\n$3\r\nGET'), 'was not complete');
  assert.is(await exchange(port, pipeline('GET a')), '$-1\r\n+OK\r\n');
  await until(() => server.heldBytes === 0);
  await close();
});

test('TLS requires a certificate, unless there is an access file and the client has a token', async () => {
  const certificates = await TestCertificates.make();
  const files = await certificates.node(1);
  const [ca, cert, key] = [files.ca, files.certificate, files.key].map((path) => readFileSync(path));
  certificates.remove();
  const ping = async (port: number, identity: object, password = ''): Promise<string> => {
    const tls = { ca, checkServerIdentity: () => undefined, ...identity };
    const client = new Redis({ host, port, tls, password, retryStrategy: null }).on('error', () => {});
    return client
      .ping()
      .catch(() => 'refused')
      .finally(() => client.disconnect());
  };
  const mutual = await serve(1, {}, { ca, cert, key });
  assert.equal([await ping(mutual.port, { cert, key }), await ping(mutual.port, {})], ['PONG', 'refused']);
  const access = new Authorizer([{ name: 'app', role: 'read', token: digestOf('secret') }], '');
  const guarded = await serve(1, { access }, { ca, cert, key });
  const attempts = [ping(guarded.port, {}, 'secret'), ping(guarded.port, { cert, key }), ping(guarded.port, {})];
  assert.equal(await Promise.all(attempts), ['PONG', 'PONG', 'refused']);
  await Promise.all([mutual.close(), guarded.close()]);
});

test('many clients are served up to the connection limit, and a silent one must authenticate in time', async () => {
  const connectionsMax = effort(100, 1000);
  const { port, close } = await serve(1, { limits: { connectionsMax } });
  const sockets = Array.from({ length: connectionsMax }, () => connect(port, host).setEncoding('latin1'));
  const replies = sockets.map(async (socket) => {
    socket.write(encode(['INCR', 'n']));
    return (await once(socket, 'data'))[0];
  });
  assert.is(new Set(await Promise.all(replies)).size, connectionsMax);
  assert.is(await exchange(port, ''), '-ERR max number of clients reached\r\n');
  for (const socket of sockets) socket.destroy();
  await close();
  const guarded = await serve(1, { access: new Authorizer([], ''), limits: { sweepMs: 10, authMs: 50 } });
  assert.is(await exchange(guarded.port, ''), '');
  assert.equal(guarded.server.samples().at(-1)?.labels, { reason: 'unauthenticated' });
  await guarded.close();
});

test('the parser gives the same result for any chunking of valid or damaged input', async () => {
  const parse = (input: Buffer, step: number): unknown[] => {
    const [parser, requests] = [new RequestParser(), [] as unknown[]];
    try {
      for (let at = 0; at < input.length; at += step)
        for (parser.push(input.subarray(at, at + step)); parser.next(4096); parser.consume())
          requests.push(Array.from({ length: parser.count }, (_, i) => parser.argument(i).toString('latin1')));
    } catch (error) {
      assert.instance(error, ProtocolError);
      requests.push('error');
    }
    return requests;
  };
  const requests = fc.array(fc.array(fc.string(), { minLength: 1 }), { minLength: 1 });
  const property = fc.property(
    requests,
    fc.integer({ min: 1, max: 40 }),
    fc.nat(),
    fc.nat(255),
    (sent, step, at, byte) => {
      const input = Buffer.from(sent.map(encode).join(''));
      assert.equal(parse(input, step), sent);
      const damaged = Buffer.from(input);
      damaged[at % input.length] = byte;
      assert.equal(parse(damaged, step), parse(damaged, input.length));
    },
  );
  await fc.assert(property, { seed: 1, numRuns: effort(300, 3000) });
});

test.run();
