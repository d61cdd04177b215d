import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { SynodError } from '../../src/base/errors.ts';
import { makeThreadPool } from '../../src/platform/thread-pool.ts';

const test = suite('integration/preloads');

test("SYNOD_THREAD_OPTIONS replaces the application's preloads in Synod's threads", () => {
  const home = mkdtempSync(join(tmpdir(), 'synod-preloads-'));
  try {
    for (const name of ['flag', 'environment', 'thread']) {
      const line = `'${name} ' + require('node:worker_threads').isMainThread + '\\n'`;
      writeFileSync(join(home, `${name}.cjs`), `require('node:fs').appendFileSync('loaded', ${line});`);
    }
    const program = `import { openCluster } from '${new URL('../../src/index.js', import.meta.url)}';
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
