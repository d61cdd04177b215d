/**
 * Locks a directory for one process. On Windows and macOS the operating system holds the lock. On Linux a lock file
 * records the holder's pid, its start time, and the boot and pid namespace in which those are valid. The lock is taken
 * over only if that process is gone. A holder in another container or on another machine cannot be checked by pid, so
 * it proves that it is alive by a heartbeat (lock-heartbeat.ts). A worker thread adds its own id and start time, so that
 * its lock ends with it.
 *
 * The lock file is created as a hard link, so that it never exists without its contents. Without hard links (FAT, some
 * network volumes) it is created exclusively. A stale lock is renamed and then checked again, so that two competing
 * processes cannot remove each other's new lock.
 */
import {
  closeSync,
  constants,
  existsSync,
  linkSync,
  openSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { isMainThread, threadId } from 'node:worker_threads';
import { SynodError } from '../../base/errors.ts';
import { HOLD_FLAGS, statField } from '../../platform/os.ts';
import { withQuotaCode } from '../quota-error.ts';
import { unwritable } from './files.ts';
import { hasHeartbeat, LOCK_HEARTBEAT_MS, LockHeartbeat, type LockOwner } from './lock-heartbeat.ts';
import { checkAccess, explainDenial } from './ownership.ts';

const LOCK_ATTEMPTS = 3;
/** pm2 stops the old process up to 3 s after it has started the new one, and kills it 1.6 s later. */
const RELEASE_WAIT_MS = 5000;
const RELEASE_POLL_MS = 25;
/**
 * The kernel boot id and the pid namespace of this process. A pid and start time identify a process only within the
 * same boot and namespace.
 */
const SURROUNDINGS: readonly string[] = [bootId(), pidNamespace()];
/** The error codes with which a file system reports that it has no hard links. */
const NO_LINKS = new Set(['EPERM', 'EOPNOTSUPP', 'ENOTSUP', 'ENOSYS', 'EINVAL', 'EXDEV']);
/** Fields of /proc/PID/stat. */
const STATE_FIELD = 3;
const THREADS_FIELD = 20;
const START_FIELD = 22;

export interface HeldDirectory {
  /**
   * The lock file's path and expected contents. Threads that write to the directory must keep checking that they still
   * match. Undefined if the operating system holds the lock, which then cannot be taken over.
   */
  name: LockOwner | undefined;
  /** False after the lock was released or taken over by another process. */
  isOurs(): boolean;
  release(): void;
}

/**
 * Locks the directory. Throws ERR_SYNOD_DIRECTORY_LOCKED if a running process holds it, and ERR_SYNOD_DIRECTORY if this
 * process may not use its files. The lock file holds no data, so it is not private: any user can learn the holder.
 */
export function lockDirectory(directory: string, watchMs?: number, holdFlags = HOLD_FLAGS): HeldDirectory {
  const lock = holdFlags === undefined ? createLock(directory, watchMs) : holdDirectory(directory, holdFlags);
  try {
    checkAccess(directory);
  } catch (error) {
    lock.release();
    throw error;
  }
  return lock;
}

function createLock(directory: string, watchMs: number | undefined): HeldDirectory {
  const path = join(directory, 'lock');
  const own = `${path}.${process.pid}${isMainThread ? '' : `-${threadId}`}`;
  const content = ownContent();
  try {
    writeFileSync(own, content);
    for (let attempt = 0; attempt < LOCK_ATTEMPTS; attempt++) {
      if (tryCreateLock(own, path)) return held({ path, content });
      removeStale(directory, path, `${own}.stale`, watchMs);
    }
  } catch (cause) {
    if (cause instanceof SynodError) throw cause;
    throw unmakeable(path, cause);
  } finally {
    // In a directory that this user may not search, even the removal of a missing file fails.
    if (existsSync(own)) rmSync(own, { force: true });
  }
  throw new SynodError('ERR_SYNOD_DIRECTORY_LOCKED', `${directory} was just locked by another process.`);
}

function ownContent(): string {
  return [process.pid, startTime(process.pid), ...SURROUNDINGS, ...workerThread()].join(' ');
}

/** Returns the system's id and the start time of this thread, or nothing on the main thread and without /proc. */
function workerThread(): (string | number)[] {
  try {
    if (isMainThread) return [];
    const id = Number(readlinkSync('/proc/thread-self').split('/').at(-1));
    return [id, startTime(id)];
  } catch {
    return [];
  }
}

/**
 * Waits briefly while another thread or process of this machine holds the directory, because a supervisor may start a
 * new process before it stops the old one. It takes no lock, and `lockDirectory` reports a holder that is still there.
 */
export async function awaitRelease(directory: string, limitMs: number, onWait: () => void): Promise<void> {
  const path = join(directory, 'lock');
  if (!isHeldElsewhere(path)) return;
  onWait();
  const deadline = performance.now() + Math.min(limitMs, RELEASE_WAIT_MS);
  while (isHeldElsewhere(path) && performance.now() < deadline) await delay(RELEASE_POLL_MS);
}

function isHeldElsewhere(path: string): boolean {
  try {
    const content = readFileSync(path, 'utf8');
    if (HOLD_FLAGS !== undefined) return Number(content) !== process.pid && isAlive(Number(content), '');
    return content !== ownContent() && stateOfHolder(content) === 'alive';
  } catch {
    // A lock file that cannot be read is reported when the directory is locked.
    return false;
  }
}

/** A holder in another container or on another machine is 'foreign': it cannot be checked by its id. */
function stateOfHolder(content: string): 'alive' | 'dead' | 'foreign' {
  const [pid, started, boot, namespace, thread, threadStarted] = content.split(' ');
  if (boot !== SURROUNDINGS[0] || namespace !== SURROUNDINGS[1]) return 'foreign';
  const hasThread = thread === undefined || isAlive(Number(thread), threadStarted);
  return hasThread && isAlive(Number(pid), started) ? 'alive' : 'dead';
}

function held(name: LockOwner): HeldDirectory {
  const heartbeat = new LockHeartbeat(name);
  // Worker threads also update the lock heartbeat, but not while they read their WALs at startup. This timer covers
  // that period.
  const timer = setInterval(() => heartbeat.show(), LOCK_HEARTBEAT_MS);
  timer.unref();
  let isReleased = false;
  const isOurs = (): boolean => !isReleased && readIfThere(name.path) === name.content;
  return {
    name,
    isOurs,
    release: () => {
      clearInterval(timer);
      if (isOurs()) rmSync(name.path, { force: true });
      isReleased = true;
    },
  };
}

/**
 * Locks the directory with the operating system's exclusive open, which needs neither a pid nor a hard link. The file
 * `lock` is written only to show which process holds the directory.
 */
function holdDirectory(directory: string, flags: number): HeldDirectory {
  const path = join(directory, 'lock');
  let file: number;
  try {
    file = openSync(`${path}.held`, constants.O_RDWR | constants.O_CREAT | flags);
    writeFileSync(path, String(process.pid));
  } catch (cause) {
    if (!['EBUSY', 'EAGAIN'].includes((cause as NodeJS.ErrnoException).code ?? '')) throw unmakeable(path, cause);
    throw heldByProcess(directory, readIfThere(path) ?? 'unknown');
  }
  let isReleased = false;
  return {
    name: undefined,
    isOurs: () => !isReleased,
    release: () => {
      if (isReleased) return;
      isReleased = true;
      rmSync(path, { force: true });
      closeSync(file);
    },
  };
}

function unmakeable(path: string, cause: unknown): SynodError {
  const { code } = withQuotaCode(cause) as NodeJS.ErrnoException;
  if (code === 'ENOSPC' || code === 'EDQUOT') return unwritable(path, cause);
  return (
    explainDenial(path, cause, dirname(path)) ??
    new SynodError(
      'ERR_SYNOD_DIRECTORY',
      `${path} cannot be created (${code ?? String(cause)}). Check the permissions of the directory.`,
      { cause },
    )
  );
}

function heldByProcess(directory: string, pid: string): SynodError {
  if (pid !== String(process.pid)) return heldBy(directory, `process ${pid}`);
  return new SynodError(
    'ERR_SYNOD_DIRECTORY_LOCKED',
    `${directory} is held by process ${pid}, which is this one. Open it once and share the handle, or close it first. ` +
      'If a development server reloads modules, keep the handle in globalThis.',
  );
}

function heldBy(directory: string, holder: string): SynodError {
  return new SynodError('ERR_SYNOD_DIRECTORY_LOCKED', `${directory} is held by ${holder}. Close it there first.`);
}

/**
 * Creates the lock file `path` from `own`, a prepared file that identifies this process. Returns false if a lock file
 * already exists.
 */
function tryCreateLock(own: string, path: string): boolean {
  try {
    linkSync(own, path);
    return true;
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'EEXIST') return false;
    if (!NO_LINKS.has(code ?? '')) throw error;
  }
  try {
    writeFileSync(path, readFileSync(own), { flag: 'wx' });
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EEXIST') return false;
    throw error;
  }
}

