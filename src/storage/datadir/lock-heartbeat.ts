/**
 * The pulse of a lock file: its holder changes the file's time again and again, and makes sure that the name in it is still its own. So a newcomer in
 * another container or on another machine sees that the holder lives, and a holder that was suspended sees that somebody took over.
 *
 *   holder    every LOCK_HEARTBEAT_MS, from each thread that writes to the directory: read the name ─▶ new time
 *   newcomer  watches for WATCH_MS: the time moves, or the name changes ─▶ held
 *
 * A thread looks before it works, so what it writes and sends lies at most one turn and LOCK_HEARTBEAT_MS behind a look that was good.
 */
import { closeSync, fstatSync, openSync, readFileSync, utimesSync } from 'node:fs';
import { SynodError } from '../../base/errors.ts';
import { pause } from '../../platform/os.ts';

export const LOCK_HEARTBEAT_MS = 500;
/** Several beats: a busy holder may be late. */
const WATCH_MS = 2500;
const LOOK_MS = 100;
const GONE = 'gone';

/** What a holder writes into its lock, and where. */
export interface LockOwner {
  path: string;
  content: string;
}

export class LockHeartbeat {
  readonly #name: LockOwner;
  #shownMs = Number.NEGATIVE_INFINITY;

  constructor(name: LockOwner) {
    this.#name = name;
  }

  /** Called in every turn of a thread that writes to the directory. Throws ERR_SYNOD_DIRECTORY_LOCKED when another has taken it. */
  check(nowMs: number): void {
    if (nowMs - this.#shownMs < LOCK_HEARTBEAT_MS) return;
    if (!this.show()) {
      throw new SynodError(
        'ERR_SYNOD_DIRECTORY_LOCKED',
        `Another process took over ${this.#name.path} while this one stood still: this one writes no more. Close it.`,
      );
    }
    this.#shownMs = nowMs;
  }

  /** False when the lock is not ours any more. */
  show(): boolean {
    const { path, content } = this.#name;
    try {
      if (readFileSync(path, 'utf8') !== content) return false;
      const now = Date.now() / 1000;
      utimesSync(path, now, now);
      return true;
    } catch (error) {
      // A medium that fails for a moment takes nobody's place.
      return (error as NodeJS.ErrnoException).code !== 'ENOENT';
    }
  }
}

/** Watches a lock whose holder cannot be asked for. Holds the thread up for `watchMs` when nobody lives. */
export function hasHeartbeat(path: string, watchMs = WATCH_MS): boolean {
  const before = stateOf(path);
  for (let waited = 0; waited < watchMs; waited += LOOK_MS) {
    pause(LOOK_MS);
    const now = stateOf(path);
    if (now !== before) return now !== GONE;
  }
  return false;
}

/** Opened anew each time: only then does a network volume ask its server. */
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
