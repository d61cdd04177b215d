/**
 * A node's data directory while its process holds it: the contents of `node.json` and `stamp.json`, and their updates.
 *
 *   a peer shows a new start ─▶ notePeer: durable at once      a new beat ─▶ hearBeat: written with the next renewal
 *   a peer knows a later stamp of this node ─▶ markRolledBack: a higher start, without voting rights
 */
import { join } from 'node:path';
import type { GenerationStamp } from '../../base/generation-stamp.ts';
import type { MemberEntry, MemberSet } from '../../paxos/member-set.ts';
import { AtomicJsonFile } from './atomic-json-file.ts';
import { forgetReplica, movedCluster } from './convert-replica.ts';
import { checkTransition, type DirectoryState, directoryState } from './directory-state.ts';
import type { HeldDirectory } from './lock.ts';
import type { LockOwner } from './lock-heartbeat.ts';
import { dropSpareState } from './spare-state.ts';
import { type Origin, StampStore, timeOf } from './stamp-file.ts';

/** The format after a change of members. Versions without membership changes refuse it. */
export const FORMAT_CHANGED = 2;
export const SNAPSHOTS = 'snapshots';
/** Rejoining needs a leader that is elected without the node that lost its state. */
export const MEMBERS_TO_REJOIN = 3;
export const FIRST_START = 'every member must connect once at the first start';

/** The identity and newest stamp that a peer has shown. */
export interface SeenPeer {
  incarnation: number;
  boots: number;
  /** The nonce of its newest stamp; absent or 0 if its version has no stamps. */
  mark?: number;
  beat?: number;
}

export interface NodeFile {
  format: number;
  clusterId: number;
  nodeId: number;
  memberIds: number[];
  shards: number;
  logs: number;
  incarnation: number;
  boots: number;
  /** True once all logs have been opened. From then on an empty log means lost data. */
  isSettled: boolean;
  /** True if the directory replaces a lost one. Peers then accept its later incarnation. */
  isReplacement: boolean;
  /** True if votes were lost and the logs do not record that yet (S12). */
  isForgotten: boolean;
  peers: Record<string, SeenPeer>;
  /**
   * True if a key's hash tag selects its shard. Null until a new node has met the others; absent in directories from
   * before hash tags.
   */
  routesByTag?: boolean | null;
  /** The cluster's name, stored only for a restored cluster, whose id is not derived from it. */
  cluster?: string;
  /** The state machine named at the last start. */
  machine?: string;
  addresses?: Readonly<Record<string, string>>;
  /** The newest known members; absent in the first epoch, whose ids are `memberIds`. The logs take precedence. */
  members?: MemberSet;
  /** Departed members that a lagging shard may still need. */
  former?: readonly MemberEntry[];
  /** This node's member index, once the members have changed. */
  place?: number;
  /** The newest epoch that was learned from another node instead of from the log (M26). */
  announcedEpoch?: number;
  /** The sole voter has led without reaching a standby, so no peer has confirmed that its disk is current. */
  hasLedUnconfirmed?: boolean;
  /** True if the node joined, and so does not know the first epoch's configuration. */
  isJoined?: boolean;
}

