/**
 * A node's data directory while its process holds it: the contents of `node.json` and `stamp.json`, and their updates.
 *
 *   a peer shows a new start ─▶ notePeer: durable at once   a new beat ─▶ recordPeerCounter: at the next renewal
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

/**
 * The format number of `node.json` once the membership has changed. Versions of Synod that do not support membership
 * changes reject it.
 */
export const FORMAT_CHANGED = 2;
export const SNAPSHOTS = 'snapshots';
/**
 * The fewest members with which a node that lost its state can rejoin, because the others must be able to elect a
 * leader without it.
 */
export const MEMBERS_TO_REJOIN = 3;
export const FIRST_START = 'every member must connect once at the first start';

/**
 * What a peer last reported about its data directory: the directory's incarnation (id) and its generation stamp, by
 * which rollbacks are detected.
 */
export interface SeenPeer {
  incarnation: number;
  boots: number;
  /**
   * The random nonce of the peer's newest generation stamp; absent or 0 if the peer's version of Synod has no stamps.
   */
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
  /**
   * True if this directory replaces a lost one. Peers then accept that the node has a new, higher incarnation
   * (directory id).
   */
  isReplacement: boolean;
  /** True if this node has lost votes and its WALs do not record that loss yet (rule S12). */
  isForgotten: boolean;
  peers: Record<string, SeenPeer>;
  /**
   * True if a key's hash tag selects its shard. Null until a new node has met the others; absent in directories from
   * before hash tags.
   */
  routesByTag?: boolean | null;
  /**
   * The cluster's name. It is stored only for a cluster that was restored from a backup, because the id of such a
   * cluster is not derived from its name.
   */
  cluster?: string;
  /** The state machine named at the last start. */
  machine?: string;
  addresses?: Readonly<Record<string, string>>;
  /**
   * The newest known membership. It is absent until the first membership change; until then `memberIds` lists the
   * members. If the WALs disagree with this field, they take precedence.
   */
  members?: MemberSet;
  /** Departed members that a lagging shard may still need. */
  former?: readonly MemberEntry[];
  /** This node's member index, once the members have changed. */
  place?: number;
  /**
   * The newest membership epoch that this node learned from another node instead of from the replicated log (rule M26).
   */
  announcedEpoch?: number;
  /**
   * True if this node, as the only voter, has acted as leader without reaching a standby. No peer has then confirmed
   * that its disk was not rolled back.
   */
  hasLedUnconfirmed?: boolean;
  /** True if the node joined an existing cluster, and so does not know the cluster's initial configuration. */
  isJoined?: boolean;
}

export interface OpenedNodeDirectory {
  /** The absolute path; absent for volatile logs. */
  readonly dataDir?: string;
  clusterId: number;
  logs: number;
  incarnation: number;
  /** The durable count of starts, including this one. A detected rollback raises it. */
  readonly boots: number;
  /**
   * The generation stamps of this directory's recent starts, the current one last. If a peer reports a stamp of this
   * node that is not among them, the directory was rolled back.
   */
  readonly starts: readonly GenerationStamp[];
  /** True if the directory replaces a lost one. */
  isReplacement: boolean;
  hasLostState: boolean;
  /**
   * True if the directory may lack state that this node once had, because it may be an old copy or was empty at startup
   * (rule I24). False after `release`.
   */
  readonly isUnverified: boolean;
  /**
   * True if a verified peer has seen a later generation stamp of this node than the directory holds, which proves a
   * rollback. The node then votes only after a leader has been elected without it (rule S12).
   */
  readonly isRolledBack: boolean;
  /** Why the directory is unverified, for messages; otherwise ''. */
  readonly unverifiedReason: string;
  /** Marks the directory as verified. Call it once every group has caught up with the other members. */
  markVerified(): void;
  /** True if a key's hash tag selects its shard. Undefined until the members have agreed on that. */
  readonly routesByTag: boolean | undefined;
  /**
   * How keys are routed to shards, as announced in handshakes: by hash tag ('tag'), by the whole key ('plain'), or not
   * agreed yet ('open').
   */
  readonly keys: 'tag' | 'plain' | 'open';
  /** Durably stores whether keys are routed by hash tag, once the members have agreed. */
  decideRouting(byTag: boolean): void;
  /**
   * The cluster's name if the cluster was restored from a backup. The id of such a cluster is not derived from its
   * name.
   */
  readonly givenName: string | undefined;
  /** Ids of the first epoch's members. */
  readonly memberIds: readonly number[];
  readonly isJoined: boolean;
  readonly state: DirectoryState;
  /** The newest membership epoch that another node has announced. It is written to disk with the next member set. */
  announcedEpoch?: number;
  /**
   * True if this node, as the only voter, has acted as leader without reaching a standby. Setting it writes
   * `node.json`.
   */
  hasLedUnconfirmed?: boolean;
  /** This node's member index, or its last one if it was removed. */
  readonly place: number;
  /** The newest members that are stored; undefined in the first epoch. */
  readonly members: MemberSet | undefined;
  /** Removed members that a lagging shard may still need to contact. */
  readonly former: readonly MemberEntry[];
  /**
   * Durably stores the current members and the former ones that may still be needed. Throws on an invalid state
   * transition.
   */
  noteMembers(set: MemberSet, former?: readonly MemberEntry[]): void;
  /** Returns the path of a WAL's directory, or '' if the WALs are in memory. */
  logDirectory(log: number): string;
  snapshotDirectory: string;
  peer(nodeId: number): SeenPeer;
  /** Durably stores the generation stamp that a peer reported. If the write fails, each later `renew` retries it. */
  notePeer(nodeId: number, seen: SeenPeer): void;
  /**
   * Notes that the counter (`beat`) in a peer's generation stamp has advanced. The next `renew` writes the new value to
   * disk.
   */
  recordPeerCounter(nodeId: number, beat: number): void;
  /**
   * Writes the peers' generation stamps in the background. If `worked` is true, it also increments the counter in this
   * node's own stamp. Resolves with true once the incremented stamp is durable.
   */
  renew(worked: boolean): Promise<boolean>;
  /**
   * Records that this directory was rolled back: node `by` has reported a generation stamp of this node that the
   * directory does not know. The node raises its start count above that stamp's, and does not vote until it is
   * verified.
   */
  markRolledBack(reported: GenerationStamp, by: number, isVerified: boolean): void;
  /**
   * Returns the end position that a WAL had at the last clean shutdown, or 0 if unknown. A WAL that ends earlier was
   * rolled back (rule T18).
   */
  endOf(log: number): number;
  /**
   * Completes startup. Call it once all WALs are open and have recorded any loss of state. `short` is not empty if a
   * WAL ends earlier than it did at the last clean shutdown (rule T18).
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
  readonly dataDir: string;
  readonly #cluster: string;
  readonly #file: NodeFile;
  readonly #held: HeldDirectory;
  readonly #store: AtomicJsonFile<NodeFile>;
  readonly #stamp: StampStore;
  #unverifiedReason: string;
  #isReleased = false;
  /** True if a peer's generation stamp has changed in memory and is not yet written to `node.json`. */
  #isBehind = false;

