/** `synod backup` writes a complete file, or no file and an error. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, existsSync, mkdtempSync, openSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { request } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../../src/base/errors.ts';
import { formatBytes } from '../../../../src/base/format-bytes.ts';
import { HttpServer } from '../../../../src/server/http/server.ts';
import { backupOf, KvShard } from '../../../support/backup-kit.ts';
import { type CliResult, runCli } from '../../../support/run-cli.ts';
import { unpackFixture } from '../../../support/stored-directory.ts';
import { until } from '../../../support/until.ts';
import { FakeTarget } from '../../../unit/handles/fake-target.ts';

const test = suite<{ root: string; target: FakeTarget; endpoint: HttpServer }>('cli/commands/backup');

test.before.each(async (context) => {
  context.root = mkdtempSync(join(tmpdir(), 'synod-cli-backup-'));
  context.target = new FakeTarget();
  const listen = { host: '127.0.0.1', port: 0 };
  const { target } = context;
  context.endpoint = await HttpServer.open({ target, listen, payloadBytesMax: 100, timeoutMs: 1000 });
});
test.after.each(async ({ root, endpoint }) => {
  await endpoint.close();
  rmSync(root, { recursive: true });
});

const run = (endpoint: HttpServer, directory: string, ...args: string[]): Promise<CliResult> =>
  runCli(['backup', ...args, '--url', endpoint.url], { directory });

test('a backup of a running node is written to a file, and a truncated or rejected one leaves no file', async ({
  root,
  target,
  endpoint,
}) => {
  const backup = await backupOf(new KvShard({ a: 'x'.repeat(100_000) }));
  target.answer = async () => backup;
  assert.is((await run(endpoint, root, 'file')).stdout, `file: ${formatBytes(backup.length)}\n`);
  assert.is(Buffer.compare(readFileSync(join(root, 'file')), backup), 0);
  assert.equal(JSON.parse((await run(endpoint, root, 'file', '--json')).stdout), {
    file: 'file',
    bytes: backup.length,
  });
  target.answer = async () => backup.subarray(0, -10);
  const cut = await run(endpoint, root, 'second');
  assert.equal([cut.code, /ERR_SYNOD_BACKUP: .* truncated/.test(cut.stderr)], [1, true], cut.stderr);
  target.answer = async () => {
    throw new SynodError('ERR_SYNOD_NO_LEADER', 'nobody leads');
  };
  assert.is((await run(endpoint, root, 'second')).code, 3);
  assert.equal(readdirSync(root), ['file']);
});

test('with -, the standard output holds only the backup', async ({ root, target, endpoint }) => {
  const backup = await backupOf(new KvShard());
  target.answer = async () => backup;
  const { code, stdout, stderr } = await run(endpoint, root, '-');
  assert.equal([code, stderr, stdout], [0, '', Buffer.from(backup).toString()]);
});

test('--directory backs up a stopped node', async ({ root, endpoint }) => {
  unpackFixture('node-4fc4c1e.br', join(root, 'data'));
  const args = ['file', '--directory', 'data', '--machine', 'kv', '--until', '0:2'];
  assert.match((await run(endpoint, root, ...args)).stdout, /^file: /);
  assert.match(readFileSync(join(root, 'file'), 'latin1'), /\n\{"shard":0,"slot":2,/);
  assert.is((await run(endpoint, root, 'file', '--until', '0:2')).code, 2);
  assert.is((await run(endpoint, root, 'file', '--directory', 'data', '--until', '0')).code, 2);
  assert.match((await run(endpoint, root, '--help')).stdout, /^Usage: synod backup \[options\] <file>/);
});

const withFullDevice = existsSync('/dev/full') ? test : test.skip;

withFullDevice('a full standard output is reported in one line', async ({ target, endpoint }) => {
  const backup = await backupOf(new KvShard());
  target.answer = async () => backup;
  const main = fileURLToPath(new URL('../../../../src/cli/main.js', import.meta.url));
  const full = openSync('/dev/full', 'w');
  const child = spawn(process.execPath, [main, 'backup', '-', '--url', endpoint.url], {
    stdio: ['ignore', full, 'pipe'],
  });
  closeSync(full);
  const [errors, [code]] = await Promise.all([child.stderr?.toArray(), once(child, 'exit')]);
  assert.is(code, 1);
  assert.match(String(errors?.join('')), /^synod: .*(ENOSPC|no space).*\n$/);
});

test('a backup that ends early blames the full disk of the node, if its snapshots fail for that reason', async ({
  root,
  target,
  endpoint,
}) => {
  const backup = await backupOf(new KvShard());
  target.backupParts = async function* () {
    yield backup.subarray(0, backup.indexOf(10) + 1);
    throw new Error('no snapshot');
  };
  for (const [error, code] of [
    ['ENOSPC: no space left on device, write', 'ERR_SYNOD_DISK_FULL'],
    ['EACCES: permission denied', 'ERR_SYNOD_DIRECTORY'],
    [undefined, 'ERR_SYNOD_UNREACHABLE'],
  ] as const) {
    const shard = { shard: 0, leader: 1, error: undefined, snapshot: { error } };
    target.state = { id: 1, shards: [shard] };
    assert.match((await run(endpoint, root, 'file')).stderr, `${code}: `);
    assert.equal(readdirSync(root), []);
  }
});

test('a backup is ended if its client leaves before the first part is sent', async ({ target, endpoint }) => {
  let isOpen = false;
  target.backupParts = async function* (options?: { signal?: AbortSignal }) {
    isOpen = true;
    try {
      await once(options?.signal as AbortSignal, 'abort');
      yield new Uint8Array(1);
    } finally {
      isOpen = false;
    }
  };
  const headers = { 'content-type': 'application/octet-stream' };
  const call = request(new URL('/backup', endpoint.url), { method: 'POST', headers }).on('error', () => {});
  call.end();
  await until(() => isOpen);
  call.destroy();
  await until(() => !isOpen);
});

test.run();
