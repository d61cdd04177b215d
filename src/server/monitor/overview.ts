/**
 * What one look at a cluster tells a person: the shape that the dashboard, `synod top` and `synod status` share.
 *
 *   status() ─▶ observation ─▶ Monitor ─▶ Overview ─▶ page, terminal
 *
 * Times are milliseconds since 1970; latencies are milliseconds, null where there were no commands.
 */

export type Level = 'ok' | 'wait' | 'warn' | 'bad';
export type MemberState = 'up' | 'down' | 'starting';
export type LogState = 'sound' | 'full' | 'slow' | 'failed';

/** A node, or a replica of a cluster in one process. */
export interface MemberOverview {
  name: string;
  /** Where the others reach it; '' for a replica. */
  address: string;
  /** Its own page; null where it has none. */
  url: string | null;
  state: MemberState;
  since: number;
  log: LogState;
  /** False where it may have forgotten votes and learns first. */
  votes: boolean;
  /** True for a standby or a learner. It counts in no quorum figure. */
  isNonVoting?: boolean;
  flushMs: number | null;
  /** Slots that it has not applied yet, over all shards; null where it did not say. */
  behind: number | null;
  /** Members without a link to it, by their place in `nodes`. */
  unlinked: number[];
  /** Free bytes of its disk; null where it did not say. */
  free: number | null;
  /** Log bytes per second, and log that is kept. */
  logRate: number;
  kept: number;
  /** When its certificate ends; null where it has none, or did not say. */
  certificateEnd: number | null;
  /** False where it has told nothing of itself lately: then its figures say nothing. */
  isHeard: boolean;
  restarts: number;
  /** Since its newest snapshot; null where there is none. */
  snapshotAgeMs: number | null;
}

export interface Problem {
  level: 'warn' | 'bad';
  since: number;
  what: string;
  why: string;
  /** Where the command is to be run. */
  where: string;
  command: string;
}

export interface HappenedEvent {
  at: number;
  text: string;
  level: Level;
}

/** What the page of a demo may break, and mend; members by their place in `nodes`. */
export type Order =
  | { kind: 'kill'; node: number }
  | { kind: 'transfer'; shard: number; node: number }
  | { kind: 'cut' | 'join'; node: number; other: number };

/** One true sentence, and what supports it. */
export interface Verdict {
  level: Level;
  title: string;
  text: string;
  /** Members that vote now, and how many must. */
  voting: number;
  needed: number;
  problems: Problem[];
}

export interface Overview extends Verdict {
  at: number;
  /** Since when the title holds. */
  since: number;
  cluster: string;
  kind: 'node' | 'replica';
  /** Place in `nodes` of the node that tells this. */
  self: number;
  /** True where the page may order faults: in the demo alone. */
  canBreak: boolean;
  device: string;
  durable: boolean;
  rate: number;
  inFlight: number;
  p50: number | null;
  p99: number | null;
  acknowledged: number;
  /** Commands lost, where somebody counts them: the demo does. */
  lost: number | null;
  /** Median and p99 of each stage of a command's way, or null. */
  stages: [number, number][] | null;
  /** A character per shard: place in `nodes` of its leader in base 36, '-' = none. */
  leaders: string;
  nodes: MemberOverview[];
  /** The last ones, oldest first. */
  events: HappenedEvent[];
}

/** The last minutes, a value per second; null where nothing was measured. */
export interface PastOverview {
  from: number;
  rate: (number | null)[];
  p99: (number | null)[];
}
