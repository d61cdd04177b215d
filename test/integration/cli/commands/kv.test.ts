/** The kv commands against an endpoint with a real machine behind it, in processes of their own. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { PROTOCOL_LEVEL } from '../../../../src/base/rules.ts';
import { createMachine } from '../../../../src/machine/kv/machine.ts';
import { HttpServer } from '../../../../src/server/http/server.ts';
import { kv } from '../../../../src/wire/kv/single-key.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';
import { serve } from '../../../support/kv-endpoint.ts';
import { MachineCalls } from '../../../support/machine-calls.ts';
import { type CliResult, runCli } from '../../../support/run-cli.ts';
import { FakeTarget } from '../../../unit/handles/fake-target.ts';

const test = suite('cli/commands/kv');

const target = new FakeTarget();
let endpoint: HttpServer;
test.before(async () => {
  const listen = { host: '127.0.0.1', port: 0 };
  endpoint = await HttpServer.open({ target, listen, payloadBytesMax: 10_000, timeoutMs: 1000 });
});
test.before.each(() => {
  const store = createMachine({ groupId: 0, replicaIndex: 0 });
  store.useLatestStore(0, 0);
  const machine = new MachineCalls(store);
  target.answer = async (bytes) =>
    target.calls.at(-1)?.startsWith('read') ? machine.query(bytes) : machine.apply(bytes);
});
test.after(() => endpoint.close());

const run = (args: string[], input?: string): Promise<CliResult> =>
  runCli(args, { environment: { SYNOD_URL: endpoint.url }, ...(input === undefined ? {} : { input }) });

test('put, get and delete a key', async () => {
  assert.equal(await run(['put', 'k', 'hello']), { code: 0, stdout: 'revision 1\n', stderr: '' });
  assert.equal(await run(['get', 'k']), { code: 0, stdout: 'hello\n', stderr: '' });
  assert.is((await run(['get', 'k', '--raw'])).stdout, 'hello');
  assert.is((await run(['delete', 'k'])).code, 0);
  assert.equal(await run(['get', 'k']), { code: 5, stdout: '', stderr: 'synod: k: no such key\n' });
  assert.is((await run(['delete', 'k'])).code, 5);
});

test('--json prints the result as one line', async () => {
  assert.equal(JSON.parse((await run(['put', 'k', 'ff', '--hex', '--json'])).stdout), {
    key: 'k',
    status: 'ok',
    revision: 1,
    number: null,
  });
  assert.equal(JSON.parse((await run(['get', 'k', '--json'])).stdout), {
    key: 'k',
    found: true,
    revision: 1,
    value: { text: null, base64: '/w==' },
  });
  const absent = await run(['get', 'other', '--json']);
  assert.is(absent.code, 5);
  assert.equal(JSON.parse(absent.stdout), { key: 'other', found: false, revision: 0, value: null });
});

test('a value comes from the standard input, and may be empty', async () => {
  assert.is((await run(['put', 'k'], 'line\n')).code, 0);
  assert.is((await run(['get', 'k', '--raw'])).stdout, 'line\n');
  assert.is((await run(['put', 'k', ''])).code, 0);
  assert.equal(await run(['get', 'k', '--raw']), { code: 0, stdout: '', stderr: '' });
});

test('a failed --if-revision exits with 5 and shows the current revision', async () => {
  assert.is((await run(['put', 'k', 'a', '--if-revision', '0'])).code, 0);
  const again = await run(['put', 'k', 'b', '--if-revision', '0']);
  assert.equal(again, { code: 5, stdout: '', stderr: 'synod: k: has a different revision (revision 1)\n' });
  assert.is((await run(['put', 'k', 'b', '--if-revision', '1'])).stdout, 'revision 2\n');
  assert.is((await run(['put', 'k', 'b', '--if-revision', '2', '--ttl', '5'])).code, 2);
});

test('increment adds to decimal and binary numbers and rejects other values', async () => {
  assert.is((await run(['increment', 'n'])).stdout, '1\n');
  assert.is((await run(['increment', 'n', '41'])).stdout, '42\n');
  assert.is((await run(['increment', 'n', '--', '-2'])).stdout, '40\n');
  assert.is((await run(['increment', 'n', 'many'])).code, 2);
  await run(['put', 'n', '5']);
  assert.is((await run(['increment', 'n', '--', '-1'])).stdout, '4\n');
  assert.is((await run(['get', 'n'])).stdout, '4\n');
  await target.propose('old', kv.increment('old', 6));
  assert.is((await run(['increment', 'old'])).stdout, '7\n');
  await run(['put', 'n', 'five']);
  assert.match((await run(['increment', 'n'])).stderr, /is not a number/);
});

test('increment writes no binary number to a shard whose store refuses the command', async () => {
  const machine = new MachineCalls(createMachine({ groupId: 0, replicaIndex: 0 }));
  target.answer = async (bytes) => machine.apply(bytes);
  assert.match((await run(['increment', 'n'])).stderr, 'ERR_SYNOD_UPGRADING');
  assert.is(kv.decodeReply(machine.query(kv.get('n'))).status, 'notFound');
});

test('a reply from a machine other than kv is reported as a usage error', async () => {
  target.answer = async () => Uint8Array.of(1, 2);
  const { code, stderr } = await run(['get', 'k']);
  assert.is(code, 2);
  assert.match(stderr, /machine is not kv/);
});

test("the commands reach the store beside a user's machine, and never that machine", async () => {
  const beside = await serve(new KvCluster(2, true, true));
  const own = (): Uint8Array[] =>
    ['0', '1', 'k', 'n'].map((key) => beside.cluster.query(key, new Uint8Array(1)).slice());
  const before = own();
  const outputs: string[] = [];
  for (const line of ['put k v', 'get k', 'increment n 5', 'delete k'])
    outputs.push((await runCli([...line.split(' '), '--url', beside.url])).stdout.replace(/revision \d+/, 'ok'));
  await beside.endpoint.close();
  assert.equal(outputs, ['ok\n', 'v\n', '5\n', 'ok\n']);
  assert.equal(own(), before);
});

test("a write that gets a proxy's 504 is sent once and exits with 4, and a read exits with 3", async () => {
  const posts: string[] = [];
  let level = PROTOCOL_LEVEL;
  const proxy = createServer(({ method, url = '' }, response) => {
    if (method === 'POST') posts.push(url.split('?')[0]);
    if (method === 'POST') response.writeHead(504).end('<h1>504</h1>');
    else response.end(JSON.stringify({ shards: 1, level }));
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  const url = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}/staging/`;
  const codes: unknown[] = [];
  for (const line of ['put k v', 'increment n', 'get k'])
    codes.push((await runCli([...line.split(' '), '--url', url])).code);
  level -= 1;
  const early = await runCli(['put', 'k', 'v', '--url', url]);
  proxy.close().closeAllConnections();
  assert.equal(codes, [4, 4, 3]);
  assert.match(early.stderr, 'Upgrade the nodes first');
  assert.equal(posts, ['/staging/encoded/propose', '/staging/encoded/propose', '/staging/encoded/read']);
});

test('each command has help and requires a key', async () => {
  for (const command of ['get', 'put', 'delete', 'increment']) {
    const { code, stdout } = await run([command, '--help']);
    assert.is(code, 0);
    assert.match(stdout, new RegExp(`^Usage: synod ${command} \\[options\\] <key>[\\s\\S]*Exit codes:`));
    assert.match((await run([command])).stderr, /^synod: .*missing required argument 'key'/);
  }
});

test.run();
