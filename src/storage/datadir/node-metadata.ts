/**
 * The directory of a node while its process holds it: what `node.json` and `stamp.json` say, and who may write them.
 *
 *   a peer shows a new start ─▶ notePeer: durable at once      a beat ─▶ hearBeat: with the next renewal
 *   a peer knows better of this node ─▶ refute: a start above what it was told, without votes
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

/** Of a node whose cluster has changed its members: versions that know nothing of that refuse it. */
export const FORMAT_CHANGED = 2;
export const SNAPSHOTS = 'snapshots';
/** A leader must be elected without the node that forgot. */
export const MEMBERS_TO_REJOIN = 3;
export const FIRST_START = 'the first start needs every member once';

/** What a peer showed of itself, by node id. */
export interface SeenPeer {
  incarnation: number;
  boots: number;
  /** Of its newest stamp; absent or 0 where it shows none. */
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
  /** All logs were open once: from then on an empty one has lost something. */
  isSettled: boolean;
  /** Made for a member that lost an earlier directory: peers take its incarnation for that one's. */
  isReplacement: boolean;
  /** Votes were lost, and the logs do not say so yet (S12). */
  isForgotten: boolean;
  peers: Record<string, SeenPeer>;
  /** The part of a key within `{…}` decides on its shard; null: the node is new, and has not met the others. Absent where the directory was made before that counted. */
  routesByTag?: boolean | null;
  /** The cluster's name, where its id does not follow from that: it began with a restored state. */
  cluster?: string;
  /** As the last start said. */
  machine?: string;
  addresses?: Readonly<Record<string, string>>;
  /** The newest members known; absent in the first epoch, whose ids are `memberIds`. A hint: the logs know better. */
  members?: MemberSet;
  /** Who left, while a shard here may be in an epoch that needs them. */
  former?: readonly MemberEntry[];
  /** Of this node among the members, where they have changed. */
  place?: number;
  /** The newest epoch that was learned from another node instead of from the log (M26). */
  announcedEpoch?: number;
  /** The sole voter has led without reaching a standby, so no peer has confirmed that its disk is current. */
  hasLedUnconfirmed?: boolean;
  /** Made to join: the first epoch was not its own. */
  isJoined?: boolean;
}

export interface OpenedNodeDirectory {
  /** The absolute path; absent where logs are volatile. */
  readonly home?: string;
  clusterId: number;
  logs: number;
  incarnation: number;
  /** Starts of this directory, this one included; durable. Goes up when the disk turns out to have gone back. */
  readonly boots: number;
  /** Its stamps, the present one last: what others are shown, and what it must know when they tell it. */
  readonly starts: readonly GenerationStamp[];
  /** Came in the place of a directory that was lost: a later incarnation is one to believe. */
  isReplacement: boolean;
  isForgotten: boolean;
  /** The directory may be an old copy, or was lost (I24): its groups take part accordingly. False once it is released. */
  readonly isInDoubt: boolean;
  /** Others that forgot nothing know later stamps of it: it has no voice before a leader was elected without it (S12). */
  readonly isRefuted: boolean;
  /** Why, for the user; '' where there is no doubt. */
  readonly doubt: string;
  /** Every group holds what the others know. */
  markVerified(): void;
  /** Undefined until the members have agreed. */
  readonly routesByTag: boolean | undefined;
  /** What other members are told of that. */
  readonly keys: 'tag' | 'plain' | 'open';
  /** Keeps durably what was agreed. */
  decideRouting(byTag: boolean): void;
  /** The cluster's name, where its id does not follow from that. */
  readonly givenName: string | undefined;
  /** Ids of the first epoch's members. */
  readonly memberIds: readonly number[];
  readonly isJoined: boolean;
  readonly state: DirectoryState;
  /** The newest epoch that another node has announced. It is stored with the next member set. */
  announcedEpoch?: number;
  /** See `NodeFile`. Setting it writes the file. */
  hasLedUnconfirmed?: boolean;
  /** Of this node among the members; the last one where it is none any more. */
  readonly place: number;
  /** The newest members that are stored; undefined in the first epoch. */
  readonly members: MemberSet | undefined;
  /** Who left, and may still be needed. */
  readonly former: readonly MemberEntry[];
  /** Keeps durably who the members are now, and who of before may still be needed. */
  noteMembers(set: MemberSet, former?: readonly MemberEntry[]): void;
  /** Empty where logs are volatile. */
  logDirectory(log: number): string;
  snapshotDirectory: string;
  peer(nodeId: number): SeenPeer;
  /** Keeps durably what a peer showed. Where that fails it is tried again with each renewal. */
  notePeer(nodeId: number, seen: SeenPeer): void;
  /** The stamp of a known start was renewed: it is written with the next one of this node. */
  hearBeat(nodeId: number, beat: number): void;
  /** Writes what is due, behind: a new beat where the node `worked`, and what peers showed. True: there is a new beat, and it is durable. */
  renew(worked: boolean): Promise<boolean>;
  /** `by` saw a stamp of this node that it does not know: begins a start above it, without votes. */
  markRolledBack(told: GenerationStamp, by: number, isSure: boolean): void;
  /** Where a log must end at least (T18); 0 = not known. */
  endOf(log: number): number;
  /** All logs are open: what was forgotten is written where it must be. `short`: not empty where one of them ends before its noted end (T18). */
  settle(short?: readonly number[]): void;
  /** Whoever writes to the directory looks at it again; undefined where nobody can take it over. */
  lock: LockOwner | undefined;
  /** `ends`: where the logs end, after an orderly close. */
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
  /** Peers showed something that is not written yet. */
  #isBehind = false;

