/**
 * Passes generation stamps and exclusions between a node's directory and its transport worker. The node's own stamp is
 * durable before a peer sees it, and a peer's stamp is durable before its link carries frames.
 *
 *   'seen' ─────▶ store ─▶ 'kept': the link proceeds
 *   'wentBack' ─▶ store the rollback ─▶ restart the group workers ─▶ 'stamps': links are allowed again
 *   'told' ─────▶ update the exclusions ─▶ 'stamps': excluded members are refused
 *   'givenUp' ──▶ the directory no longer opens
 */
import {
  ExcludedMembers,
  type Exclusion,
  givenUpText,
  type KnownMembers,
} from '../../storage/datadir/excluded-members.ts';
import type { OpenedNodeDirectory } from '../../storage/datadir/node-metadata.ts';
import type { OwnStamps, TransportControl, TransportMessage } from '../../transport/link/worker-protocol.ts';
import type { WorkerMemory } from '../workers/shared-memory.ts';
import { type Noticed, warnWhileRejoining } from './rejoin-warning.ts';
import { StampRenewal } from './stamp-renewal.ts';

type Told<Kind> = Extract<TransportMessage, { kind: Kind }>;

/** The parts of a node that the exchange uses. */
export interface StampedNode extends Noticed {
  tellTransport(message: TransportControl): void;
  /** Restarts every group worker, so that it reads the directory's state again. */
  beginAnew(): Promise<void>;
}

export class StampExchange {
  readonly #nodeIds: readonly number[];
  readonly #directory: OpenedNodeDirectory;
  readonly #node: StampedNode;
  readonly #keeper: StampRenewal;
  readonly #endNotice: () => void;
  readonly #absentees: ExcludedMembers | undefined;
  #isShutOut = false;

  /** `nodeIds` is indexed by member index. The stamp is renewed while `workers` write. */
  constructor(
    nodeIds: readonly number[],
    directory: OpenedNodeDirectory,
    node: StampedNode,
    workers: readonly WorkerMemory[],
  ) {
    this.#nodeIds = nodeIds;
    this.#directory = directory;
    this.#node = node;
    const { home, incarnation } = directory;
    this.#absentees = home === undefined ? undefined : new ExcludedMembers(home, incarnation);
    this.#endNotice = warnWhileRejoining(node, directory, home);
    this.#keeper = new StampRenewal({
      workers,
      renew: async (worked) => {
        if (await directory.renew(worked)) this.tell();
      },
      warn: (text) => node.warn(text),
    });
  }

  /** Renews and announces the stamp a last time, after the workers have stopped. */
  close(): Promise<void> {
    this.#endNotice();
    return this.#keeper.close();
  }

  /** The state that the transport worker uses in handshakes. */
  get own(): OwnStamps {
    const { starts, isUnverified, hasLostState } = this.#directory;
    const givenUp = this.#absentees?.givenUp ?? [];
    return {
      starts,
      isSure: !isUnverified && !hasLostState,
      givenUp,
      isShutOut: this.#isShutOut,
      excluded: this.#absentees?.refused ?? [],
      isPaused: this.#absentees?.isPending === true,
    };
  }

  /** The exclusions that are durable here. */
  get exclusions(): readonly Exclusion[] {
    return this.#absentees?.shared ?? [];
  }

  /**
   * Stores the exclusions that node `id` knows, which are undefined if its version has none. `known` has the newest
   * members that either node knows, with the incarnations that node `id` has seen.
   */
  onExclusions(id: number, told: readonly Exclusion[] | undefined, known?: KnownMembers): void {
    const before = JSON.stringify(this.own);
    this.#keep(`the exclusions of node ${id}`, () => {
      this.#absentees?.merge(told ?? []);
      if (known !== undefined) this.#absentees?.review(known);
      if (known?.voters.includes(id) !== false) this.#absentees?.confirm(id, told);
    });
    if (JSON.stringify(this.own) !== before) this.tell();
    if (this.#absentees?.isExcluded !== true || this.#isShutOut) return;
    this.#node.tellTransport({ kind: 'leave' });
    this.#shutOut(id);
  }

  /** Sends the current state to the transport worker. `isAnew` is true after a rollback. */
  tell(isAnew = false): void {
    this.#node.tellTransport({ kind: 'stamps', stamps: this.own, isAnew });
  }

  /**
   * Stores a peer's stamp, so that a later rollback of its disk is detected. If the write fails the link proceeds
   * anyway: a full disk must not partition the cluster.
   */
  onSeen({ memberIndex, incarnation, bootCounter, mark, beat }: Told<'seen'>): void {
    const id = this.#nodeIds[memberIndex] ?? 0;
    if (id === 0) return;
    const known = this.#directory.peer(id);
    const isKnown = known.incarnation === incarnation && known.boots === bootCounter && (known.mark ?? 0) === mark;
    this.#keep(`the generation stamp of node ${id}`, () => {
      if (isKnown) this.#directory.hearBeat(id, beat);
      else this.#directory.notePeer(id, { incarnation, boots: bootCounter, mark, beat });
    });
    this.#node.tellTransport({ kind: 'kept', memberIndex, mark });
  }

  /** A handshake with a member has succeeded. */
  onHello({ memberIndex, level, incarnation = 0 }: Told<'told'>): void {
    const id = this.#nodeIds[memberIndex] ?? 0;
    const before = this.#absentees?.givenUp;
    this.#keep(`that node ${id} has connected`, () => this.#absentees?.meet(id, incarnation));
    if (this.#absentees?.givenUp !== before) this.tell();
    // The first release answers no probe, and so cannot confirm anything.
    if (level === 0) this.onExclusions(id, undefined);
  }

  onGivenUp({ memberIndex }: Told<'givenUp'>): void {
    if (!this.#isShutOut) this.#shutOut(this.#nodeIds[memberIndex] ?? 0);
  }

  #shutOut(id: number): void {
    this.#isShutOut = true;
    this.#keep('that this node was excluded', () => this.#absentees?.shutOut(id));
    this.#node.warn(`This node is excluded from the cluster: ${givenUpText(id)}`);
  }

  /** This node served on its own from an outdated directory. Its log may differ from the cluster's, so it stays apart. */
  onFork(by: number): void {
    this.#isShutOut = true;
    this.#keep('that this directory is outdated', () => this.#absentees?.shutOut(by));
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

  async onWentBack({ memberIndex, told, isSure }: Told<'wentBack'>): Promise<void> {
    const id = this.#nodeIds[memberIndex] ?? 0;
    try {
      this.#directory.markRolledBack(told, id, isSure);
    } catch (error) {
      this.#node.warn(
        `${this.#directory.doubt}. This could not be recorded on disk, so the node stays disconnected until it ` +
          `is restarted: ${String(error)}`,
      );
      return;
    }
    this.#node.warn(`${this.#directory.doubt}. This node will catch up from the others before it votes.`);
    await this.#node.beginAnew();
    this.tell(true);
  }
}
