/** The errors that users see. Each has a stable code and says whether a retry can succeed. */

export const ERROR_CODES = {
  /** The cluster, node or client on which the call was made has been closed. Open a new one. */
  ERR_SYNOD_CLOSED: { retryable: false },
  /** An option has the wrong type or is out of range. */
  ERR_SYNOD_CONFIG: { retryable: false },
  /** The client's token or certificate is missing or unknown, or its role does not allow the call. */
  ERR_SYNOD_ACCESS: { retryable: false },
  /** A command or query is longer than `payloadBytesMax`. */
  ERR_SYNOD_PAYLOAD_TOO_LARGE: { retryable: false },
  /** The key is empty or longer than KEY_BYTES_MAX. */
  ERR_SYNOD_KEY: { retryable: false },
  /**
   * The shared-memory queue that carries this client's requests to the shard is full. Poll for the replies to earlier
   * requests, then retry.
   */
  ERR_SYNOD_FULL: { retryable: true },
  /** The call was aborted before the command was submitted. The command was not applied. */
  ERR_SYNOD_ABORTED: { retryable: true },
  /** The call timed out before any replica took the command. The command was not applied. */
  ERR_SYNOD_TIMEOUT: { retryable: true },
  /** The call was aborted, timed out or closed after the command was submitted. The command may still be applied. */
  ERR_SYNOD_OUTCOME_UNKNOWN: { retryable: false },
  /** The command was applied exactly once, but its reply is no longer stored. */
  ERR_SYNOD_REPLY_EVICTED: { retryable: false },
  /** The session has expired. The outcome of its unanswered commands is unknown. Open a new session. */
  ERR_SYNOD_SESSION_EXPIRED: { retryable: false },
  /** The shard's session table is full. */
  ERR_SYNOD_SESSIONS_FULL: { retryable: true },
  /** The state machine threw an exception, which stopped the shard on that replica. */
  ERR_SYNOD_MACHINE_FAILED: { retryable: false },
  /**
   * Replicas gave different results for the same commands. At a node, the error is `retryable` all the same, because the
   * call was not taken and another node may answer.
   */
  ERR_SYNOD_NONDETERMINISTIC: { retryable: false },
  /** The replica's log differs from those of the other voters, so it has stopped. Another node may answer. */
  ERR_SYNOD_FORKED: { retryable: true },
  /** The machine module cannot be loaded or does not implement StateMachine. */
  ERR_SYNOD_MACHINE_MODULE: { retryable: false },
  /** The data directory cannot be created, read or written. */
  ERR_SYNOD_DIRECTORY: { retryable: false },
  /** The data directory was created for another cluster, another node or another shard count. */
  ERR_SYNOD_DIRECTORY_MISMATCH: { retryable: false },
  /** Another process has locked the data directory. */
  ERR_SYNOD_DIRECTORY_LOCKED: { retryable: true },
  /** The disk has too little free space. */
  ERR_SYNOD_DISK_FULL: { retryable: true },
  /** The state has reached its memory limit (`memoryBytesMax`). The command was not applied. */
  ERR_SYNOD_STATE_FULL: { retryable: false },
  /** A write or fsync of the write-ahead log failed. The log rejects all writes until the replica restarts. */
  ERR_SYNOD_LOG_FAILED: { retryable: true },
  /** The write-ahead log is corrupt in the middle, not just torn at its end. Its files have been left unchanged. */
  ERR_SYNOD_LOG_DAMAGED: { retryable: false },
  ERR_SYNOD_SNAPSHOT_DAMAGED: { retryable: false },
  /** The file is not a backup, or it is damaged or truncated. */
  ERR_SYNOD_BACKUP: { retryable: false },
  /** The stored data cannot be redistributed over a different number of shards. Nothing was changed. */
  ERR_SYNOD_RESHARD: { retryable: false },
  /** The requested `durability` mode does not work on this path or machine. */
  ERR_SYNOD_DURABILITY: { retryable: false },
  /** The shard found no leader or no quorum before the deadline. */
  ERR_SYNOD_NO_LEADER: { retryable: true },
  /**
   * The call needs every node to run this version of Synod, but some node runs an older version or has not connected
   * yet. Nothing was done.
   */
  ERR_SYNOD_UPGRADING: { retryable: true },
  /** A forced recovery was refused because a majority of the members is still running. */
  ERR_SYNOD_QUORUM: { retryable: false },
  /** The `listen` address is in use or does not exist on this machine. */
  ERR_SYNOD_LISTEN: { retryable: true },
  /** The certificates cannot be read or do not match each other. */
  ERR_SYNOD_TLS: { retryable: false },
  /** No node answers at the address. */
  ERR_SYNOD_UNREACHABLE: { retryable: true },
  /** A worker thread could not be started in time. */
  ERR_SYNOD_WORKER_START: { retryable: true },
  /** The keys of one command belong to different shards. Nothing was done. */
  ERR_SYNOD_CROSS_SHARD: { retryable: false },
  /** A watch was asked to start at a revision so old that the store no longer keeps the changes since then. */
  ERR_SYNOD_REVISION_GONE: { retryable: false },
  /** The caller no longer holds a lock, lease or leadership that it had acquired. */
  ERR_SYNOD_LOST: { retryable: false },
  /** A value could not be encoded or decoded, or `increment` found a value that is not a number. */
  ERR_SYNOD_VALUE: { retryable: false },
  /** A state machine that keeps its state in the key-value store threw in `apply`. The command was rolled back. */
  ERR_SYNOD_REJECTED: { retryable: false },
  /** Over HTTP: the key does not exist. */
  ERR_SYNOD_NOT_FOUND: { retryable: false },
  /** Over HTTP: the condition in the request's `If-Match` or `If-None-Match` header is false. Nothing was changed. */
  ERR_SYNOD_PRECONDITION: { retryable: false },
  /**
   * During WAL replay after a crash, the state machine gave other replies or another state than when the commands were first
   * acknowledged.
   */
  ERR_SYNOD_REPLAY_DIFFERS: { retryable: false },
  /** The requested membership change is invalid. Nothing was changed. */
  ERR_SYNOD_MEMBERS: { retryable: false },
  /** Another membership change is in progress, or some shards have not completed the last one. */
  ERR_SYNOD_MEMBERS_BUSY: { retryable: true },
  /** An internal invariant was violated. The shard stopped in order to protect acknowledged state. */
  ERR_SYNOD_INVARIANT: { retryable: false },
} as const;