/** Removes the lock of a dead process. Throws if the holder is alive. */
function removeStale(directory: string, path: string, stale: string, watchMs?: number): void {
  const content = readIfThere(path);
  if (content === undefined) return;
  const [pid] = content.split(' ');
  const holder = stateOfHolder(content);
  if (holder === 'alive') throw heldByProcess(directory, pid);
  if (holder === 'foreign' && hasHeartbeat(path, watchMs))
    throw heldBy(directory, `process ${pid || 'unknown'} of another container or another machine`);
  try {
    renameSync(path, stale);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return;
    throw error;
  }
  // If the renamed file is not the stale lock that was read above, another process replaced the stale lock first, and
  // this process has just renamed that process's valid lock. Put the valid lock back.
  if (readIfThere(stale) !== content) tryCreateLock(stale, path);
  rmSync(stale, { force: true });
}

function readIfThere(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  }
}

function isAlive(pid: number, started: string | undefined): boolean {
  if (!Number.isSafeInteger(pid) || pid <= 0) return false;
  const stat = statOf(pid);
  try {
    process.kill(pid, 0);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EPERM') return false;
    // The process belongs to another user. It counts as the holder unless its start time can be compared.
    if (stat === '' || started === '') return true;
  }
  // A zombie keeps its pid until its parent waits for it, which may be never. Its last threads may still be writing.
  const hasEnded = statField(stat, STATE_FIELD) === 'Z' && Number(statField(stat, THREADS_FIELD)) <= 1;
  return !hasEnded && statField(stat, START_FIELD) === started;
}

function bootId(): string {
  try {
    return readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim();
  } catch {
    return '-';
  }
}

function pidNamespace(): string {
  try {
    return readlinkSync('/proc/self/ns/pid');
  } catch {
    return '-';
  }
}

/**
 * Returns a process's start time in clock ticks since boot, which distinguishes the holder from a later process with
 * the same pid. Returns '' without /proc.
 */
function startTime(pid: number): string {
  return statField(statOf(pid), START_FIELD);
}

function statOf(pid: number): string {
  try {
    return readFileSync(`/proc/${pid}/stat`, 'utf8');
  } catch {
    return '';
  }
}
