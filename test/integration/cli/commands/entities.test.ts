/** `synod show` and `synod partition drop` against a cluster with roles. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient } from '../../../../src/client/index.ts';
import { Authorizer, digestOf } from '../../../../src/server/auth.ts';
import { HttpServer } from '../../../../src/server/http/server.ts';
import { openTestCluster } from '../../../../src/testing/index.ts';
import { runCli } from '../../../support/run-cli.ts';
import { machine } from '../../machines/tenant-machine.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: the machine has no types
type Any = any;

const ROLES = ['read', 'write', 'operate'] as const;
const timeoutMs = 120_000;
const test = suite('cli/commands/entities');

test('a reader can show a key, and only an operator can drop its partition', async () => {
  await using db: Any = await openTestCluster({ machine, shards: 4, timeoutMs });
  const entries = ROLES.map((role) => ({ name: role, role, token: digestOf(role) }));
  const [listen, access] = [{ host: '127.0.0.1', port: 0 }, new Authorizer(entries, 'synod')];
  const server = await HttpServer.open({ target: db.inBytes, payloadBytesMax: 1 << 16, timeoutMs, listen, access });
  await using _server = { [Symbol.asyncDispose]: () => server.close() };
  const run = (role: string, ...args: string[]) =>
    runCli([...args, '--url', server.url, '--timeout', `${timeoutMs}`], { environment: { SYNOD_TOKEN: role } });
  await db.propose('{Zeta%20Inc}user', { put: { 'mail\u001b': 'ann' }, timer: ['bill', 3_600_000, { fill: 1 }] });
  const shard = db.shardOf('{Zeta%20Inc}');

  const lines = (await run('read', 'show', '{Zeta%20Inc}user')).stdout.replace(/\d{4}-\S+/, 'DATE').split('\n');
  assert.match(lines[0], `{Zeta%20Inc}user: shard ${shard}, 1 value, `);
  assert.equal(lines.slice(1), ['values:', '  mail\\u001b  "ann"', 'timers:', '  bill  due DATE  {"fill":1}', '']);
  const shown = JSON.parse((await run('read', 'show', '{Zeta%20Inc}user', '--json')).stdout);
  assert.equal([shown.shard, shown.values[0].value.value], [shard, 'ann']);

  const refused = await run('write', 'partition', 'drop', 'Zeta%20Inc');
  assert.equal([refused.code, /ERR_SYNOD_ACCESS.*the role operate/.test(refused.stderr)], [1, true]);
  await using writer: Any = openClient({ url: server.url, token: 'write', timeoutMs });
  assert.is((await writer.dropPartition('Zeta%20Inc').catch((error: Any) => error)).code, 'ERR_SYNOD_ACCESS');
  assert.is((await writer.describe('{Zeta%20Inc}')).size.values, 1);

  const mistyped = await run('operate', 'partition', 'drop', 'Zeta Inc');
  assert.equal([mistyped.code, mistyped.stdout], [5, '']);
  assert.match(mistyped.stderr, 'the partition Zeta Inc had no values');
  const dropped = await run('operate', 'partition', 'drop', 'Zeta%20Inc');
  assert.equal(dropped, { code: 0, stdout: 'dropped the partition Zeta%20Inc\n', stderr: '' });
  const after = JSON.parse((await run('read', 'show', '{Zeta%20Inc}', '--json')).stdout);
  assert.equal(after, { key: '{Zeta%20Inc}', shard, size: { values: 0, bytes: 0 } });
});

test.run();