export type ErrorCode = keyof typeof ERROR_CODES;

/** The class of every error that Synod throws or rejects with. Branch on `code`; the message may change. */
export class SynodError extends Error {
  /**
   * Makes `instanceof SynodError` also true for errors from another copy of this module, because a program may load
   * several copies.
   */
  static override [Symbol.hasInstance](value: unknown): value is SynodError {
    return value instanceof Error && value.name === 'SynodError' && 'retryable' in value;
  }

  readonly code: ErrorCode;
  /** True if the same call may succeed later without any change by the caller. */
  readonly retryable: boolean;
  /** For `ERR_SYNOD_REJECTED`: the `code` of the error that the machine's `apply` threw, if it had one. */
  declare machineCode?: string | number;

  constructor(code: ErrorCode, message: string, options?: ErrorOptions) {
    super(message, options);
    this.name = 'SynodError';
    this.code = code;
    this.retryable = ERROR_CODES[code].retryable;
  }
}

/** Marks one error as retryable although its code is not. */
export function asRetryable(error: SynodError): SynodError {
  return Object.assign(error, { retryable: true });
}

/**
 * Recreates an error that a node has sent. Release 0.4 reports a divergence also for commands that may take effect, so
 * that code is retryable only if the node says so.
 */
export function reportedError(code: ErrorCode, message: string, retryable: unknown): SynodError {
  const error = new SynodError(code, message);
  return code === 'ERR_SYNOD_NONDETERMINISTIC' && retryable === true ? asRetryable(error) : error;
}

type Globals = Pick<typeof globalThis, 'setTimeout' | 'clearTimeout'> & { TextEncoder?: unknown };

/**
 * Returns an error message if the globals are not those of Node.js. Test runners that imitate a browser remove features
 * that Synod's threads and timers need. The check runs in this module because it is loaded first, before other modules
 * can fail with a more confusing error.
 */
export function environmentProblem(globals: Globals): string | undefined {
  const timer = globals.setTimeout(() => {}, 0);
  globals.clearTimeout(timer);
  // In a browser, setTimeout returns a number.
  if (globals.TextEncoder !== undefined && typeof timer === 'object') return undefined;
  return "Synod needs a Node.js environment, but this one imitates a browser: set testEnvironment: 'node' (Jest) or environment: 'node' (Vitest).";
}

const problem = environmentProblem(globalThis);
if (problem !== undefined) throw new Error(problem);

/**
 * The error message of an `inspect` query that reaches a replica while it installs a snapshot. Unlike other query
 * failures, this failure is temporary.
 */
export const REPLICA_IS_RESTORING = 'the replica is restoring a snapshot; try again';
