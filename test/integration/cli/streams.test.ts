/** Commands whose files are pipes or terminals. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { validFor } from '../../../src/cli/commands/cert-authority.ts';
import { linuxPart, loadNative } from '../../../src/platform/addon/binding.ts';
import { digestOf } from '../../../src/server/auth.ts';
import { signBelow, TestCertificates } from '../../support/certificates.ts';
import { freePorts } from '../../support/node-process.ts';
import { until } from '../../support/until.ts';

const test = suite('integration/cli/streams');
const withTool = (name: string) =>
  process.platform === 'linux' && spawnSync(name, ['--version']).status === 0 ? test : test.skip;
/** Without the addon, a node has no thread of its own. */
const withThread = linuxPart(loadNative('auto').binding) === undefined ? test.skip : withTool('bash');
const env = {
  PATH: process.env['PATH'],
  NODE: process.execPath,
  MAIN: fileURLToPath(new URL('../../../src/cli/main.js', import.meta.url)),
};

withTool('script')('a backup to a terminal is refused', () => {
  const line = '"$NODE" "$MAIN" backup - --directory absent';
  const { status, stdout } = spawnSync('script', ['-qec', line, '/dev/null'], { env, encoding: 'utf8' });
  assert.match(stdout, /is a terminal.*leave out -t/);
  assert.is(status, 2);
});

const CRASH_ON_REQUEST = `const fs = require('node:fs');
if (!require('node:worker_threads').isMainThread)
  setInterval(() => fs.existsSync('crash') && (fs.rmSync('crash'), process.exit(1)), 20).unref();`;

const statusAt = (port: number, token: string): Promise<number> =>
  fetch(`http://127.0.0.1:${port}/status`, { headers: { authorization: `Bearer ${token}` } }).then(
    ({ status }) => status,
    () => 0,
  );

withThread(
  "a node's restarted thread keeps what came from pipes, and a certificate whose file is unusable",
  async () => {
    const certificates = await TestCertificates.make();
    const cwd = certificates.directory;
    const signed = await signBelow(certificates.authority, ['synod-node-1.synod'], validFor(1));
    const { ca, certificate, key } = certificates.files(signed);
    const [peerPort, port] = await freePorts(2);
    writeFileSync(join(cwd, 'access'), `app: { role: write, token: 'sha256:${digestOf('secret')}' }`);
    writeFileSync(join(cwd, 'crash.cjs'), CRASH_ON_REQUEST);
    // A second read of the named pipe would wait forever.
    const line = `mkfifo key-pipe; timeout 60 cp "$3" key-pipe > /dev/null 2>&1 &
    exec "$NODE" --require ./crash.cjs "$MAIN" node --id 1 --members 1@127.0.0.1:${peerPort} --bootstrap \
    --directory data --shards 1 --client-listen ${port} --client-access <(cat access) \
    --tls-ca "$1" --tls-cert "$2" --tls-key key-pipe`;
    const child = spawn('bash', ['-c', line, 'bash', ca, certificate, key], { cwd, env });
    const closed = once(child, 'close');
    let log = '';
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (part) => (log += part));
    try {
      await until(() => log.includes('is open') || child.exitCode !== null);
      assert.match(log, 'is open', log);
      writeFileSync(certificate, '');
      writeFileSync(join(cwd, 'crash'), '');
      await until(async () => log.includes("The node's thread exited") && (await statusAt(port, 'secret')) !== 0);
      assert.equal([await statusAt(port, 'secret'), await statusAt(port, 'wrong')], [200, 401]);
    } finally {
      child.kill('SIGKILL');
      await closed;
      certificates.remove();
    }
  },
);

withThread("a node's restarted thread keeps the last valid access rules while their file is invalid", async () => {
  const cwd = mkdtempSync(join(tmpdir(), 'synod-access-'));
  const [peerPort, port] = await freePorts(2);
  const admit = (token: string): void =>
    writeFileSync(join(cwd, 'access'), `app: { role: write, token: 'sha256:${digestOf(token)}' }`);
  admit('old');
  writeFileSync(join(cwd, 'crash.cjs'), CRASH_ON_REQUEST);
  const flags = `--id 1 --members 1@127.0.0.1:${peerPort} --bootstrap --directory data --shards 1 --client-listen ${port}`;
  const args = ['--require', './crash.cjs', env.MAIN, 'node', ...flags.split(' '), '--client-access', 'access'];
  const child = spawn(process.execPath, args, { cwd });
  const closed = once(child, 'close');
  let log = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (part) => (log += part));
  try {
    await until(async () => (await statusAt(port, 'old')) === 200);
    admit('new');
    await until(async () => (await statusAt(port, 'new')) === 200);
    writeFileSync(join(cwd, 'access'), '[');
    writeFileSync(join(cwd, 'crash'), '');
    await until(async () => log.includes("The node's thread exited") && (await statusAt(port, 'new')) !== 0);
    assert.equal([await statusAt(port, 'new'), await statusAt(port, 'old')], [200, 401]);
  } finally {
    child.kill('SIGKILL');
    await closed;
    rmSync(cwd, { recursive: true });
  }
});

test.run();
