/** Installs programs from conda-forge with micromamba, for publishing and for the platform checks. */
import { execFileSync } from 'node:child_process';
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';

const INSTALL_MINUTES_MAX = 10;

/** The explanations of a failure, by its error code. */
const REASONS: Readonly<Record<string, string>> = {
  ENOENT: 'Install micromamba, and put it on the PATH.',
  ETIMEDOUT: `micromamba did not finish in ${INSTALL_MINUTES_MAX} minutes. Check the network, and try again.`,
};

/** Installs packages into the new folder `prefix`. */
export function installAt(prefix: string, packages: readonly string[]): void {
  const args = ['create', '--yes', '--quiet', '--prefix', prefix, '--override-channels', '--channel', 'conda-forge'];
  try {
    execFileSync('micromamba', [...args, ...packages], {
      stdio: ['ignore', 'ignore', 'inherit'],
      timeout: INSTALL_MINUTES_MAX * 60_000,
      killSignal: 'SIGKILL',
    });
  } catch (cause) {
    const reason = REASONS[(cause as NodeJS.ErrnoException).code ?? ''] ?? 'micromamba has printed the reason.';
    throw new Error(`Cannot install ${packages.join(', ')} from conda-forge. ${reason}`, { cause });
  }
}

/**
 * Installs packages unless an earlier run has done so, and returns the folder of their programs. They are kept in the
 * home directory, because other users could replace a compiler in the shared temporary folder.
 */
export function installCached(packages: readonly string[]): string {
  const prefix = join(homedir(), '.cache', 'synod', packages.join('-').replaceAll('=', '-'));
  const mark = join(prefix, 'installed');
  if (!existsSync(mark)) {
    rmSync(prefix, { recursive: true, force: true });
    installAt(prefix, packages);
    writeFileSync(mark, '');
  }
  return join(prefix, 'bin');
}
