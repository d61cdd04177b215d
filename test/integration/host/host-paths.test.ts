/** What the host process does to an engine's directory and address: switched links, permissions and node:cluster. */
import { fork, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, openCluster, openNode, restore } from '../../../src/index.ts';
import { freePorts } from '../../support/node-process.ts';

const test = suite('integration/host/host-paths');

const openers = {
  cluster: (directory: string) => openCluster({ directory, shards: 1, replicas: 1 }),
  node: async (directory: string) =>
    openNode({ directory, shards: 1, id: 1, members: `1@127.0.0.1:${(await freePorts(1))[0]}`, bootstrap: true }),
};

for (const [kind, open] of Object.entries(openers))
  test(`a ${kind} stays in its directory after the link to it is switched`, async () => {
    const home = mkdtempSync(join(tmpdir(), 'synod-host-paths-'));
    const deploy = (release: string): void => {
      mkdirSync(join(home, release));
      rmSync(join(home, 'current'), { force: true });
      symlinkSync(join(home, release), join(home, 'current'), 'junction');
    };
    try {
      deploy('first');
      const engine = await open(join(home, 'current/data'));
      try {
        deploy('second');
        await kv(engine).put('key', 'value');
        await engine.snapshot(0);
      } finally {
        await engine.close();
      }
      assert.not(existsSync(join(home, 'second/data')));
      assert.not(existsSync(join(home, 'first/data/lock')));
    } finally {
      rmSync(home, { recursive: true });
    }
  });

for (const [kind, open] of Object.entries({ ...openers, restore: (to: string) => restore('nightly.synod', to) }))
  test(`a ${kind} inside a build folder is refused before anything is written`, async () => {
    const home = mkdtempSync(join(tmpdir(), 'synod-host-paths-'));
    try {
      assert.match(await open(join(home, '.next/standalone/data')).then(String, String), 'is inside .next');
      assert.not(existsSync(join(home, '.next')));
    } finally {
      rmSync(home, { recursive: true });
    }
  });

/** Returns the output of a program. `source` gets the URL of this build's src directory. */
function outputOf(source: (src: URL) => string, flags: string[] = []): string {
  const home = mkdtempSync(join(tmpdir(), 'synod-host-paths-'));
  try {
    writeFileSync(join(home, 'main.mjs'), source(new URL('../../../src/', import.meta.url)));
    const run = spawnSync(process.execPath, [...flags, 'main.mjs'], { cwd: home, encoding: 'utf8' });
    assert.is(run.status, 0, run.stderr);
    return run.stdout.trim();
  } finally {
    rmSync(home, { recursive: true });
  }
}

test('a directory that the permission model forbids is reported with the flag', () => {
  const output = outputOf(
    (src) => `import { prepareDirectory } from '${src}storage/datadir/files.js';
      try { prepareDirectory('data'); } catch (error) { console.log(error.code, error.message); }`,
    ['--permission', '--allow-fs-read=*'],
  );
  assert.match(output, /^ERR_SYNOD_DIRECTORY .* without --permission/);
});

test('a remote client that the permission model keeps from the network names the flag', () => {
  const program = (src: URL): string => `import { openClient } from '${src}client/index.js';
    try { await openClient({ url: 'http://127.0.0.1:1' }).close(); console.log('opened'); } catch (error) { console.log(error.code, error.message); }`;
  assert.match(outputOf(program, ['--permission', '--allow-fs-read=*']), /^ERR_SYNOD_CONFIG .* --allow-net/);
  assert.is(outputOf(program, ['--permission', '--allow-fs-read=*', '--allow-net']), 'opened');
});

test('a worker of node:cluster binds the address of a node itself, and not through its primary', () => {
  const output = outputOf(
    (src) => `import cluster from 'node:cluster';
      import { Listener } from '${src}transport/connection/listener.js';
      if (cluster.isPrimary) cluster.fork().on('listening', () => console.log('shared'));
      else {
        const listener = new Listener(undefined, false, {});
        await listener.listen('127.0.0.1', 0);
        console.log('listening');
        setImmediate(() => { listener.close(); cluster.worker.disconnect(); });
      }`,
  );
  assert.is(output, 'listening');
});

test('importing Synod does not open stdin, which would keep the process alive under pm2', () => {
  const output = outputOf(
    (src) => `Object.defineProperty(process, 'stdin', { get: () => console.log('opened') });
      await import('${src}index.js');`,
  );
  assert.is(output, '');
});

test('the command exits although its supervisor listens on the IPC channel inside the process', async () => {
  const main = fileURLToPath(new URL('../../../src/cli/main.js', import.meta.url));
  const execArgv = ['--import', `data:text/javascript,process.on('message', () => {})`];
  const child = fork(main, ['--version'], { execArgv, silent: true, timeout: 60_000, killSignal: 'SIGKILL' });
  assert.equal(await once(child, 'exit'), [0, null]);
});

test.run();
