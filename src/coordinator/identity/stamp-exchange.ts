/**
 * Passes generation stamps and member exclusions between a node's data directory and its transport worker. A generation
 * stamp changes as a node runs, so peers that remember it can detect a rolled-back disk. The node's own stamp is
 * durable before a peer sees it, and a peer's stamp is durable before the link to that peer carries frames.
 *
 *   'storeIdentity' ────▶ store ─▶ 'identityStored': the link proceeds
 *   'rollbackDetected' ─▶ store the rollback ─▶ restart the group workers ─▶ 'stamps': links are allowed again
 *   'hello' ────────────▶ update the exclusions ─▶ 'stamps': excluded members are refused
 *   'excluded' ─────────▶ the directory no longer opens
 */
import { ExcludedMembers, givenUpText, type KnownMembers } from '../../storage/datadir/excluded-members.ts';
import { type Exclusion, isAbandoned } from '../../storage/datadir/exclusion.ts';
import { FIRST_START, type OpenedNodeDirectory } from '../../storage/datadir/node-metadata.ts';
import type { OwnStamps, TransportControl, TransportMessage } from '../../transport/link/worker-protocol.ts';
import type { WorkerMemory } from '../workers/shared-memory.ts';
import { type Noticed, warnWhileRejoining } from './rejoin-warning.ts';
import { StampRenewal } from './stamp-renewal.ts';

type TransportMessageOf<Kind> = Extract<TransportMessage, { kind: Kind }>;

/** The methods of a node that `StampExchange` calls. */
export interface StampedNode extends Noticed {
  tellTransport(message: TransportControl): void;
  /** Restarts every group worker, so that it reads the directory's state again. */
  restartWorkers(): Promise<void>;
}

export class StampExchange {
  readonly #id: number;
  readonly #nodeIds: readonly number[];
  readonly #directory: OpenedNodeDirectory;
  readonly #node: StampedNode;
  readonly #renewal: StampRenewal;
  #endNotice: (() => void) | undefined;
  #isClosed = false;
  readonly #excludedMembers: ExcludedMembers | undefined;
  /** The ids of the peers that have reported their view of the membership since this node started. */
  readonly #described = new Set<number>();
  /**
   * After `synod accept`, the directory's own member list may be outdated, so a handshake counts only once its peer has
   * reported the members. Until then, this set holds the peer's id.
   */
  readonly #deferredHandshakes = new Set<number>();
  #isShutOut = false;

