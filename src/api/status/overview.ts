/**
 * The summary of a cluster that the dashboard, `synod top` and `synod status` share.
 *
 *   status() ─▶ observation ─▶ Monitor ─▶ Overview ─▶ page, terminal
 *
 * Times are in milliseconds since 1970. Latencies are in milliseconds, and null if there were no commands.
 */
import type { ExpiringPart } from './credential-status.ts';

export type Level = 'ok' | 'wait' | 'warn' | 'bad';
/**
 * A member is `joining` while it has just been added, and has not connected yet. It is `unknown` to a node that was
 * removed or excluded.
 */
export type MemberState = 'up' | 'down' | 'starting' | 'joining' | 'unknown';
export type LogState = 'sound' | 'full' | 'slow' | 'failed';
/** Why a shard has stopped on a member: its log differs from the others', its state does, or anything else. */
export type Fault = 'forked' | 'diverged' | 'stopped';

/** The writes and reads that were answered per second, and the calls that wait for a reply. */
export interface CallRates {
  rate: number;
  readRate: number;
  inFlight: number;
}

/** A node, or a replica of an in-process cluster. */
export interface MemberOverview {
  name: string;
  /** The address at which other nodes reach this member; '' for a replica of an in-process cluster. */
  address: string;
  /** The URL of the member's dashboard, or null if it has none. */
  url: string | null;
  state: MemberState;
  since: number;
  log: LogState;
  /** False while the member does not vote in some shard, because it is rejoining, unverified or far behind. */
  votes: boolean;
  /**
   * True while the member lacks a leader for some shard, or its membership is changing. It may then be further behind
   * than it knows.
   */
  isUnsettled?: boolean;
  /** True if the member votes, but has not applied what it missed before its start. */
  isCatchingUp?: boolean;
  /** True if the member has lost log records, and has not yet recovered them from the others. */
  hasLostRecords?: boolean;
  /** Present if the member's machine lags. It shows whether its leader waits for it. */
  lag?: 'setsPace' | 'leftBehind';
  /** Present if a shard has stopped on the member. */
  fault?: Fault;
  /** Present if the member keeps running although its log or state differs from that of another member. */
  mismatch?: 'history' | 'state';
  /** True for a non-voting member (a standby or a learner). Such a member is left out of all quorum counts. */
  isNonVoting?: boolean;
  /** True for a non-voting member that will vote once it has caught up. */
  isLearning?: boolean;
  /** True for a member with an empty log that cannot vote before it has heard from every other member. */
  isNew?: boolean;
  /** True if the member has just started or returned, and some of its links are not up yet. */
  isConnecting?: boolean;
  /** True for a member whose state is `down` although no majority has confirmed that. It may be running. */
  isUnreachable?: boolean;
  /** The calls that enter through this node. Absent for a replica, and if the node has not reported them. */
  calls?: CallRates;
  /**
   * Why the last handshake with this member failed. It is set only for a member that is shown as down, whose process
   * may in fact be running.
   */
  refusal?: string;
  flushMs: number | null;
  /** The number of committed log slots that the member has not applied yet, summed over all shards; null if unknown. */
  behind: number | null;
  /** The members to which this member has no network link, as indices into `Overview.nodes`. */
  unlinked: number[];
  /** The free bytes on the member's disk; null if unknown. */
  free: number | null;
  /** `logRate` is the number of WAL bytes written per second, and `kept` is the number of WAL bytes retained. */
  logRate: number;
  kept: number;
  /** The earliest end of the certificates and revocation lists that the member uses; null if none is known. */
  certificateEnd: number | null;
  /** What ends at `certificateEnd`. If it is absent, that is the member's own certificate. */
  endingPart?: ExpiringPart;
  /** The TLS and access files that the member cannot read or use. It is absent if there are none. */
  unusableFiles?: string[];
  /**
   * How far the member's wall clock is ahead of that of the reporting node. It is absent for a replica, and without a
   * recent measurement.
   */
  clockOffsetMs?: number;
  /** False if the member has sent no recent status report. Its statistics are then placeholders. */
  isHeard: boolean;
  restarts: number;
  /**
   * The age of this member's stalest snapshot, considering only the latest snapshot of each shard; null if there is no
   * snapshot.
   */
  snapshotAgeMs: number | null;
}

/** The kv store's keys, and the memory of the state in the reporting process. `limitBytes` is 0 without a limit. */
export interface MemoryOverview {
  keys: number;
  usedBytes: number;
  limitBytes: number;
  isFull: boolean;
  /** The part of the state that is on disk, its limit, and its reads so far. Absent if nothing is on disk. */
  cold?: { bytes: number; limitBytes: number; reads: number };
  /** The keys and the bytes of each shard. They are null if the state is not in the kv store, which alone reports them. */
  shards?: [keys: number | null, bytes: number | null][];
}

