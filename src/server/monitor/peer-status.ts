/**
 * Exchanges status reports between nodes, so that one node's dashboard can show every node. Reports are sent only on
 * request, and a node with a monitor requests them once a second.
 *
 *   local monitor ── request ──▶ each other node ── its report ──▶ local monitor
 *
 * The messages are small and rare, so they are JSON. Reports are read field by field, because another version of Synod
 * may send more or fewer fields.
 */
import type { NodeStatus } from '../../api/status.ts';
import { describeMember, type Member, type PeerStatus, unlinkedIds } from './observe.ts';
import type { LogState, MemberState } from './overview.ts';

/** A peer's status report is ignored once it is older than this. */
const REPORT_AGE_MS_MAX = 3500;
/**
 * The time within which every member notices that a node has died. If this node lost its link to node X at least this
 * long ago, and a peer still reports a link to X, then X is alive.
 */
const NOTICED_MS = 2500;
/** This node's encoded status report is cached for this long and sent to every peer that requests it. */
const FRESH_MS = 500;
const PORT_MAX = 65_535;

/**
 * How many log slots a node knows to be chosen (committed), and how many it has applied. Both are summed over all
 * shards.
 */
interface Slots {
  chosen: number;
  applied: number;
}

export interface PeerStatusPorts {
  /** `members` is the number of cluster members, and `self` is this node's index among them. */
  members: number;
  self: number;
  status(): NodeStatus;
  free(): number | null;
  /** Returns the certificate's expiry in milliseconds since 1970. */
  certificateEnd(): number | null;
  /** Returns the monitor's port if other nodes can reach it, and otherwise 0. */
  monitorPort(): number;
  /** Returns the URL of a member's dashboard. */
  urlOf(member: number, port: number): string;
  send(member: number, bytes: Uint8Array): void;
  /** Monotonic milliseconds. */
  now(): number;
}

interface PeerReport extends PeerStatus {
  atMs: number;
  /** The number of log slots that the peer knows to be committed but this node has not applied yet. */
  ahead: number;
}

export class PeerStatusExchange {
  readonly #ports: PeerStatusPorts;
  readonly #reports: (PeerReport | undefined)[] = [];
  #asked: Slots = { chosen: 0, applied: 0 };
  /** When this node lost its link to each other node, by id. */
  readonly #linkLostMs = new Map<number, number>();
  #cachedReport: { atMs: number; bytes: Uint8Array } | undefined;

  constructor(ports: PeerStatusPorts) {
    this.#ports = ports;
  }

