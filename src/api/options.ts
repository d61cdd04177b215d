/**
 * The options of calls, and the consistency levels of reads.
 *
 *   linearizable   everything acknowledged to anybody before the call; one quorum round per batch of reads
 *   lease          the same while every clock keeps to `clockDriftPpm`; no round while the leader holds its lease
 *   session        at least what this handle wrote and saw
 *   stale          what is applied where it is asked
 */

export type Consistency = 'linearizable' | 'lease' | 'session' | 'stale';

/** Options of the calls on a user's handle. */
export interface ReadOptions extends ProposeOptions {
  /** What the answer must reflect; 'linearizable' where nothing is said. */
  consistency?: Consistency;
}

export interface SessionOptions {
  /** A key of the shard that a new session is for. */
  key?: string;
  /** Of a session to go on with, from `session.token`. */
  token?: string;
  /** Milliseconds until it must be open. */
  timeout?: number;
}

export interface LaneOptions {
  /** A lane of such reads instead of one of commands. */
  reads?: Consistency;
}

export interface ProposeOptions {
  /** Milliseconds after which to give up; see ERR_SYNOD_TIMEOUT and ERR_SYNOD_OUTCOME_UNKNOWN. */
  timeout?: number;
  signal?: AbortSignal;
}

/** The part of an engine session that servers use. */
export interface SessionHandle {
  readonly token: string;
  readonly shard: number;
  readonly lastApplied: number;
  readonly lastNumber: number;
  propose(command: Uint8Array, options?: ProposeOptions): Promise<Uint8Array>;
  close(): void;
  detach(): void;
}
