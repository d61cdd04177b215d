/**
 * Determines whether a node votes and whether it reaches a majority. The results are used to report readiness, to
 * explain timeouts, and to log outages.
 */
import type { EngineEvents } from '../api/status/events.ts';
import type { LinkStatus, MemberStatus, ReplicaStatus } from '../api/status/status.ts';
import { VOTING_LAG_SLOTS_MAX } from '../base/limits.ts';
import type { Logger } from '../config/index.ts';

const ROLES_WITHOUT_VOTE: readonly string[] = ['starting', 'rejoining', 'joining', 'removed'];
const LISTED_MAX = 16;
/**
 * Leader changes that occur within this many milliseconds are logged together, because one failover can change the
 * leaders of thousands of shards.
 */
const LEADER_BATCH_MS = 100;

/** A node logs an error if it is still not connected to a majority of the voters this long after its transport started. */
const FIRST_MAJORITY_MS = 10_000;
/** A change of members can restore the majority although no link changes, so a node without one checks this often. */
const RECHECK_MS = 1000;

/** What a node knows about the other members. */
export interface MemberView {
  id: number;
  members: readonly Pick<MemberStatus, 'id' | 'votes' | 'isLearning'>[];
  links: readonly Pick<LinkStatus, 'node' | 'state'>[];
}

/**
 * Returns the shards in which the node should vote but does not. A standby is not meant to vote, so it has none.
 *
 * @param shards The node's role and lag in each shard. A replica that is far behind ignores the leader's proposals.
 * @param isUnverified True while the node's directory may be a stale copy.
 */
export function shardsWithoutVote(
  { id, members }: Omit<MemberView, 'links'>,
  shards: readonly (Pick<ReplicaStatus, 'role' | 'slotsBehind'> & { needsSnapshot?: boolean })[],
  isUnverified: boolean,
): number[] {
  const self = members.find((member) => member.id === id);
  if (self?.votes === false && self.isLearning !== true) return [];
  const hasNoVote = isUnverified || self?.votes !== true;
  return shards.flatMap(({ role, slotsBehind = 0, needsSnapshot }, shard) =>
    hasNoVote || needsSnapshot || ROLES_WITHOUT_VOTE.includes(role) || slotsBehind > VOTING_LAG_SLOTS_MAX
      ? [shard]
      : [],
  );
}

/** Names the unreachable voters if the node has no links to a majority; otherwise returns undefined. */
export function describeLostMajority({ id, members, links }: MemberView): string | undefined {
  const voters = members.filter(({ votes }) => votes).map((member) => member.id);
  const isLinked = (voter: number): boolean => links.some(({ node, state }) => node === voter && state === 'up');
  const away = voters.filter((voter) => voter !== id && !isLinked(voter));
  if (2 * (voters.length - away.length) > voters.length) return undefined;
  return `Node ${id} cannot reach a majority: ${listOf('node', away)} ${away.length === 1 ? 'is' : 'are'} unreachable.`;
}

/** Formats numbers as "shard 1" or "shards 1, 2 and 5", and abbreviates a long list. */
export function listOf(noun: string, numbers: readonly number[]): string {
  if (numbers.length === 1) return `${noun} ${numbers[0]}`;
  const shown = numbers.slice(0, Math.min(LISTED_MAX, numbers.length - 1));
  const rest = numbers.length - shown.length;
  return `${noun}s ${shown.join(', ')} and ${rest === 1 ? numbers.at(-1) : `${rest} more`}`;
}

/** Logs changes of a node's links, of its leaders, and of whether it reaches a majority. */
export class AvailabilityLog {
  readonly #logger: Logger | undefined;
  readonly #view: () => MemberView;
  readonly #setCutOff: ((isCutOff: boolean) => void) | undefined;
  readonly #linked = new Set<number>();
  /** The new leader of each shard whose change has not been logged yet. */
  readonly #leaders = new Map<number, number>();
  #startTimer: NodeJS.Timeout | undefined;
  #timer: NodeJS.Timeout | undefined;
  #recheckTimer: NodeJS.Timeout | undefined;
  #majority: 'not yet' | 'reached' | 'lost' = 'not yet';
  #isClosed = false;

  /** `setCutOff` is told whether the node lacks links to a majority. */
  constructor(logger: Logger | undefined, view: () => MemberView, setCutOff?: (isCutOff: boolean) => void) {
    this.#setCutOff = setCutOff;
    this.#logger = logger;
    this.#view = view;
  }

  /** Starts the wait for the first majority. Call it once the transport runs, because no link is up during recovery. */
  start(): void {
    if (this.#isClosed) return;
    this.#startTimer = setTimeout(() => this.#checkMajority(true), FIRST_MAJORITY_MS).unref();
  }

  onLink({ node, isUp, transport, reason }: EngineEvents['link'][0]): void {
    if (isUp !== this.#linked.has(node)) {
      if (isUp) this.#linked.add(node);
      else this.#linked.delete(node);
      const fields = { event: 'link', node, isUp };
      if (isUp) this.#log('info', fields, `The link to node ${node} is up (${transport}).`);
      else this.#log('info', fields, `The link to node ${node} is down (${reason}).`);
    }
    this.#checkMajority();
  }

  onLeader({ shard, node }: EngineEvents['leader'][0]): void {
    if (this.#logger === undefined) return;
    this.#leaders.set(shard, node);
    this.#timer ??= setTimeout(() => this.#logLeaders(), LEADER_BATCH_MS).unref();
  }

  /** Stops logging, so that the links that a closing node drops are not reported as an outage. */
  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
    clearTimeout(this.#startTimer);
    clearTimeout(this.#recheckTimer);
  }

  #logLeaders(): void {
    this.#timer = undefined;
    for (const node of new Set(this.#leaders.values())) {
      const shards = [...this.#leaders].flatMap(([shard, leader]) => (leader === node ? [shard] : []));
      shards.sort((left, right) => left - right);
      const text = `${node === 0 ? 'No known node' : `Node ${node}`} leads ${listOf('shard', shards)}.`;
      this.#log('info', { event: 'leader', node, shardCount: shards.length }, text);
    }
    this.#leaders.clear();
  }

  #checkMajority(isOverdue = false): void {
    const view = this.#view();
    // A removed node drops its links on purpose.
    if (view.members.every(({ id }) => id !== view.id)) return;
    const loss = describeLostMajority(view);
    this.#setCutOff?.(loss !== undefined);
    clearTimeout(this.#recheckTimer);
    if (loss !== undefined && !this.#isClosed)
      this.#recheckTimer = setTimeout(() => this.#checkMajority(), RECHECK_MS).unref();
    if (loss === undefined) {
      if (this.#majority === 'lost')
        this.#log('info', { event: 'majority', isReached: true }, `Node ${view.id} reaches a majority again.`);
      this.#majority = 'reached';
    } else if (this.#majority === 'reached' || (isOverdue && this.#majority === 'not yet')) {
      this.#majority = 'lost';
      this.#log('error', { event: 'majority', isReached: false }, loss);
    }
  }

  #log(level: 'info' | 'error', fields: object, text: string): void {
    try {
      if (!this.#isClosed) this.#logger?.[level](fields, text);
    } catch {
      // reason: a failing logger must not stop the node, and there is nowhere else to report it.
    }
  }
}