export interface OpenedNodeDirectory {
  /** The absolute path; absent for volatile logs. */
  readonly home?: string;
  clusterId: number;
  logs: number;
  incarnation: number;
  /** The durable count of starts, including this one. A detected rollback raises it. */
  readonly boots: number;
  /** The directory's stamps, the current one last. A stamp that a peer reports must be among them. */
  readonly starts: readonly GenerationStamp[];
  /** True if the directory replaces a lost one. */
  isReplacement: boolean;
  hasLostState: boolean;
  /** True if the directory is unverified: it may be an old copy, or was empty (I24). False after `release`. */
  readonly isUnverified: boolean;
  /**
   * True if a verified peer knows a later stamp. The node then votes only after a leader was elected without it (S12).
   */
  readonly isRolledBack: boolean;
  /** Why the directory is unverified, for messages; otherwise ''. */
  readonly doubt: string;
  /** Records that every group holds what the other members know. */
  markVerified(): void;
  /** Undefined until the members have agreed. */
  readonly routesByTag: boolean | undefined;
  /** The routing rule as it is sent in hellos. */
  readonly keys: 'tag' | 'plain' | 'open';
  /** Durably stores the agreed routing rule. */
  decideRouting(byTag: boolean): void;
  /** The name of a restored cluster, whose id is not derived from it. */
  readonly givenName: string | undefined;
  /** Ids of the first epoch's members. */
  readonly memberIds: readonly number[];
  readonly isJoined: boolean;
  readonly state: DirectoryState;
  /** The newest epoch that another node has announced. It is stored with the next member set. */
  announcedEpoch?: number;
  /** See `NodeFile`. Setting it writes the file. */
  hasLedUnconfirmed?: boolean;
  /** This node's member index, or its last one if it was removed. */
  readonly place: number;
  /** The newest members that are stored; undefined in the first epoch. */
  readonly members: MemberSet | undefined;
  /** Departed members that may still be needed. */
  readonly former: readonly MemberEntry[];
  /**
   * Durably stores the current members and the former ones that may still be needed. Throws on an invalid state
   * transition.
   */
  noteMembers(set: MemberSet, former?: readonly MemberEntry[]): void;
  /** Returns '' for volatile logs. */
  logDirectory(log: number): string;
  snapshotDirectory: string;
  peer(nodeId: number): SeenPeer;
  /** Durably stores a peer's stamp. A failed write is retried with each renewal. */
  notePeer(nodeId: number, seen: SeenPeer): void;
  /** Notes a new beat of a peer's known start. It is written with the next renewal. */
  hearBeat(nodeId: number, beat: number): void;
  /**
   * Writes the peers' beats in the background, and a new own beat if the node `worked`. Resolves with true once a new
   * own beat is durable.
   */
  renew(worked: boolean): Promise<boolean>;
  /**
   * Records that node `by` knows a stamp that this directory lacks, and begins a higher start without voting rights.
   */
  markRolledBack(told: GenerationStamp, by: number, isSure: boolean): void;
  /** The position that a log must reach (T18), or 0 if unknown. */
  endOf(log: number): number;
  /**
   * Called once all logs are open and record any lost state. `short` is not empty if a log ends before its recorded end
   * (T18).
   */
  settle(short?: readonly number[]): void;
  /** The lock that writers must recheck; undefined if no other process can take the directory over. */
  lock: LockOwner | undefined;
  /** Releases the directory. After an orderly close, `ends` has the end position of each log. */
  release(ends?: readonly number[]): void;
}

export const UNSEEN: SeenPeer = { incarnation: 0, boots: 0 };

export class NodeMetadata implements OpenedNodeDirectory {
  readonly snapshotDirectory: string;
  readonly home: string;
  readonly #cluster: string;
  readonly #file: NodeFile;
  readonly #held: HeldDirectory;
  readonly #store: AtomicJsonFile<NodeFile>;
  readonly #stamp: StampStore;
  #doubt: string;
  #isReleased = false;
  /** True if a peer's stamp has not been written yet. */
  #isBehind = false;

  /** Durably counts this start. `path` is the path of `node.json`. */
  constructor(
    { directory, cluster }: { directory: string; cluster: string },
    path: string,
    file: NodeFile,
    held: HeldDirectory,
    origin: Origin,
  ) {
    this.home = directory;
    this.#cluster = cluster;
    this.#file = file;
    this.#held = held;
    this.snapshotDirectory = join(directory, SNAPSHOTS);
    this.#store = new AtomicJsonFile<NodeFile>(path);
    this.#store.write(file);
    this.#stamp = new StampStore(directory, file.boots, origin);
    this.#doubt = doubtOf(this.#stamp, file.nodeId);
    forgetReplica(directory);
  }

  get clusterId(): number {
    return this.#file.clusterId;
  }

  get logs(): number {
    return this.#file.logs;
  }

  get incarnation(): number {
    return this.#file.incarnation;
  }

