/** Builds a test program together with the kv machine, under the compiler's sanitizers. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import * as assert from 'uvu/assert';

const ROOT = fileURLToPath(new URL('../../..', import.meta.url));
const KV = join(ROOT, 'native/src/kv');

/** Calls `use` with the program built from a file in test/native, unless the sanitizers do not work on this machine. */
export function withSanitized(source: string, sanitizers: string, use: (program: string) => void): void {
  const flags = ['-std=c++17', '-O1', `-fsanitize=${sanitizers}`, '-fno-sanitize-recover=all', '-pthread'];
  const directory = mkdtempSync(join(tmpdir(), 'synod-sanitized-'));
  const program = join(directory, 'program');
  try {
    const probe = spawnSync('c++', [...flags, '-x', 'c++', '-', '-o', program], { input: 'int main() {}' });
    if (probe.status !== 0 || spawnSync(program).status !== 0) {
      console.log(`skipped: -fsanitize=${sanitizers} does not work on this machine`);
      return;
    }
    const units = readdirSync(KV).flatMap((name) => (name.endsWith('.cc') ? [join(KV, name)] : []));
    const includes = ['native/include', 'native/src'].map((folder) => `-I${join(ROOT, folder)}`);
    const inputs = ['-DSYNOD_SMALL_NODES', ...includes, join(ROOT, 'test/native', source), ...units];
    const build = spawnSync('c++', [...flags, ...inputs, '-o', program], { encoding: 'utf8' });
    assert.is(build.status, 0, build.stderr);
    use(program);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}