  /** Counts the start, durably; `path`: of `node.json`. */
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

  get isForgotten(): boolean {
    return this.#file.isForgotten;
  }

  get isInDoubt(): boolean {
    return !this.#isReleased && this.#stamp.isInDoubt;
  }

  get isRefuted(): boolean {
    return this.#stamp.isRefuted;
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
    this.#doubt = `the disk of node ${nodeId} went back to ${timeOf({ madeMs: this.#stamp.lastMs })}, node ${by} knows later answers of it`;
    if (!this.#held.isOurs()) return;
    // With fewer than three members each has every acknowledged command, and none can be elected without the other.
    const isFinal = isSure && voterIdsOf(this.#file).length >= MEMBERS_TO_REJOIN;
    this.#stamp.doubt(isFinal);
    this.#file.boots = Math.max(this.#file.boots, told.start) + 1;
    this.#store.write(this.#file);
    this.#stamp.learn(told, this.#file.boots);
  }

  endOf(log: number): number {
    return this.isForgotten ? 0 : this.#stamp.endOf(log);
  }

  settle(short: readonly number[] = []): void {
    const isShort = short.length > 0;
    if (this.#held.isOurs()) this.#stamp.checked(isShort);
    if (isShort) this.#doubt = `the logs of node ${this.#file.nodeId} are older than its directory`;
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

  /** Who was suspended while another took over would put back its own count of starts. */
  #write(): void {
    if (this.#held.isOurs()) this.#store.write(this.#file);
  }
}

/** Those that vote now, as far as the file says. */
export function voterIdsOf({ members, memberIds }: NodeFile): readonly number[] {
  return members?.members.filter(({ isVoter }) => isVoter).map(({ id }) => id) ?? memberIds;
}

/** Nodes of a moved cluster know it alike, also those of versions that say nothing. */
export function keyRuleOf(cluster: string, routesByTag: boolean | null | undefined): 'tag' | 'plain' | 'open' {
  if (routesByTag === null) return 'open';
  return routesByTag === true && movedCluster(cluster) === undefined ? 'tag' : 'plain';
}

function doubtOf({ copy, isInDoubt, isRefuted }: StampStore, nodeId: number): string {
  if (copy !== undefined) return `the directory of node ${nodeId} is a copy of ${timeOf(copy)}`;
  if (isRefuted) return `the disk of node ${nodeId} had gone back, and others knew later answers of it`;
  return isInDoubt ? FIRST_START : '';
}

export interface NodeIdentity {
  directory: string;
  /** Name of the cluster, and ids of its members: they make the cluster id. */
  cluster: string;
  id: number;
  memberIds: readonly number[];
  shards: number;
  /** Logs of a directory that is made now. */
  workers: number;
  bootstrap: boolean;
  lostReplicas: 'refuse' | 'rejoin';
  /** Noted for tools that work on the directory while nobody runs: the state machine, and where the members listen, by id. */
  machine?: string;
  addresses?: Readonly<Record<string, string>>;
  /** What the members said of the cluster that a new directory joins. */
  joined?: JoinedCluster | undefined;
}

/** What all nodes of a cluster agree on for ever. */
export interface JoinedCluster {
  clusterId: number;
  /** Of the first epoch: with the name they make the cluster id. */
  memberIds: readonly number[];
  shards: number;
  /** Undefined where they have not agreed yet. */
  routesByTag?: boolean;
  /** Its name, where its id does not follow from that: it began with a restored state. */
  givenName?: string;
  /** This node is a member already, and lost everything: 'founder' where the members are those of the first epoch. */
  isBack?: 'founder' | 'member';
  /** Its members, for one of them that is back. */
  set?: MemberSet;
  /** The newest incarnation of this node that any member has seen. A replacement directory must exceed it. */
  lastIncarnation?: number;
}
