/** A token from `synod token` grants its role at a node's endpoint. */
import { appendFileSync, existsSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { NodeEndpoint } from '../../../../src/api/net/endpoints.ts';
import { openClient } from '../../../../src/client/index.ts';
import { validateNodeOptions } from '../../../../src/config/index.ts';
import { openNodeEndpoint } from '../../../../src/server/open.ts';
import { runCli } from '../../../support/run-cli.ts';
import { FakeTarget } from '../../../unit/handles/fake-target.ts';

const test = suite('cli/commands/token');

let home = '';
test.before(() => {
  home = mkdtempSync(join(tmpdir(), 'synod-token-'));
});
test.after(() => rmSync(home, { recursive: true, force: true }));

test('the printed access entry holds the digest of the saved token and grants its role', async () => {
  const access = join(home, 'access.yaml');
  const made = await runCli(['token', 'billing', '--role', 'write', '--save', 'billing.token'], { directory: home });
  assert.is(made.code, 0, made.stderr);
  const token = readFileSync(join(home, 'billing.token'), 'utf8').trim();
  assert.match(token, /^synod_[\w-]{43}$/);
  assert.not.ok(made.stdout.includes(token));
  assert.is(statSync(join(home, 'billing.token')).mode & 0o777, 0o600);
  appendFileSync(access, made.stdout);
  const options = { id: 1, members: '1@127.0.0.1:7101', durability: 'memory', client: { listen: 0, access } } as const;
  const target = new FakeTarget();
  const endpoint = (await openNodeEndpoint(target, validateNodeOptions(options), () => {})) as NodeEndpoint;
  const ask = (...args: string[]) => runCli([...args, '--url', endpoint.url], { directory: home });
  assert.is((await ask('propose', 'k', 'x', '--token-file', 'billing.token')).stdout, 'x');
  const refused = await ask('transfer', '0', '1', '--token-file', 'billing.token');
  assert.is(refused.code, 1);
  assert.match(
    refused.stderr,
    /ERR_SYNOD_ACCESS: The client "billing" has the role write, but this requires the role operate/,
  );
  const nobody = await ask('status');
  assert.match(nobody.stderr, /ERR_SYNOD_ACCESS: Authentication required/);
  const client = openClient({ url: endpoint.url, token });
  assert.equal(await client.routing, target.routing);
  await client.close();
  await endpoint.close(0);
});

test('without --save, the token is printed separately from its access entry', async () => {
  const { stdout, stderr } = await runCli(['token', 'a']);
  assert.match(stdout, /^a: \{ role: read, token: 'sha256:[0-9a-f]{64}' \}\n$/);
  assert.match(stderr, /synod_[\w-]{43}\n$/);
});

test('an existing token file is not overwritten, and an invalid token is not sent', async () => {
  writeFileSync(join(home, 'old'), 'two words');
  assert.is((await runCli(['token', 'a', '--save', 'old'], { directory: home })).code, 2);
  assert.is(readFileSync(join(home, 'old'), 'utf8'), 'two words');
  assert.is((await runCli(['status', '--token-file', 'old'], { directory: home })).code, 2);
  assert.is((await runCli(['status', '--token-file', 'none'], { directory: home })).code, 2);
  assert.is((await runCli(['token', 'a:b'], { directory: home })).code, 2);
  assert.not.ok(existsSync(join(home, 'none')));
});

test.run();
