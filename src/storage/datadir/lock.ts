/**
 * One process at a time in a directory. On Windows and macOS the system itself holds a file for its process. On Linux there is a lock file with the
 * holder's pid, its start time, and the boot and pid namespace in which they mean something; it is taken over only from a process that is gone.
 * A holder in another container or on another machine cannot be asked for: it shows its pulse, a lock file whose time moves (lock-pulse).
 *
 * Made by a link, so that it never stands there without its content; where links are missing (FAT, some network volumes) by an exclusive create.
 * A stale one is moved away by a rename and looked at again, so that of two processes that find it none removes the fresh lock of the other.
 */
import {
  closeSync,
  constants,
  linkSync,
  openSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { SynodError } from '../../base/errors.ts';
import { HOLD_FLAGS, statField } from '../../platform/os.ts';
import { hasHeartbeat, LOCK_HEARTBEAT_MS, LockHeartbeat, type LockOwner } from './lock-heartbeat.ts';

const LOCK_ATTEMPTS = 3;
/** This boot of the machine, and the namespace of process ids: elsewhere the same pid and start time are somebody else. */
const SURROUNDINGS: readonly string[] = [bootId(), pidNamespace()];
/** A file system without hard links says so in one of these ways. */
const NO_LINKS = new Set(['EPERM', 'EOPNOTSUPP', 'ENOTSUP', 'ENOSYS', 'EINVAL', 'EXDEV']);

export interface HeldDirectory {
  /** What whoever writes to the directory looks at again. Undefined where the system holds it, and nobody can take it over. */
  name: LockOwner | undefined;
  /** False once it was released, or another process took it over. */
  isOurs(): boolean;
  release(): void;
}

/** Takes the directory. Throws ERR_SYNOD_DIRECTORY_LOCKED while a living process holds it. */
export function lockDirectory(directory: string, watchMs?: number, holdFlags = HOLD_FLAGS): HeldDirectory {
  if (holdFlags !== undefined) return holdDirectory(directory, holdFlags);
  const path = join(directory, 'lock');
  const own = `${path}.${process.pid}`;
  const content = [process.pid, startTime(process.pid), ...SURROUNDINGS].join(' ');
  try {
    writeFileSync(own, content);
    for (let attempt = 0; attempt < LOCK_ATTEMPTS; attempt++) {
      if (isPlaced(own, path)) return held({ path, content });
      removeStale(directory, path, `${own}.stale`, watchMs);
    }
  } catch (cause) {
    if (cause instanceof SynodError) throw cause;
    throw unmakeable(path, cause);
  } finally {
    rmSync(own, { force: true });
  }
  throw new SynodError('ERR_SYNOD_DIRECTORY_LOCKED', `${directory} was taken by another process just now.`);
}

function held(name: LockOwner): HeldDirectory {
  const pulse = new LockHeartbeat(name);
  // Workers show it as well; this one covers the start, when they read their logs.
  const timer = setInterval(() => pulse.show(), LOCK_HEARTBEAT_MS);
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

/** Where the system itself knows the holder: no pid to be taken for another's, and no link. `lock` is for people. */
function holdDirectory(directory: string, flags: number): HeldDirectory {
  const path = join(directory, 'lock');
  let file: number;
  try {
    file = openSync(`${path}.held`, constants.O_RDWR | constants.O_CREAT | flags);
    writeFileSync(path, String(process.pid));
  } catch (cause) {
    if (!['EBUSY', 'EAGAIN'].includes((cause as NodeJS.ErrnoException).code ?? '')) throw unmakeable(path, cause);
    throw heldBy(directory, `process ${readIfThere(path) ?? 'unknown'}`);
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
  const { code } = cause as NodeJS.ErrnoException;
  return new SynodError(
    'ERR_SYNOD_DIRECTORY',
    `${path} cannot be made (${code ?? String(cause)}): check the rights of the directory.`,
    { cause },
  );
}

function heldBy(directory: string, holder: string): SynodError {
  return new SynodError('ERR_SYNOD_DIRECTORY_LOCKED', `${directory} is held by ${holder}: close it there first.`);
}

/** Makes the lock out of `own`, unless there is one. */
function isPlaced(own: string, path: string): boolean {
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

/** Moves the lock of a process that is gone out of the way; throws when its holder lives. */
function removeStale(directory: string, path: string, stale: string, watchMs?: number): void {
  const content = readIfThere(path);
  if (content === undefined) return;
  const [pid, started, ...surroundings] = content.split(' ');
  const isOurs = surroundings.join(' ') === SURROUNDINGS.join(' ');
  if (isOurs && isAlive(Number(pid), started)) throw heldBy(directory, `process ${pid}`);
  if (!isOurs && hasHeartbeat(path, watchMs))
    throw heldBy(directory, `process ${pid || 'unknown'} of another container or another machine`);
  try {
    renameSync(path, stale);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return;
    throw error;
  }
  // Somebody was faster and the moved one is theirs: it goes back.
  if (readIfThere(stale) !== content) isPlaced(stale, path);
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
  try {
    process.kill(pid, 0);
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM';
  }
  return startTime(pid) === started;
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

/** Start time of a process in clock ticks since boot: tells a reused pid from the holder. Empty where /proc is missing. */
function startTime(pid: number): string {
  try {
    return statField(readFileSync(`/proc/${pid}/stat`, 'utf8'), 22);
  } catch {
    return '';
  }
}
