import { spawnSync } from 'node:child_process';
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { runCli } from '../../../support/run-cli.ts';

const MAIN = fileURLToPath(new URL('../../../../src/cli/main.js', import.meta.url));

const test = suite('cli/commands/completion');

test('bash completes commands, those of a group, and the flags of a command', async () => {
  const { stdout } = await runCli(['completion', 'bash']);
  const home = mkdtempSync(join(tmpdir(), 'synod-completion-'));
  try {
    writeFileSync(join(home, 'synod'), `#!/bin/sh\nexec "${process.execPath}" "${MAIN}" "$@"\n`);
    chmodSync(join(home, 'synod'), 0o755);
    const complete = (...words: string[]): string[] => {
      const typed = words.map((word) => `'${word}'`).join(' ');
      const script = `${stdout}\nCOMP_WORDS=(synod ${typed})\nCOMP_CWORD=${words.length}\n_synod\nprintf '%s\\n' "\${COMPREPLY[@]}"`;
      const env = { ...process.env, PATH: `${home}${delimiter}${process.env['PATH']}` };
      const { status, stdout: words_, stderr } = spawnSync('bash', ['-c', script], { encoding: 'utf8', env });
      assert.is(status, 0, stderr);
      return words_.trim().split('\n');
    };
    assert.equal(complete('stat'), ['status']);
    assert.ok(complete('status', '--w').includes('--wait'));
    assert.equal(complete('failed', 're'), ['retry', 'remove']);
    assert.equal(complete('failed', 'retry', '--a'), ['--all']);
  } finally {
    rmSync(home, { recursive: true, force: true });
  }
});

test('zsh and fish have scripts, and an unknown shell is rejected', async () => {
  for (const shell of ['zsh', 'fish']) assert.is((await runCli(['completion', shell])).code, 0);
  assert.match((await runCli(['completion', 'tcsh'])).stderr, /expected one of bash, zsh, fish/);
});

test.run();
