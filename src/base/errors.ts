/**
 * The errors a user meets. Each has a stable code, says whether trying again can help, and what to do.
 */

export const ERROR_CODES = {
  /** The handle was closed; open it again. */
  ERR_SYNOD_CLOSED: { retryable: false },
  /** An option has a wrong type or lies outside its range. */
  ERR_SYNOD_CONFIG: { retryable: false },
  /** The client may not do that: its token or certificate is missing, unknown, or has a lesser role. */
  ERR_SYNOD_ACCESS: { retryable: false },
  /** A command or query is longer than `payloadBytesMax`. */
  ERR_SYNOD_PAYLOAD_TOO_LARGE: { retryable: false },
  /** The key is empty or longer than KEY_BYTES_MAX. */
  ERR_SYNOD_KEY: { retryable: false },
  /** The ring is full: try again once completions were polled. */
  ERR_SYNOD_FULL: { retryable: true },
  /** Aborted before anything was published: it surely did not happen. */
  ERR_SYNOD_ABORTED: { retryable: true },
  /** Timed out before any replica took the command: it surely did not happen. */
  ERR_SYNOD_TIMEOUT: { retryable: true },
  /** Published, then aborted, timed out or closed: it may or may not take effect. */
  ERR_SYNOD_OUTCOME_UNKNOWN: { retryable: false },
  /** Applied exactly once, but the reply is no longer remembered. */
  ERR_SYNOD_REPLY_EVICTED: { retryable: false },
  /** The session expired through the log: earlier outcomes are unknown, open a new one. */
  ERR_SYNOD_SESSION_EXPIRED: { retryable: false },
  /** No further session fits the session table. */
  ERR_SYNOD_SESSIONS_FULL: { retryable: true },
  /** The state machine threw; its group stopped on that replica. */
  ERR_SYNOD_MACHINE_FAILED: { retryable: false },
  /** Replicas disagree on the replies of the same slots: the machine is not deterministic. */
  ERR_SYNOD_NONDETERMINISTIC: { retryable: false },
  /** The machine module cannot be loaded or does not implement StateMachine. */
  ERR_SYNOD_MACHINE_MODULE: { retryable: false },
  /** The directory cannot be created, read or written. */
  ERR_SYNOD_DIRECTORY: { retryable: false },
  /** The directory belongs to another cluster, node or shard count. */
  ERR_SYNOD_DIRECTORY_MISMATCH: { retryable: false },
  /** Another process holds the directory. */
  ERR_SYNOD_DIRECTORY_LOCKED: { retryable: true },
  /** Not enough space on the device. */
  ERR_SYNOD_DISK_FULL: { retryable: true },
  /** The machine has no memory left for more state: nothing was done. */
  ERR_SYNOD_STATE_FULL: { retryable: false },
  /** A write or flush failed; the log is latched closed until the replica is restarted. */
  ERR_SYNOD_LOG_FAILED: { retryable: true },
  /** The log is damaged in the middle; it was not cut. */
  ERR_SYNOD_LOG_DAMAGED: { retryable: false },
  ERR_SYNOD_SNAPSHOT_DAMAGED: { retryable: false },
  /** The file is no backup, or is damaged or cut short. */
  ERR_SYNOD_BACKUP: { retryable: false },
  /** The asked-for log device does not work on this path or machine. */
  ERR_SYNOD_DURABILITY: { retryable: false },
  /** The group has no leader or no quorum in time. */
  ERR_SYNOD_NO_LEADER: { retryable: true },
  /** The call needs all nodes at this version, and one is not or was not heard yet: nothing was done. */
  ERR_SYNOD_UPGRADING: { retryable: true },
  /** A majority of the members lives: nothing has to be given up. */
  ERR_SYNOD_QUORUM: { retryable: false },
  /** The address of `listen` is taken or does not exist. */
  ERR_SYNOD_LISTEN: { retryable: true },
  /** Certificates cannot be read or do not fit together. */
  ERR_SYNOD_TLS: { retryable: false },
  /** No node answers at the address. */
  ERR_SYNOD_UNREACHABLE: { retryable: true },
  /** A worker could not be started in time. */
  ERR_SYNOD_WORKER_START: { retryable: true },
  /** Keys of one command lie in different shards: nothing was done. */
  ERR_SYNOD_CROSS_SHARD: { retryable: false },
  /** A watch was to begin where history is no longer kept. */
  ERR_SYNOD_REVISION_GONE: { retryable: false },
  /** A lock, lease or leadership is not held any more. */
  ERR_SYNOD_LOST: { retryable: false },
  /** A value is not what its codec takes, or no number where one is added to. */
  ERR_SYNOD_VALUE: { retryable: false },
  /** The members cannot be changed like this; nothing was changed. */
  ERR_SYNOD_MEMBERS: { retryable: false },
  /** Another change of members is under way, or not all shards have arrived yet. */
  ERR_SYNOD_MEMBERS_BUSY: { retryable: true },
  /** An invariant does not hold; the group stopped rather than risk acknowledged state. */
  ERR_SYNOD_INVARIANT: { retryable: false },
} as const;

export type ErrorCode = keyof typeof ERROR_CODES;

/** Every error this package throws or rejects with. */
export class SynodError extends Error {
  /** Also one of another copy of this module: a program may have several. */
  static override [Symbol.hasInstance](value: unknown): value is SynodError {
    return value instanceof Error && value.name === 'SynodError' && 'retryable' in value;
  }

  readonly code: ErrorCode;
  /** True where the same call may succeed later without any change by the caller. */
  readonly retryable: boolean;

  constructor(code: ErrorCode, message: string, options?: ErrorOptions) {
    super(message, options);
    this.name = 'SynodError';
    this.code = code;
    this.retryable = ERROR_CODES[code].retryable;
  }
}

type Globals = Pick<typeof globalThis, 'setTimeout' | 'clearTimeout'> & { TextEncoder?: unknown };

/**
 * What to do where this is not the environment of Node.js; undefined where it is. Test runners that imitate a browser take away what threads and timers
 * need. This module is loaded first, so it says so before an error about something else comes.
 */
export function environmentProblem(globals: Globals): string | undefined {
  const timer = globals.setTimeout(() => {}, 0);
  globals.clearTimeout(timer);
  // A browser's timers are numbers.
  if (globals.TextEncoder !== undefined && typeof timer === 'object') return undefined;
  return "synod needs the environment of Node.js, and this one imitates a browser: set testEnvironment: 'node' (Jest) or environment: 'node' (Vitest).";
}

const problem = environmentProblem(globalThis);
if (problem !== undefined) throw new Error(problem);
