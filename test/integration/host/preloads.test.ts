import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { SynodError } from '../../../src/base/errors.ts';
import { makeThreadPool } from '../../../src/platform/thread-pool.ts';

const test = suite('integration/host/preloads');

test("SYNOD_THREAD_OPTIONS replaces the application's preloads in Synod's threads", () => {
  const home = mkdtempSync(join(tmpdir(), 'synod-preloads-'));
  try {
    for (const name of ['flag', 'environment', 'thread']) {
      const line = `'${name} ' + require('node:worker_threads').isMainThread + '\\n'`;
      writeFileSync(join(home, `${name}.cjs`), `require('node:fs').appendFileSync('loaded', ${line});`);
    }
    const program = `import { openCluster } from '${new URL('../../../src/index.js', import.meta.url)}';
      await (await openCluster({ durability: 'memory', replicas: 1, shards: 1 })).close();`;
    writeFileSync(join(home, 'main.mjs'), program);
    const env = { NODE_OPTIONS: '--require ./environment.cjs', SYNOD_THREAD_OPTIONS: '--require ./thread.cjs' };
    const run = spawnSync(process.execPath, ['--import', './flag.cjs', 'main.mjs'], { cwd: home, env });
    assert.is(run.status, 0, String(run.stderr));
    const loaded = new Set(readFileSync(join(home, 'loaded'), 'utf8').trim().split('\n'));
    assert.equal([...loaded].sort(), ['environment true', 'flag true', 'thread false']);
  } finally {
    rmSync(home, { recursive: true });
  }
});

test('the threads that run no code of the application skip its preloads', () => {
  const home = mkdtempSync(join(tmpdir(), 'synod-preloads-'));
  try {
    writeFileSync(join(home, 'agent.cjs'), "require('node:fs').appendFileSync('loaded', '.');");
    const urlOf = (path: string): string => JSON.stringify(new URL(`../../../src/${path}.js`, import.meta.url));
    const program = `import { SnapshotPublisher } from ${urlOf('coordinator/workers/snapshot-publisher')};
      import { StandIn } from ${urlOf('transport/worker/stand-in')};
      const publisher = new SnapshotPublisher('off');
      console.log(await publisher.publish({ step: 'publish', file: 'none.tmp' }));
      await publisher.close();
      const standIn = new StandIn(console.log);
      standIn.report({ self: {}, targets: [{ nodeId: 2, host: '127.0.0.1', port: 0 }], isInsecure: true });
      await standIn.close();`;
    writeFileSync(join(home, 'main.mjs'), program);
    for (const [flags, NODE_OPTIONS] of [
      [['--import=./agent.cjs'], ''],
      [[], '-r ./agent.cjs'],
    ] as const) {
      const run = spawnSync(process.execPath, [...flags, 'main.mjs'], { cwd: home, env: { NODE_OPTIONS } });
      assert.match(String(run.stdout), /^ENOENT[^\n]*\n$/, String(run.stdout) + run.stderr);
    }
    assert.is(readFileSync(join(home, 'loaded'), 'utf8'), '..');
  } finally {
    rmSync(home, { recursive: true });
  }
});

for (const flags of [
  ['--import', 'data:text/javascript,', '--input-type', 'module'],
  ['--max-old-space-size=2048', '--input-type=module'],
]) {
  test(`the workers and the stand-in start under node ${flags.join(' ')} -e`, () => {
    const urlOf = (path: string): string => JSON.stringify(new URL(`../../../src/${path}.js`, import.meta.url));
    const program = `import { openCluster } from ${urlOf('index')};
      import { StandIn } from ${urlOf('transport/worker/stand-in')};
      await (await openCluster({ durability: 'memory', replicas: 1, shards: 1 })).close();
      const standIn = new StandIn(console.log);
      standIn.report({ self: {}, targets: [{ nodeId: 2, host: '127.0.0.1', port: 0 }], isInsecure: true });
      await standIn.close();`;
    // Node.js starts no thread if a preload from NODE_OPTIONS is combined with `--input-type` and a flag of V8.
    const env = { ...process.env, NODE_OPTIONS: undefined };
    const run = spawnSync(process.execPath, [...flags, '-e', program], { encoding: 'utf8', env });
    assert.equal([run.status, run.stdout], [0, ''], run.stdout + run.stderr);
  });
}

test('an invalid SYNOD_THREAD_OPTIONS is a configuration error that names it', () => {
  process.env['SYNOD_THREAD_OPTIONS'] = '--no-such-flag';
  try {
    assert.throws(
      () => makeThreadPool({ minThreads: 1, maxThreads: 1 }),
      (error: SynodError) =>
        error.code === 'ERR_SYNOD_CONFIG' && /SYNOD_THREAD_OPTIONS is "--no-such-flag"/.test(error.message),
    );
  } finally {
    delete process.env['SYNOD_THREAD_OPTIONS'];
  }
});

test.run();
