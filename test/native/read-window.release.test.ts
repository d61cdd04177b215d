/** Runs read-window-stress.cc under ThreadSanitizer: no data race, no half slot and no stale value (W1 to W3). */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';

const ROOT = fileURLToPath(new URL('../../..', import.meta.url));
const KV = join(ROOT, 'native/src/kv');
const FLAGS = ['-std=c++17', '-O1', '-fsanitize=thread', '-pthread'];

const test = suite('native: read window');

test('readers see complete, current slots without a data race while replicas apply, snapshot and restart', () => {
  const directory = mkdtempSync(join(tmpdir(), 'synod-read-window-'));
  const program = join(directory, 'stress');
  try {
    const probe = spawnSync('c++', [...FLAGS, '-x', 'c++', '-', '-o', program], { input: 'int main() {}' });
    if (probe.status !== 0 || spawnSync(program).status !== 0) {
      console.log('skipped: ThreadSanitizer does not work on this machine');
      return;
    }
    const units = readdirSync(KV).flatMap((name) => (name.endsWith('.cc') ? [join(KV, name)] : []));
    const includes = ['native/include', 'native/src'].map((folder) => `-I${join(ROOT, folder)}`);
    const source = join(ROOT, 'test/native/read-window-stress.cc');
    const build = spawnSync('c++', [...FLAGS, ...includes, source, ...units, '-o', program], { encoding: 'utf8' });
    assert.is(build.status, 0, build.stderr);
    const run = spawnSync(program, { encoding: 'utf8', timeout: 300_000 });
    assert.is(run.status, 0, run.stderr);
    assert.ok(Number(run.stdout) > 0, 'the readers got in');
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
});

test.run();