/** The messages and jobs of a store-backed machine, in all shards. `oldestMs` is the age of the oldest pending one. */
export interface MessagesOverview {
  pending: number;
  oldestMs: number;
  failed: number;
}

/** The indexes of the reporting process, in all shards. `progress` is the share of their build that is done. */
export interface IndexesOverview {
  isBuilding: boolean;
  isFull: boolean;
  progress: number;
  /** The names of the indexes that cannot sort some value. It is omitted if there are none. */
  incomplete?: string[];
  /** The number of those values. A value counts once for each index. It is omitted if there are none. */
  unsortable?: number;
}

export interface ArchiveOverview {
  /** The age of the newest moment that the archive can restore; null unless a writer has reported one. */
  lagMs: number | null;
}

export interface Problem {
  level: 'warn' | 'bad';
  since: number;
  what: string;
  why: string;
  /** Where the operator should run `command`, such as "on 10.0.0.2". */
  where: string;
  command: string;
}

export interface HappenedEvent {
  at: number;
  text: string;
  level: Level;
}

/**
 * An action requested on the demo's dashboard: kill a member, transfer a shard's leadership, or cut or restore a
 * network link. Members are given by their index in `Overview.nodes`.
 */
export type Order =
  | { kind: 'kill'; node: number }
  | { kind: 'transfer'; shard: number; node: number }
  | { kind: 'cut' | 'join'; node: number; other: number };

/**
 * The assessment of a cluster's health: a severity, a headline and explanation, the quorum counts, and the current
 * problems.
 */
export interface Verdict {
  level: Level;
  title: string;
  text: string;
  /** `voting` is the number of members that can vote now, and `needed` is the size of a majority. */
  voting: number;
  needed: number;
  problems: Problem[];
}

export interface Overview extends Verdict, CallRates {
  at: number;
  /** When `title`, the headline of the health summary, last changed. */
  since: number;
  /** When the reporting process began to observe. What has lasted since then may have begun earlier. */
  observedSince: number;
  cluster: string;
  kind: 'node' | 'replica';
  /** The index in `nodes` of the node that produced this overview. */
  self: number;
  /** True if the reporting node was removed from the cluster. It then knows nothing about the cluster's health. */
  isRemoved?: boolean;
  /** True if the voters that the reporting node can reach are no majority. The others may be serving without it. */
  isCutOff?: boolean;
  /** True while the reporting node has paused its calls for resharding. The other fields then keep their last values. */
  isPaused?: boolean;
  /** True if the dashboard may inject faults, which only the demo allows. */
  canBreak: boolean;
  device: string;
  durable: boolean;
  memory?: MemoryOverview;
  /** Present if the machine is store-backed. */
  messages?: MessagesOverview;
  /** Present if the machine declares indexes. */
  indexes?: IndexesOverview;
  /** Present if the reporting process, or a node that it hears, has the setting `archive`. */
  archive?: ArchiveOverview;
  /** The calls that the reporting process has refused because of overload since its start. Absent if there are none. */
  refusedCalls?: number;
  /**
   * Whose calls `rate`, `readRate` and `inFlight` count: 'the cluster', the names of the nodes that have reported theirs,
   * or '' if none has.
   */
  scope: string;
  /** The latencies inside the reporting process, of a sample of the calls that entered through it in the last second. */
  p50: number | null;
  p99: number | null;
  /** The commands that the reporting process has applied. One command may carry many calls. */
  acknowledged: number;
  /**
   * The number of acknowledged commands that were later found missing. Only the demo checks for them; otherwise it is
   * null.
   */
  lost: number | null;
  /**
   * The median and p99 latency of each stage of processing a command, such as the disk write or replication; null if no
   * command was timed in the last seconds.
   */
  stages: [number, number][] | null;
  /**
   * One character per shard: its leader's index in `nodes` in base 36, '-' if the reporting process knows no leader, or
   * '?' if that process is out of touch with the cluster.
   */
  leaders: string;
  nodes: MemberOverview[];
  /** The most recent events, oldest first. */
  events: HappenedEvent[];
}

/**
 * The recent history of throughput and p99 latency, with one value per second. A value is null if nothing was measured
 * in that second.
 */
export interface PastOverview {
  from: number;
  rate: (number | null)[];
  readRate: (number | null)[];
  p99: (number | null)[];
}

/** What a dashboard page polls. */
export interface DashboardView {
  now: Overview;
  past: PastOverview;
}
