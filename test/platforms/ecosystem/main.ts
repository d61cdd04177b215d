/**
 * `npm run verify -- ecosystem [DIRECTORY]`: runs the adapters and the store against other projects' libraries and
 * test suites. Those need their own test runners, so they are installed from this folder's package.json into a
 * scratch project. Pass a directory to keep that project between runs.
 */
import { spawnSync } from 'node:child_process';
import { cpSync, existsSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ROOT } from '../installed/kit.ts';

const [kept] = process.argv.slice(2);
const project = kept ?? mkdtempSync(join(tmpdir(), 'synod-ecosystem-'));
const run = (command: string, ...args: string[]): boolean =>
  spawnSync(command, args, { cwd: project, stdio: 'inherit' }).status === 0;

cpSync(join(ROOT, 'test/platforms/ecosystem'), project, { recursive: true });
const isInstalled = existsSync(join(project, 'node_modules')) || run('npm', 'ci', '--ignore-scripts');
const link = join(project, 'node_modules/synod');
if (isInstalled && !existsSync(link)) symlinkSync(ROOT, link);
const results = isInstalled
  ? [
      run('npx', 'vitest', 'run', '--no-file-parallelism'),
      run(process.execPath, 'abstract-level.mjs', 'embedded'),
      run(process.execPath, 'abstract-level.mjs', 'remote'),
    ]
  : [false];
if (kept === undefined) rmSync(project, { recursive: true, force: true });
const failed = results.filter((isPassed) => !isPassed).length;
console.log(`${results.length - failed} passed, ${failed} failed`);
process.exitCode = failed === 0 ? 0 : 1;
