/** `synod status`: table, JSON, metrics, readiness, and waiting for it. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { HttpServer } from '../../../../src/server/http/server.ts';
import type { ServedStatus } from '../../../../src/server/served-handle.ts';
import { AssessedTarget } from '../../../support/assessed-target.ts';
import { type CliResult, runCli } from '../../../support/run-cli.ts';

const test = suite('cli/commands/status');

const PART = { shard: 0, error: undefined, role: 'follower', commands: 0, snapshot: { ageMs: -1 } };
const LINKS = [{ node: 1, state: 'up' }];
const READY = { id: 2, shards: [{ ...PART, leader: 1 }], workers: [], links: LINKS } as ServedStatus;
const UNREADY = { id: 2, shards: [{ ...PART, leader: 0 }], workers: [], links: LINKS } as ServedStatus;

let target: AssessedTarget;
let endpoint: HttpServer;
test.before.each(async () => {
  target = new AssessedTarget();
  target.state = READY;
  const listen = { host: '127.0.0.1', port: 0 };
  endpoint = await HttpServer.open({ target, listen, payloadBytesMax: 100, timeoutMs: 1000 });
});
test.after.each(() => endpoint.close());

const run = (...args: string[]): Promise<CliResult> => runCli(['status', ...args, '--url', endpoint.url]);

test('status prints a table, JSON or metrics', async () => {
  const { stdout } = await run();
  assert.match(stdout, /^Serving\. Every shard has a leader/);
  assert.match(stdout, /^node 2 · 1 shard ·/m);
  assert.equal(JSON.parse((await run('--json')).stdout), JSON.parse(JSON.stringify(READY)));
  assert.match((await run('--metrics')).stdout, /^synod_fake 1$/m);
});

test('--ready reports readiness in its exit code', async () => {
  assert.equal(await run('--ready'), { code: 0, stdout: 'ready\n', stderr: '' });
  target.state = UNREADY;
  assert.is((await run('--ready')).code, 5);
  assert.equal(JSON.parse((await run('--ready', '--json')).stdout), { ready: false });
  assert.is((await runCli(['status', '--ready', '--url', 'http://127.0.0.1:1'])).code, 3);
});

test('--wait ends when the node is ready or the time is up', async () => {
  target.state = UNREADY;
  const { code, stderr } = await run('--wait', '0.2');
  assert.is(code, 3);
  assert.match(stderr, /ERR_SYNOD_NO_LEADER/);
  let asked = 0;
  target.status = () => {
    asked += 1;
    return asked < 4 ? UNREADY : READY;
  };
  assert.is((await run('--wait', '60')).code, 0);
  assert.ok(asked >= 4);
});

test('--wait waits for every listed address', async () => {
  const other = Object.assign(new AssessedTarget(), { state: UNREADY });
  const listen = { host: '127.0.0.1', port: 0 };
  const second = await HttpServer.open({ target: other, listen, payloadBytesMax: 100, timeoutMs: 1000 });
  const wait = (seconds: string) => runCli(['status', '--wait', seconds, '--url', `${endpoint.url},${second.url}`]);
  try {
    const { code, stderr } = await wait('0.1');
    assert.is(code, 3);
    assert.match(stderr, `${second.url} is not ready`);
    other.state = READY;
    assert.is((await wait('60')).code, 0);
  } finally {
    await second.close();
  }
});

test('a node that has no report from its peer promises no spare node', async () => {
  target.state = { ...READY, links: [...LINKS, { node: 3, state: 'up' }] } as ServedStatus;
  assert.match(
    (await run()).stdout,
    /^Serving\. .* could block writes, because node 1 has not reported whether it votes\.$/m,
  );
});

test('--wait says in words what it waited for, and --ready and --json keep the JSON', async () => {
  target.state = UNREADY;
  assert.match((await run('--wait', '0')).stderr, /is not ready: it is waiting for a leader in shard 0\. /);
  assert.match((await run('--ready')).stdout, '"withoutLeader":[0]');
  assert.match((await run('--wait', '0', '--ready')).stderr, '"withoutLeader":[0]');
  assert.match(JSON.parse((await run('--wait', '0', '--json')).stderr).error.message, '"withoutLeader":[0]');
});

test('--wait says that a node with a closed port may be resharding', async () => {
  const { url } = endpoint;
  await endpoint.close();
  const { code, stderr } = await runCli(['status', '--wait', '0', '--url', url]);
  assert.is(code, 3);
  assert.match(stderr, /ERR_SYNOD_UNREACHABLE: No node answers at .* may still be starting or resharding/);
});

test.run();
