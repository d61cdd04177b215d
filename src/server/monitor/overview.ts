/**
 * The summary of a cluster that the dashboard, `synod top` and `synod status` share.
 *
 *   status() ─▶ observation ─▶ Monitor ─▶ Overview ─▶ page, terminal
 *
 * Times are in milliseconds since 1970. Latencies are in milliseconds, and null if there were no commands.
 */

export type Level = 'ok' | 'wait' | 'warn' | 'bad';
export type MemberState = 'up' | 'down' | 'starting';
export type LogState = 'sound' | 'full' | 'slow' | 'failed';

/** A node, or a replica of an in-process cluster. */
export interface MemberOverview {
  name: string;
  /** The member's peer address; '' for a replica. */
  address: string;
  /** The URL of the member's dashboard, or null if it has none. */
  url: string | null;
  state: MemberState;
  since: number;
  log: LogState;
  /** False while the member is rejoining after it may have lost votes. */
  votes: boolean;
  /** True for a standby or a learner. It counts in no quorum figure. */
  isNonVoting?: boolean;
  /** Why the last handshake with a member that counts as down failed, if it did. Such a member may be running. */
  refusal?: string;
  flushMs: number | null;
  /** The slots that the member has not applied yet, over all shards; null if unknown. */
  behind: number | null;
  /** The indices in `nodes` of the members to which it has no link. */
  unlinked: number[];
  /** The free bytes on its disk; null if unknown. */
  free: number | null;
  /** The WAL bytes written per second, and the WAL bytes retained. */
  logRate: number;
  kept: number;
  /** When its certificate expires; null if it has none or the time is unknown. */
  certificateEnd: number | null;
  /** False if the member has sent no recent report, in which case its figures are placeholders. */
  isHeard: boolean;
  restarts: number;
  /** The greatest age among its shards' newest snapshots; null if there is no snapshot. */
  snapshotAgeMs: number | null;
}

export interface Problem {
  level: 'warn' | 'bad';
  since: number;
  what: string;
  why: string;
  /** Where to run the command. */
  where: string;
  command: string;
}

export interface HappenedEvent {
  at: number;
  text: string;
  level: Level;
}

/** An action of the demo's page, which injects or repairs a fault. Members are given by their index in `nodes`. */
export type Order =
  | { kind: 'kill'; node: number }
  | { kind: 'transfer'; shard: number; node: number }
  | { kind: 'cut' | 'join'; node: number; other: number };

/** The health summary and the figures behind it. */
export interface Verdict {
  level: Level;
  title: string;
  text: string;
  /** The number of members that can vote now, and the size of a majority. */
  voting: number;
  needed: number;
  problems: Problem[];
}

export interface Overview extends Verdict {
  at: number;
  /** When the title last changed. */
  since: number;
  cluster: string;
  kind: 'node' | 'replica';
  /** The index in `nodes` of the reporting node. */
  self: number;
  /** True if the reporting node was removed from the cluster. It then knows nothing about the cluster's health. */
  isRemoved?: boolean;
  /** True if the page may inject faults, which only the demo allows. */
  canBreak: boolean;
  device: string;
  durable: boolean;
  rate: number;
  inFlight: number;
  p50: number | null;
  p99: number | null;
  acknowledged: number;
  /** The number of lost commands. Only the demo counts them; otherwise it is null. */
  lost: number | null;
  /** The median and p99 latency of each stage of a command, or null if none was timed. */
  stages: [number, number][] | null;
  /** One character per shard: its leader's index in `nodes` in base 36, or '-' if it has no leader. */
  leaders: string;
  nodes: MemberOverview[];
  /** The most recent events, oldest first. */
  events: HappenedEvent[];
}

/** Recent history with one value per second; null if nothing was measured in that second. */
export interface PastOverview {
  from: number;
  rate: (number | null)[];
  p99: (number | null)[];
}