  get boots(): number {
    return this.#file.boots;
  }

  get starts(): readonly GenerationStamp[] {
    return this.#stamp.starts;
  }

  get isReplacement(): boolean {
    return this.#file.isReplacement;
  }

  get hasLostState(): boolean {
    return this.#file.isForgotten;
  }

  get isUnverified(): boolean {
    return !this.#isReleased && this.#stamp.isUnverified;
  }

  get isRolledBack(): boolean {
    return this.#stamp.isRolledBack;
  }

  get doubt(): string {
    return this.#doubt;
  }

  get routesByTag(): boolean | undefined {
    return this.#file.routesByTag === null ? undefined : this.#file.routesByTag === true;
  }

  get keys(): 'tag' | 'plain' | 'open' {
    return keyRuleOf(this.#cluster, this.#file.routesByTag);
  }

  decideRouting(byTag: boolean): void {
    this.#file.routesByTag = byTag;
    this.#write();
  }

  get givenName(): string | undefined {
    return this.#file.cluster;
  }

  get memberIds(): readonly number[] {
    return this.#file.memberIds;
  }

  get isJoined(): boolean {
    return this.#file.isJoined === true;
  }

  get state(): DirectoryState {
    return directoryState(this.#file);
  }

  get announcedEpoch(): number {
    return this.#file.announcedEpoch ?? 0;
  }

  set announcedEpoch(epoch: number) {
    this.#file.announcedEpoch = epoch;
  }

  get hasLedUnconfirmed(): boolean {
    return this.#file.hasLedUnconfirmed === true;
  }

  set hasLedUnconfirmed(value: boolean) {
    if (value === this.hasLedUnconfirmed) return;
    this.#file.hasLedUnconfirmed = value;
    this.#write();
  }

  get place(): number {
    return this.#file.place ?? this.#file.memberIds.indexOf(this.#file.nodeId);
  }

  get members(): MemberSet | undefined {
    return this.#file.members;
  }

  get former(): readonly MemberEntry[] {
    return this.#file.former ?? [];
  }

  noteMembers(set: MemberSet, former: readonly MemberEntry[] = []): void {
    checkTransition(this.#file, set);
    const { nodeId, place } = this.#file;
    this.#file.former = former;
    this.#file.place = set.members.find(({ id }) => id === nodeId)?.place ?? place ?? this.place;
    this.#file.members = set;
    this.#file.format = FORMAT_CHANGED;
    this.#write();
  }

  get lock(): LockOwner | undefined {
    return this.#held.name;
  }

  markVerified(): void {
    if (!this.#held.isOurs()) return;
    this.#stamp.settle();
    dropSpareState(this.home, this.#file.shards);
  }

  logDirectory(log: number): string {
    return join(this.home, `log-${log}`);
  }

  peer(nodeId: number): SeenPeer {
    return this.#file.peers[nodeId] ?? UNSEEN;
  }

  notePeer(nodeId: number, seen: SeenPeer): void {
    this.#file.peers[nodeId] = seen;
    this.#isBehind = true;
    this.#write();
    this.#isBehind = false;
  }

  hearBeat(nodeId: number, beat: number): void {
    const seen = this.#file.peers[nodeId];
    if (seen === undefined || beat <= (seen.beat ?? 0)) return;
    seen.beat = beat;
    this.#isBehind = true;
  }

  async renew(worked: boolean): Promise<boolean> {
    if (this.#isReleased) return false;
    if (this.#isBehind) await this.#writeBeats();
    return worked && !this.#isReleased && (await this.#stamp.renew(this.#held.isOurs));
  }

  async #writeBeats(): Promise<void> {
    this.#isBehind = false;
    let isDone = false;
    try {
      isDone = await this.#store.writeBehind(
        () => this.#file,
        this.#held.isOurs,
        () => {},
      );
    } finally {
      if (!isDone) this.#isBehind = true;
    }
  }

  markRolledBack(told: GenerationStamp, by: number, isSure: boolean): void {
    const { nodeId } = this.#file;
    this.#doubt =
      `the disk of node ${nodeId} was rolled back to ${timeOf({ madeMs: this.#stamp.lastMs })}, and node ${by} ` +
      'has seen later responses from it';
    if (!this.#held.isOurs()) return;
    // With fewer than three voters each has every acknowledged command, and no leader can be elected without this node.
    const isFinal = isSure && voterIdsOf(this.#file).length >= MEMBERS_TO_REJOIN;
    this.#stamp.doubt(isFinal);
    this.#file.boots = Math.max(this.#file.boots, told.start) + 1;
    this.#store.write(this.#file);
    this.#stamp.learn(told, this.#file.boots);
  }

  endOf(log: number): number {
    return this.hasLostState ? 0 : this.#stamp.endOf(log);
  }

  settle(short: readonly number[] = []): void {
    const isShort = short.length > 0;
    if (this.#held.isOurs()) this.#stamp.checked(isShort);
    if (isShort) this.#doubt = `the logs of node ${this.#file.nodeId} are older than the rest of its directory`;
    if (this.#file.isSettled && !this.#file.isForgotten) return;
    this.#file.isForgotten = false;
    this.#file.isSettled = true;
    this.#write();
  }

  release(ends?: readonly number[]): void {
    this.#isReleased = true;
    if (this.#held.isOurs()) this.#stamp.close(ends);
    this.#held.release();
  }

  /**
   * Writes only while the lock is held. A process that was suspended during a takeover would otherwise restore an old
   * boot count.
   */
  #write(): void {
    if (this.#held.isOurs()) this.#store.write(this.#file);
  }
}

/** The ids of the current voters according to the file. */
export function voterIdsOf({ members, memberIds }: NodeFile): readonly number[] {
  return members?.members.filter(({ isVoter }) => isVoter).map(({ id }) => id) ?? memberIds;
}

/**
 * The routing rule for hellos. A moved cluster's name determines its rule, so its nodes send 'plain', like earlier
 * versions.
 */
export function keyRuleOf(cluster: string, routesByTag: boolean | null | undefined): 'tag' | 'plain' | 'open' {
  if (routesByTag === null) return 'open';
  return routesByTag === true && movedCluster(cluster) === undefined ? 'tag' : 'plain';
}

function doubtOf({ copy, isUnverified, isRolledBack, mayLackVotes }: StampStore, nodeId: number): string {
  if (copy !== undefined) return `the directory of node ${nodeId} is a copy of ${timeOf(copy)}`;
  if (isRolledBack)
    return `the disk of node ${nodeId} was rolled back, and other nodes have seen later responses from it`;
  if (mayLackVotes) return `the directory of node ${nodeId} is an old copy, so every member must answer once`;
  return isUnverified ? FIRST_START : '';
}

export interface NodeIdentity {
  directory: string;
  /** The cluster's name. With `memberIds` it determines the cluster id. */
  cluster: string;
  id: number;
  memberIds: readonly number[];
  shards: number;
  /** The number of logs if the directory is created now. */
  workers: number;
  bootstrap: boolean;
  lostReplicas: 'refuse' | 'rejoin';
  /** The state machine and the members' addresses by id are stored for offline tools. */
  machine?: string;
  addresses?: Readonly<Record<string, string>>;
  /** The members' description of the cluster that a new directory joins. */
  joined?: JoinedCluster | undefined;
}

/** The identity of a cluster, as a joining or rejoining node learns it. */
export interface JoinedCluster {
  clusterId: number;
  /** The ids of the first epoch. With the name they determine the cluster id. */
  memberIds: readonly number[];
  shards: number;
  /** Undefined if the members have not agreed yet. */
  routesByTag?: boolean;
  /** The name of a restored cluster, whose id is not derived from it. */
  givenName?: string;
  /** Set if this node is already a member and lost its directory: 'founder' in the first epoch, 'member' later. */
  isBack?: 'founder' | 'member';
  /** The current members, for a rejoining node. */
  set?: MemberSet;
  /** The newest incarnation of this node that any member has seen. A replacement directory must exceed it. */
  lastIncarnation?: number;
}
