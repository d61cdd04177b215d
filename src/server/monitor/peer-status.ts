/**
 * What nodes tell each other of themselves, so that the dashboard of one shows all of them. Nobody tells anything before somebody asks: a node with a
 * monitor does, once a second.
 *
 *   monitor here ── ask ──▶ each other node ── its row ──▶ here
 *
 * JSON, because it is little and seldom. What comes from another node is taken field by field: an older or newer one may say less or more.
 */
import type { NodeStatus } from '../../api/status.ts';
import { describeMember, type Member, type PeerStatus, unlinkedIds } from './observe.ts';
import type { LogState, MemberState } from './overview.ts';

/** Who was not heard for so long has told nothing. */
const HEARD_MS_MAX = 3500;
/** After so long everybody has noticed that a node is gone: who still has a link to it really reaches it. */
const NOTICED_MS = 2500;
/** One answer serves all who ask within this time. */
const FRESH_MS = 500;
const PORT_MAX = 65_535;

/** Sums over all shards. */
interface Slots {
  chosen: number;
  applied: number;
}

export interface MemberNewsPorts {
  /** Number of members, and the place of this node. */
  members: number;
  self: number;
  status(): NodeStatus;
  free(): number | null;
  /** Milliseconds since 1970. */
  certificateEnd(): number | null;
  /** Port of the monitor that others reach; 0 = there is none. */
  monitorPort(): number;
  /** Address of a member's page. */
  urlOf(member: number, port: number): string;
  send(member: number, bytes: Uint8Array): void;
  /** Monotonic milliseconds. */
  now(): number;
}

interface Heard extends PeerStatus {
  atMs: number;
  /** How far it is before this node. */
  ahead: number;
}

export class PeerStatusExchange {
  readonly #ports: MemberNewsPorts;
  readonly #heard: (Heard | undefined)[] = [];
  #asked: Slots = { chosen: 0, applied: 0 };
  /** Since when this node has no link to another, by id. */
  readonly #apartMs = new Map<number, number>();
  #answer: { atMs: number; bytes: Uint8Array } | undefined;

  constructor(ports: MemberNewsPorts) {
    this.#ports = ports;
  }

  /** Asks all others; what they answer is compared with this node's own state of now. */
  ask(own: Pick<NodeStatus, 'shards' | 'links'>): void {
    this.#asked = slotsOf(own);
    const apart = unlinkedIds(own);
    for (const id of this.#apartMs.keys()) if (!apart.includes(id)) this.#apartMs.delete(id);
    for (const id of apart) if (!this.#apartMs.has(id)) this.#apartMs.set(id, this.#ports.now());
    const question = encode({ ask: true });
    for (let member = 0; member < this.#ports.members; member++)
      if (member !== this.#ports.self) this.#ports.send(member, question);
  }

  /** What a member says: a question, or its row. */
  take(member: number, bytes: Uint8Array): void {
    const said = decode(bytes);
    if (said['ask'] === true) {
      this.#ports.send(member, this.#row());
      return;
    }
    const { chosen, applied } = { chosen: numberOf(said['chosen']), applied: numberOf(said['applied']) };
    const port = numberOf(said['monitorPort']);
    const url = port > 0 && port <= PORT_MAX ? this.#ports.urlOf(member, port) : null;
    this.#heard[member] = {
      atMs: this.#ports.now(),
      ahead: Math.max(0, chosen - this.#asked.applied),
      unlinked: Array.isArray(said['unlinked']) ? said['unlinked'].map(numberOf) : [],
      member: { ...rowOf(said), url, behind: Math.max(0, this.#asked.chosen - applied), isHeard: true },
    };
  }

  /** By member; undefined where nothing was heard lately. */
  told(): (Heard | undefined)[] {
    return Array.from({ length: this.#ports.members }, (_, member) => this.#lately(member));
  }

  /** Slots that others know to be chosen, and this node has not applied. */
  get behind(): number {
    return Math.max(0, ...this.told().map((heard) => heard?.ahead ?? 0));
  }

  /** True where others reach a node that this one does not. */
  isSeen(id: number): boolean {
    const apartMs = this.#apartMs.get(id) ?? Number.POSITIVE_INFINITY;
    return this.told().some(
      (other) => other !== undefined && other.atMs - apartMs > NOTICED_MS && !other.unlinked.includes(id),
    );
  }

  #lately(member: number): Heard | undefined {
    const heard = this.#heard[member];
    return heard !== undefined && this.#ports.now() - heard.atMs <= HEARD_MS_MAX ? heard : undefined;
  }

  #row(): Uint8Array {
    const { now, status, free, monitorPort, certificateEnd } = this.#ports;
    const atMs = now();
    if (this.#answer !== undefined && atMs - this.#answer.atMs < FRESH_MS) return this.#answer.bytes;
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
    this.#answer = { atMs, bytes };
    return bytes;
  }
}

/** How far a node is, over all its shards. */
function slotsOf({ shards }: Pick<NodeStatus, 'shards'>): Slots {
  const slots = { chosen: 0, applied: 0 };
  for (const { commitWatermark, appliedWatermark } of shards) {
    slots.chosen += commitWatermark;
    slots.applied += appliedWatermark;
  }
  return slots;
}

function encode(news: object): Uint8Array {
  return new TextEncoder().encode(JSON.stringify(news));
}

function decode(bytes: Uint8Array): Record<string, unknown> {
  try {
    const said: unknown = JSON.parse(new TextDecoder().decode(bytes));
    return typeof said === 'object' && said !== null ? (said as Record<string, unknown>) : {};
  } catch {
    return {};
  }
}

const STATES: readonly MemberState[] = ['up', 'starting'];
const LOGS: readonly LogState[] = ['sound', 'full', 'slow', 'failed'];

function rowOf(said: Record<string, unknown>): Partial<Member> {
  const figure = (name: string): number | null => (typeof said[name] === 'number' ? numberOf(said[name]) : null);
  return {
    state: STATES.find((state) => state === said['state']) ?? 'up',
    log: LOGS.find((log) => log === said['log']) ?? 'sound',
    votes: said['votes'] !== false,
    flushMs: figure('flushMs'),
    free: figure('free'),
    snapshotAgeMs: figure('snapshotAgeMs'),
    certificateEnd: figure('certificateEnd'),
    logBytes: numberOf(said['logBytes']),
    kept: numberOf(said['kept']),
    restarts: numberOf(said['restarts']),
  };
}

/** 0 for what is none. */
function numberOf(value: unknown): number {
  return typeof value === 'number' && Number.isFinite(value) && value >= 0 ? value : 0;
}
