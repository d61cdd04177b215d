/** Helpers for the tests of the installed package: counted checks, commands, and installing tools from the registry. */
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { installAt } from '../../../native/conda-forge.ts';

export const ROOT = join(dirname(fileURLToPath(import.meta.url)), '..', '..', '..', '..');
const COMMAND_MS_MAX = 300_000;

export class Steps {
  passed = 0;
  failed = 0;

  /** Runs and counts one check, and prints any error that it throws. */
  check(claim: string, prove: () => void): void {
    try {
      prove();
      this.passed += 1;
      console.log(`  ok      ${claim}`);
    } catch (error) {
      this.failed += 1;
      const { stdout = '', stderr = '', message = String(error) } = error as Partial<Record<string, string>>;
      console.log(`  FAILED  ${claim}\n${[message, stdout, stderr].filter((text) => text !== '').join('\n')}`);
    }
  }

  /** Prints the closing line and sets the exit code. */
  finish(): void {
    console.log(`${this.passed} passed, ${this.failed} failed`);
    process.exitCode = this.failed === 0 ? 0 : 1;
  }
}

/** The output of a command that must succeed. */
export function run(directory: string, command: string, ...args: string[]): string {
  return runWithin(COMMAND_MS_MAX, directory, command, ...args);
}

/** Like `run`, for a command that needs a time limit of its own. */
export function runWithin(timeoutMs: number, directory: string, command: string, ...args: string[]): string {
  return execFileSync(command, args, { cwd: directory, encoding: 'utf8', timeout: timeoutMs, stdio: 'pipe' });
}

/** Returns true if the command is available. As root, it first installs a missing one with apt-get. */
export function hasTool(command: string, ...debianPackages: string[]): boolean {
  const isThere = (): boolean => spawnSync(command, ['--version']).status === 0;
  if (isThere() || process.getuid?.() !== 0 || spawnSync('apt-get', ['--version']).status !== 0) return isThere();
  const env = { ...process.env, DEBIAN_FRONTEND: 'noninteractive' };
  spawnSync('apt-get', ['update', '-qq'], { env });
  spawnSync('apt-get', ['install', '-y', '-qq', '--no-install-recommends', ...debianPackages], { env });
  return isThere();
}

/** Calls `use` with a temporary folder, and deletes the folder afterwards. */
export function withFolder(use: (folder: string) => void): void {
  const folder = mkdtempSync(join(tmpdir(), 'synod-installed-'));
  try {
    use(folder);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

/** Installs packages into a new project folder. */
export function install(folder: string, ...packages: string[]): void {
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, 'package.json'), '{ "private": true }');
  run(folder, 'npm', 'install', '--no-audit', '--no-fund', ...packages);
}

/** Installs a release of Node.js, such as `20`, into a new folder, and returns the path of its binary. */
export function installNode(folder: string, release: string): string {
  installAt(folder, [`nodejs=${release}`]);
  return join(folder, 'bin', 'node');
}

export function readmeExample(): string {
  return /```js\n(\/\/ example\.mjs\n[^`]+)```/.exec(readFileSync(join(ROOT, 'README.md'), 'utf8'))?.[1] ?? '';
}

export function manual(): string {
  return ['deployment', 'bundlers', 'monitoring']
    .map((name) => readFileSync(join(ROOT, `src/docs/${name}.md`), 'utf8'))
    .join('');
}

/** The manual's settings for webpack, as properties of an object literal. */
export function webpackSettings(): string {
  return (/^\| webpack \| (.+) \|$/m.exec(manual())?.[1] ?? '').replaceAll('`', '');
}

export { pack } from '../../support/tarball.ts';
