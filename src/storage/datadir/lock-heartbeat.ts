/**
 * The heartbeat of a lock file. The holder regularly checks that the file still names it, and updates its timestamp. A
 * process in another container or on another machine can thus see that the holder is alive, and a holder that was
 * suspended notices if the lock was taken over.
 *
 *   holder    every LOCK_HEARTBEAT_MS, on each thread that writes to the directory: read the owner ─▶ update the time
 *   newcomer  watches for WATCH_MS: if the time or the owner changes ─▶ the lock is held
 *
 * Each thread checks the lock before it does any work. After its last successful check, a thread therefore keeps
 * writing and sending for at most LOCK_HEARTBEAT_MS plus one iteration of its event loop.
 */
import { closeSync, existsSync, fstatSync, openSync, readFileSync, utimesSync } from 'node:fs';
import { SynodError } from '../../base/errors.ts';
import { pause } from '../../platform/os.ts';

export const LOCK_HEARTBEAT_MS = 500;
/**
 * How long a process watches a lock file before it considers the holder dead. This spans several heartbeats, because a
 * busy holder may be late.
 */
const WATCH_MS = 2500;
const POLL_MS = 100;
const GONE = 'gone';

/** The path of a lock file, and the contents that identify its holder. */
export interface LockOwner {
  path: string;
  content: string;
}

export class LockHeartbeat {
  readonly #name: LockOwner;
  #touchedAtMs = Number.NEGATIVE_INFINITY;

  constructor(name: LockOwner) {
    this.#name = name;
  }

  /**
   * Renews the lock heartbeat if it is due. Every thread that writes to the directory calls this in each iteration of
   * its event loop. Throws ERR_SYNOD_DIRECTORY_LOCKED if another process has taken the lock.
   */
  check(nowMs: number): void {
    if (nowMs - this.#touchedAtMs < LOCK_HEARTBEAT_MS) return;
    if (!this.show()) {
      const { path } = this.#name;
      const loss = existsSync(path)
        ? `Another process took over ${path} while this one was paused`
        : `${path} was deleted or moved, or another process took over and released it`;
      throw new SynodError('ERR_SYNOD_DIRECTORY_LOCKED', `${loss}, so this process has stopped writing. Close it.`);
    }
    this.#touchedAtMs = nowMs;
  }

  /**
   * Updates the lock file's timestamp, to show that the holder is alive. Returns false if this process no longer holds
   * the lock.
   */
  show(): boolean {
    const { path, content } = this.#name;
    try {
      if (readFileSync(path, 'utf8') !== content) return false;
      const now = Date.now() / 1000;
      utimesSync(path, now, now);
      return true;
    } catch (error) {
      // A transient disk error does not mean that the lock was taken over.
      return (error as NodeJS.ErrnoException).code !== 'ENOENT';
    }
  }
}

/**
 * Returns true if the lock file changes within `watchMs`, which shows that its holder is alive. It is used for holders
 * that cannot be checked by process id. If the holder is dead, this blocks the thread for all of `watchMs`.
 */
export function hasHeartbeat(path: string, watchMs = WATCH_MS): boolean {
  const before = stateOf(path);
  for (let waited = 0; waited < watchMs; waited += POLL_MS) {
    pause(POLL_MS);
    const now = stateOf(path);
    if (now !== before) return now !== GONE;
  }
  return false;
}

/**
 * Returns the lock file's modification time and contents as one string. The file is reopened each time, because a
 * network file system revalidates its cache only on open.
 */
function stateOf(path: string): string {
  try {
    const file = openSync(path, 'r');
    try {
      return `${fstatSync(file, { bigint: true }).mtimeNs} ${readFileSync(file, 'utf8')}`;
    } finally {
      closeSync(file);
    }
  } catch {
    return GONE;
  }
}
