/**
 * Finds data that this process may not use, which a run as another user leaves behind, and names its owner. The test is
 * access and not ownership, because a group may grant the access.
 */
import { accessSync, constants, readdirSync, type Stats, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { SynodError } from '../../base/errors.ts';

const { R_OK, W_OK, X_OK } = constants;
/** Other entries, such as `lost+found`, are not Synod's. */
const DATA_ENTRY = /^(replica-\d+|log-\d+|snapshots|[a-z-]+\.json(\.tmp|\.next)?)$/;
const DATA_ROOT = /^replica-\d+$/;
/** These files are replaced as a whole, so they need not be writable. */
const NEVER_MODIFIED = /\.(json|snap|snapshot|damaged)$/;

/** Throws ERR_SYNOD_DIRECTORY if this process may not use some part of a data directory. */
export function checkAccess(directory: string): void {
  if (!process.geteuid?.()) return;
  const denied = findDenied(directory, true);
  if (denied !== undefined) throw explainDenial(denied.path, denied.cause, directory) ?? denied.cause;
}

function findDenied(directory: string, isRoot: boolean): { path: string; cause: unknown } | undefined {
  for (const entry of readdirSync(directory, { withFileTypes: true })) {
    if (isRoot && !DATA_ENTRY.test(entry.name)) continue;
    if (entry.name === 'lost+found') continue;
    const path = join(directory, entry.name);
    try {
      // A folder of logs or snapshots may be a link to another disk.
      const isFolder = isRoot ? statSync(path).isDirectory() : entry.isDirectory();
      accessSync(path, isFolder ? R_OK | W_OK | X_OK : NEVER_MODIFIED.test(entry.name) ? R_OK : R_OK | W_OK);
      const denied = isFolder ? findDenied(path, DATA_ROOT.test(entry.name)) : undefined;
      if (denied !== undefined) return denied;
    } catch (cause) {
      // Any other fault is reported by the code that uses the file.
      if (isDenial(cause)) return { path, cause };
    }
  }
  return undefined;
}

function isDenial(cause: unknown): boolean {
  return (cause as NodeJS.ErrnoException | undefined)?.code === 'EACCES';
}

/**
 * Returns the error for a call on `path` that failed with EACCES, or undefined for any other failure. It names `path`,
 * or its nearest visible parent. `directory` is the data directory, which the remedy covers as a whole.
 */
export function explainDenial(path: string, cause: unknown, directory: string): SynodError | undefined {
  const user = process.geteuid?.();
  if (user === undefined || !isDenial(cause)) return undefined;
  let found = resolve(path);
  while (readStats(found) === undefined && dirname(found) !== found) found = dirname(found);
  const owner = readStats(found)?.uid;
  if (owner === undefined) return undefined;
  const root = resolve(directory);
  // A parent of the data directory may be a system folder, whose owner must not be changed.
  const isParent = found.length < root.length;
  const remedy = isParent
    ? `Choose another directory, or create ${root} where this user can reach it and run: chown ${user} ${root}`
    : owner === user
      ? `Run: chmod -R u+rwX ${root}`
      : `Run Synod as that user, or run as root: chown -R ${user} ${root}`;
  const problem =
    owner === user
      ? `The permissions of ${found} keep its owner, user ${user}, from using it.`
      : `${found} is owned by user ${owner}${owner === 0 ? ' (root)' : ''}, and user ${user} has no permission to use it.`;
  const start = isParent ? `${root} cannot be created or written. ` : '';
  return new SynodError('ERR_SYNOD_DIRECTORY', `${start}${problem} ${remedy}`, { cause });
}

function readStats(path: string): Stats | undefined {
  try {
    return statSync(path);
  } catch {
    return undefined;
  }
}
