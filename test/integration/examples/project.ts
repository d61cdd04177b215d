/** A temporary project that has Synod installed, in which the manual's programs run as separate processes. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

export const ROOT = fileURLToPath(new URL('../../../../', import.meta.url));
const RUN_MS = 60_000;

/** Returns the project's folder, which the caller removes. */
export function makeProject(): string {
  const home = mkdtempSync(join(tmpdir(), 'synod-manual-'));
  mkdirSync(join(home, 'node_modules'));
  symlinkSync(ROOT, join(home, 'node_modules', 'synod'));
  return home;
}

export const runIn = (home: string, file: string) =>
  spawnSync(process.execPath, [file], { cwd: home, encoding: 'utf8', timeout: RUN_MS });
