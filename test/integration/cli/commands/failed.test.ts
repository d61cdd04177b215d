/** `synod failed` against a cluster with roles. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { defineMachine, refusal } from '../../../../src/index.ts';
import { Authorizer, digestOf } from '../../../../src/server/auth.ts';
import { HttpServer } from '../../../../src/server/http/server.ts';
import { queue } from '../../../../src/store/recipes/queue.ts';
import { openTestCluster } from '../../../../src/testing/index.ts';
import { runCli } from '../../../support/run-cli.ts';
import { until } from '../../../support/until.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: the machine has no types
type Any = any;

const timeoutMs = 120_000;
const test = suite('cli/commands/failed');

function note(state: Any, entry: unknown): void {
  if (state.get('log') === undefined) throw refusal('CLOSED');
  state.put('log', [...state.get('log'), entry]);
}

const machine: Any = defineMachine({
  state: 'store',
  apply: {
    open: (state: Any) => state.put('log', []),
    start(_state: Any, { count, name = 't' }: Any, { setTimer, send }: Any) {
      for (let n = 0; n < count; n++) {
        setTimer(`${name}${n}`, 1000, { n });
        send('bob', { type: 'note', n });
      }
    },
  },
  onMessage: { note: (state: Any, { n }: Any) => note(state, n) },
  onTimer: (state: Any, { value }: Any) => note(state, value.n),
  query: (state: Any) => state.get('log'),
});

const success = (stdout: string) => ({ code: 0, stdout, stderr: '' });

async function serve(options: object) {
  const db: Any = await openTestCluster({ shards: 4, timeoutMs, ...options });
  const entries = (['read', 'write'] as const).map((role) => ({ name: role, role, token: digestOf(role) }));
  const [listen, access] = [{ host: '127.0.0.1', port: 0 }, new Authorizer(entries, 'synod')];
  const server = await HttpServer.open({
    target: db.inBytes ?? db,
    payloadBytesMax: 1 << 16,
    timeoutMs,
    listen,
    access,
  });
  db.on('warning', () => {});
  const run = (role: string, ...args: string[]) =>
    runCli(['failed', ...args, '--url', server.url, '--timeout', `${timeoutMs}`], {
      environment: { SYNOD_TOKEN: role },
    });
  async function fail(key: string, command: object): Promise<void> {
    await db.propose(key, { type: 'start', ...command });
    await db.advance(1000);
    await db.delivered();
  }
  return { db, run, fail, [Symbol.asyncDispose]: () => server.close().then(() => db.close()) };
}

test("a reader lists them with users' text escaped, and a writer retries or removes one by either form of its id", async () => {
  await using served = await serve({ machine });
  const { db, run, fail } = served;
  await fail('a\nn', { count: 1, name: '\u202e' });
  const rows = (await run('read', 'list')).stdout
    .trimEnd()
    .split('\n')
    .map((line) => line.split('\t'));
  assert.equal(
    rows.map(([, kind, , ...rest]) => [kind, ...rest]),
    [
      ['timer', 'CLOSED', '"a\\nn"', '"\\u202e0"', '{"n":0}'],
      ['message', 'CLOSED', '"a\\nn"', 'bob', '{"type":"note","n":0}'],
    ],
  );
  const message = JSON.parse((await run('read', 'list', '--only', 'messages', '--json')).stdout);
  assert.equal(
    [message.kind, message.id, message.to, message.command.value],
    ['message', `${rows[1][0]}:a\nn`, 'bob', { type: 'note', n: 0 }],
  );

  const refused = await run('read', 'remove', '--all');
  assert.equal([refused.code, /ERR_SYNOD_ACCESS/.test(refused.stderr)], [1, true]);
  await db.propose('a\nn', { type: 'open' });
  assert.equal(await run('write', 'retry', rows[0][0]), {
    code: 0,
    stdout: 'retried 1 timer, 0 messages and 0 jobs\n',
    stderr: '',
  });
  await db.advance(1);
  assert.equal(await db.read('a\nn', null), [0]);
  assert.equal(JSON.parse((await run('write', 'remove', message.id, '--json')).stdout), {
    removed: { timers: 0, messages: 1, jobs: 0 },
  });
  for (const id of [rows[0][0], message.id]) assert.is((await run('write', 'retry', id)).code, 5);
  assert.equal(await run('read', 'list'), { code: 0, stdout: '', stderr: '' });
});

test('--all covers every shard once, although they fail again, and keeps the order of messages', async () => {
  await using served = await serve({ machine });
  const { db, run, fail } = served;
  const others = ['cy', 'di', 'ed'];
  assert.ok(new Set(others.map((key) => db.shardOf(key))).size > 1);
  await fail('ann', { count: 300 });
  await db.propose('bob', { type: 'open' });
  assert.equal(
    await run('write', 'retry', '--all', '--only', 'messages'),
    success('retried 0 timers, 300 messages and 0 jobs\n'),
  );
  await db.delivered();
  assert.equal(await db.read('bob', null), [...Array(300).keys()]);
  for (const key of others) await fail(key, { count: 1 });
  assert.equal(await run('write', 'retry', '--all'), success('retried 303 timers, 0 messages and 0 jobs\n'));
  await db.advance(1);
  assert.equal(await run('write', 'remove', '--all'), success('removed 303 timers, 0 messages and 0 jobs\n'));
  assert.equal(await run('read', 'list'), success(''));
});

test('it needs exactly one of an id and --all, and timers need a store-backed machine', async () => {
  await using served = await serve({});
  const cases: [string[], RegExp][] = [
    [['retry'], /either an id .* or --all/],
    [['remove', 'f'.repeat(32), '--all'], /either an id .* or --all/],
    [['retry', 'x\x1b'], /expected an id from synod failed list, got 'x\\u001b'/],
    [['list', '--only', 'timers'], /Only a machine with state: 'store'/],
  ];
  for (const [args, text] of cases) {
    const { code, stderr } = await served.run('write', ...args);
    assert.equal([code, text.test(stderr)], [2, true], stderr);
  }
});

test('jobs are listed, retried and removed without a machine, and only a stuck group is reported', async () => {
  await using served = await serve({});
  const { db, run } = served;
  const stop = new AbortController();
  const done: string[] = [];
  const broken = new Set(['head', "it's", 'lone']);
  function work({ value }: Any): void {
    if (broken.has(value)) throw new Error('the archive\tis away');
    done.push(value);
  }
  const [archive, mails] = [queue(db, 'archive: 1'), queue(db, 'mails', { attemptsMax: 1 })];
  for (const id of ['head', 'next']) await archive.add(id, { id, group: 'ann' });
  for (const id of ["it's", 'after']) await archive.add(id, { id, group: 'bob' });
  await mails.add('lone', { id: 'lone' });
  const workers = [archive, mails].map((jobs) => jobs.process(work, { signal: stop.signal, onError() {} }));
  const stuck = (): number =>
    db.status().shards.reduce((sum: number, { replicas }: Any) => sum + replicas[0].stuckGroups, 0);
  const list = async (): Promise<string[]> => (await run('read', 'list')).stdout.trimEnd().split('\n').sort();
  await until(async () => (await mails.status()).failed === 1);
  assert.is(stuck(), 0);
  await until(async () => {
    await until(async () => (await archive.delayed()) === 2);
    if (stuck() === 2) return true;
    await db.advance(600_000);
    return false;
  });
  assert.match(db.metrics(), /^synod_replica_stuck_groups\{.*\} 2$/m);
  await until(async () => !(await list()).join().includes('not recorded'));
  const rows = (await list()).map((line) => line.split('\t'));
  assert.equal(
    rows.map((row) => row.slice(0, 5)),
    [
      ['job:archive%3A%201:head', 'job', 'repeating', 'archive: 1', 'ann'],
      ['job:archive%3A%201:it%27s', 'job', 'repeating', 'archive: 1', 'bob'],
      ['job:mails:lone', 'job', 'failed', 'mails', ''],
    ],
  );
  for (const row of rows) assert.equal([row.length, /the archive.+is away/.test(row[5])], [7, true], row.join());
  assert.match((await run('write', 'remove', '--all')).stderr, 'Add --only jobs');
  assert.is((await run('write', 'remove', 'job:archive%3A%201:next')).code, 5, 'it only waits for its group');
  assert.is((await list()).length, 3);
  await until(async () => (await archive.delayed()) === 2);
  assert.equal(await run('write', 'remove', rows[1][0]), success('removed 0 timers, 0 messages and 1 job\n'));
  broken.clear();
  assert.equal(await run('write', 'retry', '--all'), success('retried 0 timers, 0 messages and 2 jobs\n'));
  await until(() => done.length === 4 && stuck() === 0);
  assert.equal(done.toSorted(), ['after', 'head', 'lone', 'next']);
  stop.abort();
  await Promise.all(workers);
});

test.run();
