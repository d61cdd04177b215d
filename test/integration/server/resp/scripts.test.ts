/** Lua scripts: a seeded comparison with redis-server, atomicity under contention, limits and access. */
import { createHash } from 'node:crypto';
import { connect } from 'node:net';
import { setImmediate as turn } from 'node:timers/promises';
import * as fc from 'fast-check';
import { Redis } from 'ioredis';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { ReadOptions } from '../../../../src/api/options.ts';
import { SynodError } from '../../../../src/base/errors.ts';
import { Authorizer, digestOf } from '../../../../src/server/auth.ts';
import { decimalSum } from '../../../../src/server/resp/decimal-sum.ts';
import { mayGrow } from '../../../../src/wire/kv/encode.ts';
import { effort } from '../../../support/effort.ts';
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

const test = suite('server/resp/scripts');
const withRedis = HAS_REDIS ? test : test.skip;

test.after.each(closeEndpoints);

const sha1 = (text: string): string => createHash('sha1').update(text, 'latin1').digest('hex');
const run = (script: string, ...keys: string[]): string[] => ['EVAL', script, `${keys.length}`, ...keys];
const INCREMENT = "local n = (redis.call('GET', KEYS[1]) or 0) + 1; redis.call('SET', KEYS[1], n); return n";

const SCRIPTS = [
  ...`3.7|-0.5|2^53|nil|true|false|'a\\0\\255'|{1,'a',{false,true},nil,2}|{ok='fine'}|{err='MY error'}|KEYS|#ARGV|
redis.status_reply('S')|redis.error_reply('E x')|redis.sha1hex('')|cjson.encode({1,{a=2}})|cjson.decode('[1,"x"]')|
cmsgpack.pack(1,'a')|bit.band(7,5)|struct.pack('>I2',258)|tostring(1/3)|
nothing|1+{}|redis.call()|redis.call('GET')|redis.call('MULTI')|redis.call('GET',{})|
{redis.pcall('NOPE').err}|string.gsub('a-b','-','+')|false,'denied'|...|redis.call('ECHO',1700000000123456)|redis.call('ECHO',0.1)|redis.call('ECHO',1e21)|
redis.pcall('ECHO',123456789012345)|#redis.call('TIME')|redis.replicate_commands()|type(redis.pcall('GET'))|
redis.call('GET','none')==false|redis.call('SET','a',1).ok|error('boo')|+`
    .split(/\|\n?/)
    .map((expression) => `return ${expression}`),
  'x = 1',
  'return',
  'return 1 -- a comment',
  ...['_G.tonumber', 'redis.call', 'string.format', 'struct.pack'].map((name) => `${name} = nil`),
  `local r = {}
  for _, spec in ipairs({'', '20', '-20', '020', '+', ' ', '#', '.16', '+020.16', '-#020'}) do
    for kind in ('diuxXo'):gmatch('.') do
      for _, n in ipairs({7, 2^31, 2^32 + 10, '1700000000123', 2^53 + 2.5}) do
        r[#r + 1] = ('%%%s<%' .. spec .. kind .. '>'):format('s', n)
      end
    end
    r[#r + 1] = string.format('%' .. spec .. 'd', -1700000000123.5)
  end
  return r`,
  "return {tonumber('ffffffffff', 16), tonumber(' 0xFFFFFFFF ', 16), tonumber('zzzzzzzzz', 36), tonumber('4294967295')}",
  `local r = {}
  for _, layout in ipairs({'>I8', '<i8', 'l', '>L', 'T', '>i6', 'I5', 'i16', '!xi8', '!4 x>lx'}) do
    for _, n in ipairs({5, 2^32 + 10.5, '170000000012', layout:find('[il][^1]') and -1700000000123 or 0}) do
      local text = struct.pack(layout, n)
      r[#r + 1] = {text, struct.size(layout), struct.unpack(layout, '12345678' .. text, 9)}
    end
  end
  return r`,
  "return {struct.unpack('dLc0sBLc0', struct.pack('dLc0sBLc0', 1, 2, 'ab', 'c', 3, 0, ''))}",
  "local a = 1\nstruct.unpack('L', 'abc')",
  "return redis.error_reply('My error')",
  ...["string.format('%d', nil)", 'tonumber()', "struct.pack('i')"].map((call) => `local a = 1\n${call}`),
  "return {pcall(function() redis.call('INCRBY', 'a', 0.5) end)}",
  "local a = 1\nredis.call('INCRBY', 'a', 0.5)\nreturn redis.call('PING')",
  "local a = 1\nredis.call('GET', {})",
  "redis.call('SET', 'a', '9223372036854775807') return redis.pcall('INCR', 'a')",
  'redis.setresp(3) return {{double=1.5}, {map={a=1}}, {set={a=true}}, true, false}',
  ...['', 'redis.setresp(3) ', 'redis.setresp(3) redis.setresp(2) '].flatMap((start) =>
    [
      '{map={left=3}}',
      '{double=1.5}',
      '{set={a=true}}',
      "{big_number='12345678901234567890\\r\\n'}",
      "{verbatim_string={format='md', string='a\\r\\nb'}}",
      "{1, true, {map={a={false, {double=2}}}}, {ok='fine'}, {map=1}}",
      'false',
    ].map((value) => `${start}return ${value}`),
  ),
  'return {(pcall(redis.setresp, 4)), true}',
  "return {pcall(redis.call, 'GET')}",
  "redis.call('SET', 'a', 'kept')\nreturn redis.call('INCR', 'a')",
  "redis.call('SET', 'b', 1, 'PX', 5000) return {redis.call('TTL', 'b'), redis.call('PERSIST', 'b')}",
];

