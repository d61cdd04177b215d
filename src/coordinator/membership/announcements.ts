/**
 * Lets a node with an outdated member set learn the current set (rule T19). Only the node with the lower id dials a
 * link, so an outdated node might never be contacted. Every member therefore sends a probe to each member that it has
 * no link to, regardless of their ids:
 *
 *   probe + own description ──▶ peer adopts a later member set      peer's description ──▶ this node does the same
 *
 * A node that could form a quorum from an outdated directory waits for such probes before it leads.
 */
import { HOUSEKEEPING_MS_MAX, PROBE_MS_MAX, SILENT_MS_MAX } from '../../base/limits.ts';
import { isMemberSet, type MemberEntry, type MemberSet } from '../../paxos/member-set.ts';
import type { EpochStatus } from '../../replica/worker/protocol.ts';
import type { Exclusion } from '../../storage/datadir/exclusion.ts';
import type { OpenedNodeDirectory } from '../../storage/datadir/node-metadata.ts';
import { type AboutCluster, hasGrownFrom, hasTrustedSet, isFromAbandoned, succeeds } from './description.ts';

const PROBE_MS = 200;
/**
 * If the cluster has never changed or excluded members, disconnected members are probed only on every n-th tick of the
 * probe timer. This constant is n.
 */
const QUIET_ROUNDS = 5;
/**
 * In a cluster with only one or two voters, a node with a new data directory waits this many probe intervals before it
 * may lead. That gives its peers time to report a newer member set.
 */
const FIRST_START_ROUNDS = 3;
/**
 * A restarted node whose data directory may be outdated waits this many probe intervals (4.8 s) before it may lead, so
 * that a peer can report a newer member set. After a power cut, the peer needs that long to notice that its old link is
 * dead, let an earlier probe time out, and send a new probe.
 */
const RESTART_ROUNDS = Math.ceil((SILENT_MS_MAX + HOUSEKEEPING_MS_MAX + PROBE_MS_MAX) / PROBE_MS) + 3;

export interface AnnouncementPorts {
  id: number;
  directory: Pick<OpenedNodeDirectory, 'clusterId' | 'isUnverified' | 'boots' | 'hasLedUnconfirmed'>;
  /**
   * The newest membership epoch that a peer has announced, and whether this node is barred from leading. Workers that
   * start later receive their startup values from this same object.
   */
  epochStatus: EpochStatus;
  set(): MemberSet;
  isUp(memberIndex: number): boolean;
  /** Resolves with the member's JSON description of the cluster, or with '' if the member does not answer. */
  probe(member: MemberEntry, announces: boolean): Promise<string>;
  exclusions(): readonly Exclusion[];
  /** Called when node `by`, which belongs to this cluster, has sent its view of the cluster. */
  onDescription(by: number, about: AboutCluster): void;
  /** Called when a probe of node `by` has finished. `text` is '' if the node did not answer. */
  onAnswer(by: number, text: string): void;
  /** Called when node `by` reports that the cluster was resharded or restored without this node's directory. */
  onSuperseded?(by: number): void;
  /** Called in every probe interval. */
  onRound?(): void;
  /** Sends `epochStatus` to the workers after it has changed. */
  publish(): void;
}

/**
 * Returns the initial `EpochStatus` of a starting node. The node is barred from leading at first if its data directory
 * may be outdated and lists so few voters that they could form a quorum without the current members.
 */
export function initialEpochStatus(
  set: MemberSet,
  { isUnverified }: Pick<OpenedNodeDirectory, 'isUnverified'>,
  announcedEpoch = 0,
): EpochStatus {
  const voters = set.members.filter(({ isVoter }) => isVoter).length;
  return { announcedEpoch, isHeld: isUnverified ? voters <= 2 : voters === 1 && set.members.length > 1 };
}

export class Announcements {
  readonly #ports: AnnouncementPorts;
  readonly #probing = new Set<number>();
  /** A fingerprint of the member exclusions that each peer last reported, by node id. */
  readonly #knownTo = new Map<number, string>();
  #timer: NodeJS.Timeout | undefined;
  #rounds = 0;
  /** True from the end of the startup wait until all members have been connected at once. */
  #isUnconfirmed = false;
  #isClosed = false;

  constructor(ports: AnnouncementPorts) {
    this.#ports = ports;
  }