  /**
   * Requests a status report from every other node. It also records this node's current log progress, against which the
   * reports are compared to find out which node lags.
   */
  requestReports(own: Pick<NodeStatus, 'shards' | 'links'>): void {
    this.#asked = slotsOf(own);
    const apart = unlinkedIds(own);
    for (const id of this.#linkLostMs.keys()) if (!apart.includes(id)) this.#linkLostMs.delete(id);
    for (const id of apart) if (!this.#linkLostMs.has(id)) this.#linkLostMs.set(id, this.#ports.now());
    const request = encode({ ask: true });
    for (let member = 0; member < this.#ports.members; member++)
      if (member !== this.#ports.self) this.#ports.send(member, request);
  }

  /**
   * Handles a message from another member: answers a request for this node's status report, or stores that member's
   * report.
   */
  take(member: number, bytes: Uint8Array): void {
    const message = decode(bytes);
    if (message['ask'] === true) {
      this.#ports.send(member, this.#row());
      return;
    }
    const { chosen, applied } = { chosen: numberOf(message['chosen']), applied: numberOf(message['applied']) };
    const port = numberOf(message['monitorPort']);
    const url = port > 0 && port <= PORT_MAX ? this.#ports.urlOf(member, port) : null;
    this.#reports[member] = {
      atMs: this.#ports.now(),
      ahead: Math.max(0, chosen - this.#asked.applied),
      unlinked: Array.isArray(message['unlinked']) ? message['unlinked'].map(numberOf) : [],
      member: { ...rowOf(message), url, behind: Math.max(0, this.#asked.chosen - applied), isHeard: true },
    };
  }

  /** Returns each member's status report by member index, or undefined for a member without a recent one. */
  reports(): (PeerReport | undefined)[] {
    return Array.from({ length: this.#ports.members }, (_, member) => this.#recentReport(member));
  }

  /**
   * How far this node lags: the number of log slots that the most advanced peer knows to be committed but this node has
   * not applied.
   */
  get behind(): number {
    return Math.max(0, ...this.reports().map((received) => received?.ahead ?? 0));
  }

  /** True if a peer reports a link to node `id`, although this node has lost its own link to it. */
  isSeen(id: number): boolean {
    const linkLostMs = this.#linkLostMs.get(id) ?? Number.POSITIVE_INFINITY;
    return this.reports().some(
      (other) => other !== undefined && other.atMs - linkLostMs > NOTICED_MS && !other.unlinked.includes(id),
    );
  }

  #recentReport(member: number): PeerReport | undefined {
    const received = this.#reports[member];
    return received !== undefined && this.#ports.now() - received.atMs <= REPORT_AGE_MS_MAX ? received : undefined;
  }

  #row(): Uint8Array {
    const { now, status, free, monitorPort, certificateEnd } = this.#ports;
    const atMs = now();
    if (this.#cachedReport !== undefined && atMs - this.#cachedReport.atMs < FRESH_MS) return this.#cachedReport.bytes;
    const known = status();
    const { state, log, votes, flushMs, logBytes, kept, restarts, snapshotAgeMs } = describeMember(
      known.workers,
      known.shards,
    );
    const row = { state, log, votes, flushMs, logBytes, kept, restarts, snapshotAgeMs };
    const bytes = encode({
      ...{ ...row, ...slotsOf(known), free: free(), monitorPort: monitorPort() },
      certificateEnd: certificateEnd(),
      unlinked: unlinkedIds(known),
    });
    this.#cachedReport = { atMs, bytes };
    return bytes;
  }
}

/** Returns a node's numbers of committed and of applied log slots, each summed over its shards. */
function slotsOf({ shards }: Pick<NodeStatus, 'shards'>): Slots {
  const slots = { chosen: 0, applied: 0 };
  for (const { commitWatermark, appliedWatermark } of shards) {
    slots.chosen += commitWatermark;
    slots.applied += appliedWatermark;
  }
  return slots;
}

function encode(content: object): Uint8Array {
  return new TextEncoder().encode(JSON.stringify(content));
}

function decode(bytes: Uint8Array): Record<string, unknown> {
  try {
    const message: unknown = JSON.parse(new TextDecoder().decode(bytes));
    return typeof message === 'object' && message !== null ? (message as Record<string, unknown>) : {};
  } catch {
    return {};
  }
}

const STATES: readonly MemberState[] = ['up', 'starting'];
const LOGS: readonly LogState[] = ['sound', 'full', 'slow', 'failed'];

function rowOf(message: Record<string, unknown>): Partial<Member> {
  const figure = (name: string): number | null => (typeof message[name] === 'number' ? numberOf(message[name]) : null);
  return {
    state: STATES.find((state) => state === message['state']) ?? 'up',
    log: LOGS.find((log) => log === message['log']) ?? 'sound',
    votes: message['votes'] !== false,
    flushMs: figure('flushMs'),
    free: figure('free'),
    snapshotAgeMs: figure('snapshotAgeMs'),
    certificateEnd: figure('certificateEnd'),
    logBytes: numberOf(message['logBytes']),
    kept: numberOf(message['kept']),
    restarts: numberOf(message['restarts']),
  };
}

/** Returns 0 for anything but a finite, non-negative number. */
function numberOf(value: unknown): number {
  return typeof value === 'number' && Number.isFinite(value) && value >= 0 ? value : 0;
}
