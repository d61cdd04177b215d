/**
 * Decides, while a node's directory is unverified, which members its replicas must hear before they vote (rules T16
 * and T21). A member counts as reachable until a probe of it has failed.
 *
 *   standby that is reachable, or that proved a rollback ─▶ awaited
 *   a majority of several voters may be old copies ─▶ every standby is awaited
 *   after `synod accept`: unreachable for ABSENT_MS ─▶ excluded;   every other standby ─▶ awaited
 */
import type { MemberEntry } from '../../paxos/member-set.ts';
import type { EpochStatus } from '../../replica/worker/protocol.ts';
import { FIRST_START, type OpenedNodeDirectory } from '../../storage/datadir/node-metadata.ts';
import type { StampExchange } from '../identity/stamp-exchange.ts';

/**
 * After a majority has connected to an accepted node, a member is absent once its probes have failed for this long.
 * Members that are started together thus need not be up at the same instant.
 */
const ABSENT_MS = 5000;

export interface PeerWatchPorts {
  directory: Pick<OpenedNodeDirectory, 'isUnverified' | 'unverifiedReason' | 'isAccepted' | 'witnesses'>;
  epochStatus: EpochStatus;
  exclusions: Pick<StampExchange, 'excludeAbsent' | 'excludedIds' | 'awaitsMajority'> | undefined;
  members(): readonly MemberEntry[];
  isUp(memberIndex: number): boolean;
  /** Sends `epochStatus` to the workers after it has changed. */
  publish(): void;
}

export class PeerWatch {
  readonly #ports: PeerWatchPorts;
  /** By node id, when the first and the last of the probes failed since the member last answered. */
  readonly #failures = new Map<number, { firstMs: number; lastMs: number }>();
  /** The ids of the members that were verified at their last handshake. */
  readonly #verified = new Set<number>();

  constructor(ports: PeerWatchPorts) {
    this.#ports = ports;
    Object.assign(ports.epochStatus, this.#conditions());
  }

  onHello(id: number, isVerified: boolean): void {
    if (isVerified) this.#verified.add(id);
    else this.#verified.delete(id);
    this.onAnswer(id);
  }

  onAnswer(id: number): void {
    this.#failures.delete(id);
    this.review();
  }

  onSilence(id: number): void {
    const lastMs = performance.now();
    const earlier = this.#ports.exclusions?.awaitsMajority === true ? undefined : this.#failures.get(id);
    this.#failures.set(id, { firstMs: earlier?.firstMs ?? lastMs, lastMs });
    this.review();
  }

  review(): void {
    const { directory, epochStatus, exclusions, members, publish } = this.#ports;
    const memberIds = members().map(({ id }) => id);
    exclusions?.excludeAbsent(memberIds, (id) => {
      const { firstMs = 0, lastMs = 0 } = this.#failures.get(id) ?? {};
      return lastMs - firstMs >= ABSENT_MS;
    });
    // Each message wakes every shard, and verified replicas ignore these fields.
    if (!directory.isUnverified && epochStatus.isAccepted !== true) return;
    const before = JSON.stringify(epochStatus);
    if (JSON.stringify(Object.assign(epochStatus, this.#conditions())) !== before) publish();
  }

  #conditions(): Pick<EpochStatus, 'isAccepted' | 'excludedMembers' | 'awaitedStandbys'> {
    const { directory, exclusions, members, isUp } = this.#ports;
    const { isAccepted = false, witnesses = [] } = directory;
    const excluded = isAccepted ? (exclusions?.excludedIds ?? []) : [];
    const awaitsAll = isAccepted || this.#mayMajorityBeOld();
    const isAwaited = ({ id, place }: MemberEntry): boolean =>
      awaitsAll ? !excluded.includes(id) : witnesses.includes(id) || !this.#failures.has(id) || isUp(place);
    return {
      isAccepted,
      excludedMembers: maskOf(members().filter(({ id }) => excluded.includes(id))),
      awaitedStandbys: maskOf(members().filter((member) => !member.isVoter && isAwaited(member))),
    };
  }

  /** If so, a standby may hold chosen values that no voter has. An empty directory is no copy. */
  #mayMajorityBeOld(): boolean {
    const { directory, members } = this.#ports;
    const voters = members().filter(({ isVoter }) => isVoter);
    const unverified = voters.filter(({ id }) => !this.#verified.has(id));
    return directory.unverifiedReason !== FIRST_START && voters.length > 1 && 2 * unverified.length > voters.length;
  }
}

function maskOf(members: readonly MemberEntry[]): number {
  return members.reduce((mask, { place }) => mask | (1 << place), 0);
}