  /** Starts the periodic probes. Called once the node listens for peers. */
  start(): void {
    this.#timer ??= setInterval(() => this.#round(), PROBE_MS).unref();
  }

  close(): void {
    this.#isClosed = true;
    clearInterval(this.#timer);
  }

  /** Permanently bars this node from leading, because it has served from an outdated directory. */
  holdForever(): void {
    this.#ports.epochStatus.isHeld = true;
    this.#ports.publish();
    this.close();
  }

  /**
   * Processes the cluster description that node `by` sent. Returns the description only if it belongs to this cluster
   * and has a later member set that is a valid successor of the known one.
   */
  receive(by: number, text: string): AboutCluster | undefined {
    const about = parse(text);
    const known = this.#ports.set();
    const { clusterId } = this.#ports.directory;
    const isReplaced = succeeds(about, clusterId) || (known.members.length === 1 && hasGrownFrom(about, clusterId));
    if (!this.#isClosed && isReplaced) this.#ports.onSuperseded?.(by);
    if (this.#isClosed || about?.clusterId !== clusterId || !isMemberSet(about.set)) return undefined;
    if (isFromAbandoned(about, this.#ports.exclusions())) return undefined;
    this.#ports.onDescription(by, about);
    this.#knownTo.set(by, fingerprint(Array.isArray(about.exclusions) ? about.exclusions : []));
    const { epoch, members, removed } = about.set;
    const isKept = ({ id, place }: MemberEntry): boolean =>
      removed.includes(id) || members.some((member) => member.id === id && member.place === place);
    const isSuccessor = epoch > known.epoch && known.members.every(isKept);
    return isSuccessor && hasTrustedSet(about, this.#ports.exclusions()) ? about : undefined;
  }

  #round(): void {
    const { id, set, isUp } = this.#ports;
    const { members, epoch, removed } = set();
    const unlinked = members.filter((member) => member.id !== id && !isUp(member.place));
    this.#rounds += 1;
    this.#ports.onRound?.();
    this.#review(unlinked.length);
    const own = fingerprint(this.#ports.exclusions());
    const announces = epoch > 1 || own !== '';
    if (removed.includes(id) || (!announces && this.#rounds % QUIET_ROUNDS !== 0)) return;
    // A member that is already connected is also probed, until it reports the same list of excluded members as this
    // node has.
    const differs = (other: number): boolean => own !== '' && this.#knownTo.get(other) !== own;
    for (const member of members) {
      const isDue = member.id !== id && (unlinked.includes(member) || differs(member.id));
      if (isDue && !this.#probing.has(member.id)) void this.#probe(member, announces);
    }
  }

  /**
   * Allows this node to lead once all members are connected or the startup wait is over. Also records in the directory
   * whether the node may have led before its peers confirmed that the directory is current.
   */
  #review(unlinked: number): void {
    const { directory, epochStatus, set, publish } = this.#ports;
    const isConfirmed = !directory.isUnverified && unlinked === 0;
    const isLate = this.#rounds >= (directory.boots > 1 ? RESTART_ROUNDS : FIRST_START_ROUNDS);
    const isReleased = epochStatus.isHeld && (isConfirmed || isLate);
    this.#isUnconfirmed = !isConfirmed && (this.#isUnconfirmed || isReleased);
    try {
      if (isConfirmed && set().members.length > 1) directory.hasLedUnconfirmed = false;
      // A copy is still unverified when the wait ends, and becomes verified by leading.
      else if (this.#isUnconfirmed && !directory.isUnverified) directory.hasLedUnconfirmed = true;
    } catch {
      // reason: a full disk must not keep the node from serving. The flag `hasLedUnconfirmed` changes in memory, and
      // is saved with the next write of the node's metadata file.
    }
    if (!isReleased) return;
    epochStatus.isHeld = false;
    publish();
  }

  async #probe(member: MemberEntry, announces: boolean): Promise<void> {
    this.#probing.add(member.id);
    const text = await this.#ports.probe(member, announces);
    this.#probing.delete(member.id);
    if (!this.#isClosed) this.#ports.onAnswer(member.id, text);
  }
}

function fingerprint(exclusions: readonly Exclusion[]): string {
  return exclusions
    .map((one) => JSON.stringify(one))
    .sort()
    .join();
}

function parse(text: string): AboutCluster | undefined {
  try {
    return (JSON.parse(text) as AboutCluster | null) ?? undefined;
  } catch {
    return undefined;
  }
}
