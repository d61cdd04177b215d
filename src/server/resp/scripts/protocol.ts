/**
 * The messages between a node's Redis endpoint and its script thread. Keys and arguments are latin1 strings, which are
 * cheaper to pass between threads than buffers.
 *
 *   read the keys ─▶ Task ─▶ script thread ─▶ Outcome ─▶ write, if what was read is unchanged; otherwise start again
 *
 * The thread keeps no data between tasks, so a task can be repeated at any time.
 */
import type { Routing } from '../../../api/routing.ts';
import type { Role } from '../../../config/index.ts';

/** A command that runs on the script thread. `keys` are the client's keys that it is expected to use. */
export type Call = { keys: string[]; args: string[] } & (
  | { kind: 'script'; source: string; sha: string; isReadOnly: boolean }
  | { kind: 'load'; source: string; sha: string }
  | { kind: 'command' }
);

/** A stored key that WATCH has read, with the revision and the expiry that it had. */
export type Watched = [key: string, revision: number, expiry: number];

/** One request of a client: a single call, or a transaction that contains one. A string is a finished reply. */
export interface Job {
  calls: (Call | string)[];
  /** Set for EXEC, which answers with an array, or with nil if one of these keys has changed. */
  watched: Watched[] | undefined;
  database: number;
  protocol: 2 | 3;
  role: Role;
}

/** A stored key as it was read. A missing key has no value, and the revision and expiry 0. */
export interface Entry {
  value: Uint8Array | undefined;
  revision: number;
  expiry: number;
  remainingMs: number;
}

/** Jobs that run one after the other on the same entries, and are committed together. */
export interface Task {
  jobs: Job[];
  entries: Map<string, Entry>;
  /** True if the entries were read through the log, with their expiries. Otherwise those are unknown. */
  hasClock: boolean;
  /** Undefined if no job has named a key yet. */
  shard: number | undefined;
  routing: Routing;
  payloadBytesMax: number;
}

/** The final state of a key: a value, a deletion (null), or only a new expiry (undefined). */
export type Write = [key: string, value: Uint8Array | null | undefined, ttl: number];

export type Outcome =
  /** The first `replies.length` jobs have run. Their results hold if the keys in `reads` are unchanged. */
  | { kind: 'done'; replies: string[]; reads: string[]; writes: Write[]; unloadable: string[] }
  /** Job `index` needs entries or a clock that the task lacks. */
  | { kind: 'incomplete'; index: number; missing: string[]; needsClock: boolean; shard: number }
  /** Job `index` has exceeded a limit, and must write nothing. */
  | { kind: 'failed'; index: number; message: string };

export interface Bundle {
  tasks: Task[];
  /** Shared words, at the PROGRESS_ indexes, with which the endpoint finds a job that does not end. */
  progress: Int32Array;
}

/** The number of jobs that the thread has started, or 0 while it runs none. */
export const PROGRESS_SERIAL = 0;
/** The index of the running task in its bundle, and of the running job in its task. */
export const PROGRESS_TASK = 1;
export const PROGRESS_JOB = 2;

/** The most keys that one job may use. */
export const JOB_KEYS_MAX = 4096;