withRedis('seeded scripts get the same replies as from redis-server', async () => {
  const { port, stop } = await startRedis();
  const ours = await serve();
  // Whether a key has an expiry is compared, but not the remaining time.
  const expiry = "return {math.min(redis.call('PTTL', KEYS[1]), 0), redis.call('GET', KEYS[1])}";
  // Redis's conversion of the Lua number 2^63 depends on the processor.
  const command = commandLine(FORMS.filter((form) => !/ [GL]T$/.test(form))).map((line) =>
    line.replace(/9223\d+/g, '4503599627370496'),
  );
  const call = fc.tuple(fc.constantFrom('call', 'pcall', 'pcall'), command).map(([how, line]) => {
    const words = line.split(' ').map((word) => `'${word}'`);
    return `r[#r + 1] = redis.${how}(${words})`;
  });
  const script = fc
    .tuple(
      fc.array(call, { maxLength: 6 }),
      fc.subarray(['a', 'b', 'c\xff']),
      fc.constantFrom('EVAL', 'EVAL', 'EVAL_RO'),
    )
    .map(([calls, keys, name]) => [name, ...run(`local r = {}\n${calls.join('\n')}\nreturn r`, ...keys).slice(1)]);
  const any = fc.oneof({ arbitrary: script, weight: 3 }, command, fc.constantFrom(run(expiry, 'a'), run(expiry, 'b')));
  // WATCH does not notice a key that is created and deleted again, so only simple commands run before MULTI.
  const transaction = fc
    .tuple(
      fc.constantFrom('WATCH a', 'PING'),
      commandLine(['SET k n', 'GET k', 'DEL k k', 'PERSIST k']),
      fc.array(any, { maxLength: 3 }),
    )
    .map(([watch, between, queued]) => [watch, between, 'MULTI', ...queued, 'EXEC', 'UNWATCH']);
  const steps = fc.array(fc.oneof({ arbitrary: any.map((one) => [one]), weight: 5 }, transaction), { minLength: 10 });
  const compare = async (hello: string, lines: (string | string[])[]): Promise<void> => {
    const input = pipeline(hello, 'FLUSHALL', ...lines);
    const [actual, expected] = await Promise.all([exchange(ours.port, input), exchange(port, input)]);
    assert.fixture(actual.slice(actual.indexOf('+OK')), expected.slice(expected.indexOf('+OK')), JSON.stringify(lines));
  };
  const sha = sha1('return 7');
  const cache = [`EVALSHA ${sha} 0`, ['SCRIPT', 'LOAD', 'return 7'], `EVALSHA_RO ${sha.toUpperCase()} 0`];
  const broken = [['SCRIPT', 'LOAD', 'return +'], `SCRIPT EXISTS ${sha} ${sha1('return +')}`, 'EVAL x 1', 'EVAL x -1'];
  try {
    for (const hello of ['HELLO 2', 'HELLO 3'])
      await compare(hello, ['SCRIPT FLUSH', ...cache, ...broken, ...SCRIPTS.map((one) => run(one))]);
    const property = fc.property(steps, fc.constantFrom('HELLO 2', 'HELLO 3'), (lines, hello) =>
      compare(hello, ['SELECT 0', ...lines.flat(), run(expiry, 'a'), run(expiry, 'b'), run(expiry, 'c\xff')]),
    );
    // This reporter keeps the original error as the cause, so that uvu can show how the replies differ.
    await fc
      .assert(property, { seed: 1, numRuns: effort(25, 150), endOnFailure: true, plugins: [fc.defaultReporter()] })
      .catch((error) => Promise.reject(error.cause ?? error));
  } finally {
    stop();
  }
});