  /**
   * `nodeIds` holds the node id at each member index. `workers` is monitored for WAL writes: as long as those continue,
   * the node periodically renews its generation stamp, by which peers detect a rolled-back disk.
   */
  constructor(
    id: number,
    nodeIds: readonly number[],
    directory: OpenedNodeDirectory,
    node: StampedNode,
    workers: readonly WorkerMemory[],
  ) {
    this.#id = id;
    this.#nodeIds = nodeIds;
    this.#directory = directory;
    this.#node = node;
    const { dataDir, incarnation } = directory;
    this.#excludedMembers = dataDir === undefined ? undefined : new ExcludedMembers(dataDir, incarnation);
    this.#renewal = new StampRenewal({
      workers,
      renew: async (worked) => {
        if (await directory.renew(worked)) this.publish();
      },
      warn: (text) => node.warn(text),
    });
  }

  /** Starts to warn about absent members. Call it once the transport runs, because until then all of them seem absent. */
  startWarnings(): void {
    if (this.#isClosed) return;
    const directory = this.#directory;
    this.#endNotice = warnWhileRejoining(this.#node, directory, directory.dataDir, undefined, this.#excludedMembers);
  }

  /**
   * Renews this node's generation stamp (by which peers detect a rolled-back disk) a last time, and sends it to the
   * peers. Call it after the workers have stopped.
   */
  close(): Promise<void> {
    this.#isClosed = true;
    this.#endNotice?.();
    return this.#renewal.close();
  }

  /**
   * The data about this node that the transport worker needs for handshakes: its generation stamps (by which peers
   * detect a rolled-back disk) and the members that it has excluded from the cluster.
   */
  get own(): OwnStamps {
    const { starts, isUnverified, hasLostState } = this.#directory;
    const givenUp = this.#excludedMembers?.givenUp ?? [];
    return {
      starts,
      isVerified: !isUnverified && !hasLostState,
      givenUp,
      isShutOut: this.#isShutOut,
      excluded: this.#excludedMembers?.refused ?? [],
      isPaused: this.#excludedMembers?.isPending === true,
    };
  }

  /** The records of excluded members that this node has stored durably. */
  get exclusions(): readonly Exclusion[] {
    return this.#excludedMembers?.shared ?? [];
  }

  get excludedIds(): readonly number[] {
    return this.#excludedMembers?.excludedIds ?? [];
  }

  /** True after `synod accept` until a majority has connected. */
  get awaitsMajority(): boolean {
    return this.#excludedMembers?.awaitsMajority === true;
  }

  /** After `synod accept`, excludes the absent members once that is due. See `ExcludedMembers.excludeAbsent`. */
  excludeAbsent(memberIds: readonly number[], isAbsent: (id: number) => boolean): void {
    const ids = this.#excludedMembers?.awaitedIds.join(', ');
    this.#keep('the exclusion of the absent members', () => {
      if (this.#excludedMembers?.excludeAbsent(memberIds, isAbsent) !== true) return;
      this.#node.warn(`After synod accept, the cluster continues without node ${ids}.`);
      this.publish();
    });
  }

  /**
   * Stores the list of excluded members that node `id` has reported. `known` holds the newest member set that either
   * node knows, and for each member the incarnation that node `id` has seen.
   */
  onExclusions(id: number, reported: readonly Exclusion[], known?: KnownMembers): void {
    const before = JSON.stringify(this.own);
    this.#keep(`the exclusions of node ${id}`, () => {
      this.#excludedMembers?.merge(reported);
      if (known !== undefined) this.#excludedMembers?.review(known);
      this.#described.add(id);
      if (this.#deferredHandshakes.delete(id)) this.#meet(id);
      if (known?.voters.includes(id) !== false) this.#excludedMembers?.confirm(id, reported);
    });
    if (JSON.stringify(this.own) !== before) this.publish();
    if (this.#excludedMembers?.excludesSelf(this.#id) !== true || this.#isShutOut) return;
    this.#node.tellTransport({ kind: 'leave' });
    this.#shutOut(id);
  }

  /**
   * Sends this node's generation stamps and its list of excluded members to the transport worker, which uses them in
   * handshakes. `isAfterRollback` is true if this node has just found that its disk was rolled back.
   */
  publish(isAfterRollback = false): void {
    this.#node.tellTransport({ kind: 'stamps', stamps: this.own, isAfterRollback });
  }

  /**
   * Stores a peer's generation stamp, so that a later rollback of the peer's disk is detected. If the write fails, the
   * link proceeds anyway, because a full disk must not partition the cluster.
   */
  onSeen({ memberIndex, incarnation, bootCounter, mark, beat }: TransportMessageOf<'storeIdentity'>): void {
    const id = this.#nodeIds[memberIndex] ?? 0;
    if (id === 0) return;
    const known = this.#directory.peer(id);
    const isKnown = known.incarnation === incarnation && known.boots === bootCounter && known.mark === mark;
    this.#keep(`the generation stamp of node ${id}`, () => {
      if (isKnown) this.#directory.recordPeerCounter(id, beat);
      else this.#directory.notePeer(id, { incarnation, boots: bootCounter, mark, beat });
    });
    this.#node.tellTransport({ kind: 'identityStored', memberIndex, mark });
  }

  /** Handles a successful handshake with a member, by updating this node's records of excluded members. */
  onHello({ memberIndex }: TransportMessageOf<'hello'>): void {
    const id = this.#nodeIds[memberIndex] ?? 0;
    if (this.#excludedMembers?.isPending === true && !this.#described.has(id)) {
      this.#deferredHandshakes.add(id);
      return;
    }
    const before = JSON.stringify(this.own);
    this.#keep(`that node ${id} has connected`, () => this.#meet(id));
    if (JSON.stringify(this.own) !== before) this.publish();
  }

  /**
   * Disconnects this node permanently if the exclusions that node `by` reported show that the cluster has
   * abandoned the history in which this node was added. Returns true in that case.
   */
  leaveIfAbandoned(by: number, reported: readonly Exclusion[]): boolean {
    const own = { id: this.#id, incarnation: this.#directory.incarnation };
    if (this.#excludedMembers === undefined || !isAbandoned(own, this.exclusions, reported)) return false;
    if (this.#isShutOut) return true;
    this.#node.tellTransport({ kind: 'leave' });
    this.#shutOut(by);
    return true;
  }

  /** Says why the directory may be outdated, until it is verified. A first start needs no explanation. */
  get doubt(): string | undefined {
    const { isUnverified, unverifiedReason } = this.#directory;
    return isUnverified && unverifiedReason !== FIRST_START ? unverifiedReason : undefined;
  }

  /** True if the cluster has excluded this node's data directory. */
  get isExcluded(): boolean {
    return this.#isShutOut;
  }

  #meet(id: number): void {
    const excluded = this.#excludedMembers;
    if (excluded?.namedIds.includes(id) === true && excluded.awaitedIds.includes(id))
      this.#node.warn(`Node ${id} was named in synod accept --without, but it is running, so it remains a member.`);
    excluded?.meet(id);
  }

  onGivenUp({ memberIndex }: TransportMessageOf<'excluded'>): void {
    if (!this.#isShutOut) this.#shutOut(this.#nodeIds[memberIndex] ?? 0);
  }

  #shutOut(id: number): void {
    this.#isShutOut = true;
    this.#keep('that this node was excluded', () => this.#excludedMembers?.shutOut(id));
    this.#node.warn(`This node is excluded from the cluster: ${givenUpText(id)}`);
  }

  /**
   * Disconnects this node permanently, because it has served as the only voter from an outdated data directory, so its
   * log may have diverged from the cluster's. `by` is the id of the node that revealed this.
   */
  onFork(by: number): void {
    this.#isShutOut = true;
    this.#keep('that this directory is outdated', () => this.#excludedMembers?.shutOut(by));
    this.#node.tellTransport({ kind: 'leave' });
    this.#node.warn(
      `This node has stopped serving: it ran alone from an outdated directory, and node ${by} knows a later state. Writes that it accepted since exist only here. If three or more members vote, start it with an empty directory, the current members and lostReplicas: 'rejoin'. Otherwise choose the data to keep with synod recover.`,
    );
  }

  #keep(what: string, write: () => void): void {
    try {
      write();
    } catch (error) {
      this.#node.warn(`Could not record ${what} on disk: ${String(error)}`);
    }
  }

  async onRollbackDetected({
    memberIndex,
    reported,
    isVerified,
  }: TransportMessageOf<'rollbackDetected'>): Promise<void> {
    const id = this.#nodeIds[memberIndex] ?? 0;
    try {
      this.#directory.markRolledBack(reported, id, isVerified);
    } catch (error) {
      this.#node.warn(
        `${this.#directory.unverifiedReason}. This could not be recorded on disk, so the node stays disconnected until it ` +
          `is restarted: ${String(error)}`,
      );
      return;
    }
    this.#node.warn(`${this.#directory.unverifiedReason}. This node will catch up from the others before it votes.`);
    await this.#node.restartWorkers();
    this.publish(true);
  }
}
