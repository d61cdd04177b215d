/** Builds a test program together with the kv machine, under the compiler's sanitizers. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import * as assert from 'uvu/assert';

const ROOT = fileURLToPath(new URL('../../..', import.meta.url));
const KV = join(ROOT, 'native/src/kv');

/** True if a program with these sanitizers can be built and run on this machine. */
export function hasSanitizers(sanitizers: string): boolean {
  return withProgram(
    (program) =>
      spawnSync('c++', [...flagsFor(sanitizers), '-x', 'c++', '-', '-o', program], { input: 'int main() {}' })
        .status === 0 && spawnSync(program).status === 0,
  );
}

/** Calls `use` with the program built from a file in test/native. */
export function withSanitized(source: string, sanitizers: string, use: (program: string) => void): void {
  withProgram((program) => {
    const units = readdirSync(KV).flatMap((name) => (name.endsWith('.cc') ? [join(KV, name)] : []));
    const includes = ['native/include', 'native/src'].map((folder) => `-I${join(ROOT, folder)}`);
    const inputs = ['-DSYNOD_SMALL_NODES', ...includes, join(ROOT, 'test/native', source), ...units];
    const build = spawnSync('c++', [...flagsFor(sanitizers), ...inputs, '-o', program], { encoding: 'utf8' });
    assert.is(build.status, 0, build.stderr);
    use(program);
  });
}

function flagsFor(sanitizers: string): string[] {
  return ['-std=c++17', '-O1', `-fsanitize=${sanitizers}`, '-fno-sanitize-recover=all', '-pthread'];
}

/** Calls `use` with a temporary path for a program. */
function withProgram<T>(use: (program: string) => T): T {
  const directory = mkdtempSync(join(tmpdir(), 'synod-sanitized-'));
  try {
    return use(join(directory, 'program'));
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}