  /** Writes `file`, which already counts this start, to `path`, the path of `node.json`. */
  constructor(
    { directory, cluster }: { directory: string; cluster: string },
    path: string,
    file: NodeFile,
    held: HeldDirectory,
    origin: Origin,
  ) {
    this.dataDir = directory;
    this.#cluster = cluster;
    this.#file = file;
    this.#held = held;
    this.snapshotDirectory = join(directory, SNAPSHOTS);
    this.#store = new AtomicJsonFile<NodeFile>(path);
    this.#store.write(file);
    this.#stamp = new StampStore(directory, file.boots, origin);
    this.#unverifiedReason = describeUnverified(this.#stamp, file.nodeId);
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

  get unverifiedReason(): string {
    return this.#unverifiedReason;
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
    dropSpareState(this.dataDir, this.#file.shards);
  }

  logDirectory(log: number): string {
    return join(this.dataDir, `log-${log}`);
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

  recordPeerCounter(nodeId: number, beat: number): void {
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

  markRolledBack(reported: GenerationStamp, by: number, isVerified: boolean): void {
    const { nodeId } = this.#file;
    this.#unverifiedReason =
      `the disk of node ${nodeId} was rolled back to ${timeOf({ madeMs: this.#stamp.lastMs })}, and node ${by} ` +
      'has seen later responses from it';
    if (!this.#held.isOurs()) return;
    // A sole voter is not barred from elections, because no other member could ever lead and verify it.
    const isFinal = isVerified && voterIdsOf(this.#file).length > 1;
    this.#stamp.markRolledBack(isFinal);
    this.#file.boots = Math.max(this.#file.boots, reported.start) + 1;
    this.#store.write(this.#file);
    this.#stamp.learn(reported, this.#file.boots);
  }

  endOf(log: number): number {
    return this.hasLostState ? 0 : this.#stamp.endOf(log);
  }

  settle(short: readonly number[] = []): void {
    const isShort = short.length > 0;
    if (this.#held.isOurs()) this.#stamp.checked(isShort);
    if (isShort)
      this.#unverifiedReason = `the logs of node ${this.#file.nodeId} are older than the rest of its directory`;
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
   * Writes `node.json`, but only while this process holds the directory lock. Otherwise a process that was suspended
   * while another took over the directory would write back an old boot count.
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
 * Returns the key routing rule that a node announces in handshakes; 'open' means not agreed yet. If the cluster was
 * converted from an in-process cluster, its name already determines the rule, so its nodes announce 'plain', as earlier
 * versions do.
 */
export function keyRuleOf(cluster: string, routesByTag: boolean | null | undefined): 'tag' | 'plain' | 'open' {
  if (routesByTag === null) return 'open';
  return routesByTag === true && movedCluster(cluster) === undefined ? 'tag' : 'plain';
}

function describeUnverified({ copy, isUnverified, isRolledBack, mayLackVotes }: StampStore, nodeId: number): string {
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
  /** The name of the state machine. It and `addresses` (by member id) are stored in the directory for offline tools. */
  machine?: string;
  addresses?: Readonly<Record<string, string>>;
  /** The description of the cluster that this node is joining, as received from the existing members. */
  joined?: JoinedCluster | undefined;
}

/** The identity of a cluster, as a joining or rejoining node learns it. */
export interface JoinedCluster {
  clusterId: number;
  /** The ids of the cluster's initial members. Together with the cluster's name they determine the cluster id. */
  memberIds: readonly number[];
  shards: number;
  /** True if a key's hash tag selects its shard. Undefined if the members have not agreed on that yet. */
  routesByTag?: boolean;
  /**
   * The cluster's name if the cluster was restored from a backup. The id of such a cluster is not derived from its
   * name.
   */
  givenName?: string;
  /**
   * Set if this node is already a member and has lost its directory. It is 'founder' if the membership has never
   * changed, and 'member' otherwise.
   */
  isBack?: 'founder' | 'member';
  /** The current members, for a rejoining node. */
  set?: MemberSet;
  /**
   * The highest incarnation (data directory id) of this node that any member has seen. A replacement directory must get
   * a higher one.
   */
  lastIncarnation?: number;
}