test('a script never stores a rounded or truncated number', async () => {
  const { port } = await serve();
  const scripts = [
    "return redis.call('ECHO', ARGV[1] + 2^-20)",
    "return string.format('%d', ARGV[1] * 1000)",
    "return (struct.unpack('>I8', struct.pack('>I8', ARGV[1] * 1000)))",
  ];
  const replies = await exchange(port, pipeline(...scripts.map((one) => [...run(one), '1700000000'])));
  assert.is(replies, '$17\r\n1700000000.000001\r\n$13\r\n1700000000000\r\n:1700000000000\r\n+OK\r\n');
});

test('a script that changes the settings of a library does not affect the next one', async () => {
  const { port } = await serve();
  const print = 'return cjson.encode({1234.56, {{1}}}) .. tostring(pcall(cjson.encode, {[100] = 1}))';
  const change = 'cjson.encode_number_precision(2) cjson.encode_sparse_array(true)';
  const scripts = [print, `${change} ${print}`, print, "cjson.encode_max_depth(1) error('stop')", print];
  const replies = (await exchange(port, pipeline(...scripts.map((one) => run(one))))).match(/^\[.*/gm);
  const usual = '[1234.56,[[1]]]false';
  assert.equal([...(replies ?? [])], [usual, '[1.2e+03,[[1]]]true', usual, usual]);
  const draw = run('return math.random(1e9)');
  const draws = await exchange(port, pipeline(run('math.randomseed(1)'), draw, run('math.randomseed(1)'), draw));
  assert.is(new Set(draws.match(/^:\d+/gm)).size, 2);
});

test('a commit that is dropped with one connection is repeated for the scripts of the others', async () => {
  const { port, target, server } = await serve();
  await exchange(port, pipeline(run(INCREMENT, 'n')));
  const propose = target.propose.bind(target);
  const commits: { pass(): void; drop(): void }[] = [];
  target.propose = (...call) =>
    new Promise((resolve, reject) => {
      const drop = () => reject(new SynodError('ERR_SYNOD_ABORTED', 'Dropped.'));
      commits.push({ pass: () => resolve(propose(...call)), drop });
    });
  const first = exchange(port, pipeline(run(INCREMENT, 'n')));
  await until(() => commits.length === 1);
  // These two wait for the first, and then share a commit.
  const { requests } = server;
  const leaving = connect(port, host).setEncoding('latin1');
  leaving.end(encode(run("redis.call('SET', KEYS[1], 100)", 'n')));
  const staying = exchange(port, pipeline(run(INCREMENT, 'n')));
  await until(() => server.requests === requests + 2);
  commits[0].pass();
  await until(() => commits.length === 2);
  target.propose = propose;
  commits[1].drop();
  assert.equal([await first, await staying], [':2\r\n+OK\r\n', ':3\r\n+OK\r\n']);
  assert.match((await leaving.toArray()).join(''), /^-TRYAGAIN .*nothing was changed/);
});

test('formatting small numbers takes few steps', async () => {
  const { port } = await serve(1, { limits: { scriptMs: 60_000 } });
  const script = "for i = 1, 20000 do string.format(('%d '):rep(16), unpack(ARGV)) end return 1";
  assert.is(await exchange(port, pipeline([...run(script), ...'0123456789012345'])), ':1\r\n+OK\r\n');
});

test('INCRBYFLOAT adds decimals exactly, and keeps the expiry', async () => {
  const sums = [decimalSum('0.1', '0.2'), decimalSum('5.0e3', '2e2'), decimalSum('-1', '1'), decimalSum('0', '-1e-17')];
  assert.equal(sums, ['0.3', '5200', '0', '-0.00000000000000001']);
  for (const text of ['', ' 1', '.', '1e', 'nan', '1e99999999'])
    assert.throws(() => decimalSum(text, '1'), /valid float/);
  const { port } = await serve();
  const replies = await exchange(port, pipeline('SELECT 3', 'SET f 10.5 EX 9999', 'INCRBYFLOAT f 0.1', 'PERSIST f'));
  assert.is(replies, '+OK\r\n+OK\r\n$4\r\n10.6\r\n:1\r\n+OK\r\n');
});

test('50 callers at three nodes increment one key, and the slowest node is not starved', async () => {
  const near = await serve();
  const nodes = [near, await serve(near.cluster), await serve(near.cluster)];
  const [far] = nodes.slice(-1);
  // The far node's commit is always overtaken: it waits until another one has been applied.
  const propose = far.target.propose.bind(far.target);
  let isLoaded = true;
  far.target.propose = async (...call) => {
    for (const seen = near.cluster.commands; isLoaded && near.cluster.commands < seen + 2;) await turn();
    return propose(...call);
  };
  const clients = Array.from({ length: 50 }, (_, i) => new Redis(nodes[i < 5 ? 2 : i % 2].url));
  const counts: unknown[] = [];
  const callers = clients.map(async (client, i) => {
    for (let n = 0; i < 5 ? n < 3 : isLoaded; n++) counts.push(await client.eval(INCREMENT, 1, 'n'));
  });
  await Promise.all(callers.slice(0, 5)).finally(() => (isLoaded = false));
  await Promise.all(callers);
  assert.is(new Set(counts).size, counts.length);
  assert.is(await clients[0].get('n'), `${counts.length}`);
  assert.equal(await clients[0].keys('*'), ['n']);
  for (const client of clients) client.disconnect();
});

test('a script starts again if a key or its expiry changes before the commit', async () => {
  const { port, target, cluster } = await serve();
  const other = await serve(cluster);
  await exchange(port, pipeline('SET n 1'));
  const propose = target.propose.bind(target);
  const interfere = (line: string): void => {
    target.propose = async (key, command) => {
      if (mayGrow(command)) {
        target.propose = propose;
        await exchange(other.port, pipeline(line));
      }
      return propose(key, command);
    };
  };
  interfere('SET n 10');
  assert.is(await exchange(port, pipeline(run(INCREMENT, 'n'))), ':11\r\n+OK\r\n');
  interfere('EXPIRE n 9999');
  const copyTtl = "redis.call('SET', 'ttl', math.min(redis.call('TTL', KEYS[1]), 7))";
  assert.is(await exchange(port, pipeline(run(copyTtl, 'n'), 'GET ttl')), '$-1\r\n$1\r\n7\r\n+OK\r\n');
  target.lostAnswers = 1;
  assert.match(await exchange(port, pipeline(run(INCREMENT, 'n'), 'GET n')), /^-UNKNOWN .*\r\n\$2\r\n12\r\n/);
});

test('a script whose commit lost both its race and its reply is not reported as applied', async () => {
  const { port, target, cluster } = await serve();
  const other = await serve(cluster);
  await exchange(port, pipeline('SET n 1'));
  const propose = target.propose.bind(target);
  target.propose = async (...call) => {
    await exchange(other.port, pipeline('SET n 10'));
    await propose(...call);
    throw new SynodError('ERR_SYNOD_REPLY_EVICTED', 'The reply is no longer stored.');
  };
  assert.match(await exchange(port, pipeline(run(INCREMENT, 'n'), 'GET n')), /^-UNKNOWN .*\r\n\$2\r\n10\r\n/);
});

test('a script that only reads does not answer from a stale replica', async () => {
  const { port, target } = await serve();
  await exchange(port, pipeline('SET role admin'));
  const read = target.read.bind(target);
  let stale: Uint8Array | undefined;
  target.read = async (key, query, options) =>
    (options as ReadOptions)?.consistency === 'session' ? (stale ??= await read(key, query)) : read(key, query);
  const get = run("return redis.call('GET', KEYS[1])", 'role');
  assert.is(await exchange(port, pipeline(get, 'SET role guest', get)), '$5\r\nadmin\r\n+OK\r\n$5\r\nguest\r\n+OK\r\n');
});

test('pipelined scripts share commits, keep their order, and are split if they do not fit', async () => {
  const { port, cluster } = await serve();
  const append = (i: number) =>
    run(
      `redis.call('SET', KEYS[1], string.rep('x', 9000)) ${INCREMENT.replaceAll('KEYS[1]', 'KEYS[2]')}`,
      `k${i}`,
      'n',
    );
  const replies = await exchange(port, pipeline(...Array.from({ length: 40 }, (_, i) => append(i)), 'DBSIZE'));
  assert.is(replies, `${Array.from({ length: 41 }, (_, i) => `:${i + 1}\r\n`).join('')}+OK\r\n`);
  assert.ok(cluster.commands < 20, `${cluster.commands}`);
});

test('a script that exceeds a limit writes nothing, and its neighbors succeed', async () => {
  const { port } = await serve(2, { limits: { scriptMs: 20_000 } });
  const excesses: [string, RegExp][] = [
    ['while true do end', /steps/],
    ["local s = 'x' while true do s = s .. s end", /memory/],
    // This depth overwrites the runtime's static data without causing a trap.
    ["local function f(n) return n > 0 and string.gsub('a', 'a', function() f(n - 1) end) end f(50)", /stack/],
    ["return string.rep('x', 2e6)", /reply exceeds/],
    ["pcall(redis.call, 'SET', '{n}big', string.rep('x', 1e5))", /payloadBytesMax/],
    ["for i = 1, 1e4 do redis.pcall('SET', '{n}' .. i, '') end", /4096 keys/],
    ["for i = 1, 99 do redis.pcall('SET', i, '') end", /^-CROSSSLOT/],
    ["redis.call('RPUSH', 'list', 1)", /^-ERR unknown command 'rpush'.*nothing was written/],
    ["local i = 0 while redis.call('GET', '{n}chain' .. i) do i = i + 1 end", /pass them in KEYS/],
  ];
  await exchange(port, pipeline(...Array.from({ length: 40 }, (_, i) => `SET {n}chain${i} 1`)));
  for (const [script, error] of excesses) {
    const bad = run(`redis.call('SET', KEYS[1], 100) ${script}`, 'n');
    const replies = await exchange(port, pipeline('DEL n', run(INCREMENT, 'n'), bad, run(INCREMENT, 'n'), 'DBSIZE'));
    const [, first, failure, second, size] = replies.split('\r\n');
    assert.equal([first, second, size], [':1', ':2', ':41'], script);
    assert.match(failure, error);
  }
});

test('a script that evades the step count is ended by time', async () => {
  const { port } = await serve(1, { limits: { scriptMs: 300 } });
  const endless = run("redis.call('SET', 'x', 1) while true do pcall(function() while true do end end) end");
  const [failure, other] = await Promise.all([
    exchange(port, pipeline(endless, 'DBSIZE')),
    exchange(port, pipeline(run('return 1'))),
  ]);
  assert.match(failure, /^-ERR the script exceeded 300 ms; nothing was written\r\n:0\r\n/);
  assert.is(other, ':1\r\n+OK\r\n');
});

test('a script needs the roles of its commands, and reaches neither the host nor reserved keys', async () => {
  const roles = ['read', 'write'] as const;
  const access = new Authorizer(
    roles.map((role) => ({ name: role, role, token: digestOf(role) })),
    'test',
  );
  const { port } = await serve(1, { access });
  const attempt = async (role: string, line: string | string[]) =>
    (await exchange(port, pipeline(`AUTH ${role}`, line))).slice(5);
  assert.match(await attempt('write', run(INCREMENT, 'n')), /^:1/);
  assert.match(await attempt('read', run("return redis.call('GET', 'n')")), /^\$1\r\n1/);
  for (const line of [run(INCREMENT, 'n'), 'INCRBYFLOAT n 1', 'SCRIPT FLUSH'])
    assert.match(await attempt('read', line), /^-NOPERM/);
  assert.match(await attempt('write', run(`#!lua flags=no-writes\n${INCREMENT}`, 'n')), 'read-only scripts');
  assert.match(await attempt('write', run("redis.call('SET', '\\255synod\\0x', 1)")), 'are reserved');
  assert.match(await attempt('write', run('return 1', '\xffsynod\0x')), 'are reserved');
  for (const command of ["'FLUSHALL'", "'SELECT', 1", "'AUTH', 'x'", "'EVAL', '', 0"])
    assert.match(await attempt('write', run(`redis.call(${command})`)), 'not allowed from script');
  for (const name of ['os', 'io', 'require', 'loadfile', 'dofile', 'debug'])
    assert.match(await attempt('write', run(`return ${name}`)), 'nonexistent global');
});

test('on a full shard, a script that writes gets OOM and one that deletes succeeds', async () => {
  const { port, target } = await serve();
  await exchange(port, pipeline('SET lock mine'));
  const propose = target.propose.bind(target);
  target.propose = (key, command) =>
    mayGrow(command) ? Promise.reject(new SynodError('ERR_SYNOD_STATE_FULL', 'Full.')) : propose(key, command);
  const release = run("return redis.call('DEL', KEYS[1])", 'lock');
  assert.is(await exchange(port, pipeline(run(INCREMENT, 'n'), release)), '-OOM Full.\r\n:1\r\n+OK\r\n');
});

test.run();
