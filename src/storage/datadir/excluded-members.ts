/**
 * Tracks the members that the cluster excludes after `synod accept`, the command that lets a node with a possibly stale
 * directory vote without waiting for absent members (rule T16). An absent member may hold commands in slots that the
 * others then decide again, so no member may connect to it while it uses that directory.
 *
 *   accept ─▶ `absent.json` lists all peers as awaited ─▶ a majority connects ─▶ each of the others connects, or is
 *   absent and excluded ─▶ a majority stores the exclusions ─▶ the accepted node takes part in consensus
 *
 * Exclusions spread in probe messages, also to members that join later. An excluded node writes `given-up.json` when it
 * learns of its exclusion, and its directory no longer opens. An exclusion is permanent, because chosen values also
 * travel through third members, so nothing shows that a member holds no abandoned commands.
 *
 * The absent members may have added nodes that no remaining member has heard of. An exclusion therefore also lists the
 * members that were known. Nodes that join afterwards receive it before their first link, so a directory that is not
 * listed and does not have the exclusion belongs to the abandoned history (see exclusion.ts).
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { ExcludedMember } from '../../base/generation-stamp.ts';
import type { Exclusion, MemberDirectory } from './exclusion.ts';
import { mintId, mismatch, readJson, writeDurably } from './files.ts';
import { voterIdsOf } from './node-metadata.ts';
import type { NodeFile } from './stored-formats.ts';

const ABSENT = 'absent.json';
const GIVEN_UP = 'given-up.json';

interface Absentee extends ExcludedMember {
  isVoter: boolean;
  /** Part of the format. It marks an exclusion that must never be lifted. */
  hasForgotten: boolean;
  /** A random id of the `synod accept` invocation that created this entry. A stored file may lack it. */
  decision?: number;
  /** See `Exclusion.known`. It is set when the member is excluded. */
  known?: readonly MemberDirectory[];
}

/**
 * One node's view of the membership. `others` lists every member except that node, with the incarnation (id) of its
 * data directory, or 0 if the incarnation is unknown.
 */
export interface KnownMembers {
  voters: readonly number[];
  others: readonly MemberDirectory[];
}

interface AbsentFile {
  /**
   * The incarnation (id) of the data directory that wrote this file. A later directory at the same path ignores the
   * file.
   */
  incarnation: number;
  /** The number of additional voters that must connect to form a majority with this node. */
  needed: number;
  awaited: Absentee[];
  givenUp: Absentee[];
  /** All known exclusions, whether this node or another member made them. */
  shared?: Exclusion[];
  /** The number of other voters that must store the exclusions before this node takes part in consensus. */
  confirmations?: number;
  /** The ids of the voters that have stored the exclusions. */
  confirmed?: number[];
  /** A stored file may lack it. */
  last?: Invocation;
}

/** The last invocation of `synod accept`. */
interface Invocation {
  /** A random id. */
  decision: number;
  hasForgotten: boolean;
  /** The ids of the members that have connected since. */
  met: number[];
  acceptedId?: number;
  /** The node's start count at that time. */
  boots?: number;
  /** The members that the operator named. If absent, any member may be excluded. */
  without?: readonly number[];
}

export class ExcludedMembers {
  readonly #dataDir: string;
  #file: AbsentFile;

  constructor(dataDir: string, incarnation: number) {
    this.#dataDir = dataDir;
    this.#file = readOwn<AbsentFile>(dataDir, ABSENT, incarnation) ?? {
      incarnation,
      needed: 0,
      awaited: [],
      givenUp: [],
    };
  }

  /** The members that this node has excluded. */
  get givenUp(): readonly ExcludedMember[] {
    return this.#file.givenUp;
  }

  get shared(): readonly Exclusion[] {
    return this.#file.shared ?? [];
  }

  /** The data directories of excluded members, whose connections are rejected. */
  get refused(): MemberDirectory[] {
    return this.shared.filter(({ isLifted }) => !isLifted).map(({ id, incarnation }) => ({ id, incarnation }));
  }

  /** The ids of the members that the last `synod accept` has excluded. */
  get excludedIds(): number[] {
    const { givenUp, last } = this.#file;
    return [...new Set(givenUp.filter(({ decision }) => decision === last?.decision).map(({ id }) => id))];
  }

  /** The ids of the members that have neither connected nor been excluded since `synod accept`. */
  get awaitedIds(): number[] {
    return [...new Set(this.#file.awaited.map(({ id }) => id))];
  }

  /** The ids that the operator named in the last `synod accept`. */
  get namedIds(): readonly number[] {
    return this.#file.last?.without ?? [];
  }

  get awaitsMajority(): boolean {
    return this.#file.needed > 0;
  }

  /** True if this directory, which belongs to node `ownId`, has been excluded permanently. */
  excludesSelf(ownId: number): boolean {
    const { incarnation } = this.#file;
    return this.shared.some((one) => one.isFinal === true && one.id === ownId && one.incarnation === incarnation);
  }

  /**
   * True after `synod accept` until this node has decided which members to exclude and a majority has stored that
   * decision.
   */
  get isPending(): boolean {
    const { needed, awaited, confirmations = 0, confirmed = [] } = this.#file;
    return needed > 0 || awaited.length > 0 || confirmed.length < confirmations;
  }

  /** Merges the exclusions that another member reported into the stored ones. Returns true if anything changed. */
  merge(reported: readonly Exclusion[]): boolean {
    const shared = merged(this.shared, reported);
    if (JSON.stringify(shared) === JSON.stringify(this.shared)) return false;
    this.#keep({ ...this.#file, shared });
    return true;
  }

  /**
   * Records that voter `id` has stored this node's exclusions of absent members, provided that the voter's own list
   * (`reported`) contains all of them.
   */
  confirm(id: number, reported: readonly Exclusion[]): void {
    const { needed, awaited, confirmed = [], last } = this.#file;
    const isDecided = needed === 0 && awaited.length === 0;
    if (!isDecided || !this.isPending || confirmed.includes(id) || last?.met.includes(id) === false) return;
    const hasAll = this.shared.every((own) => reported.some((one) => isSame(one, own)));
    if (hasAll) this.#keep({ ...this.#file, confirmed: [...confirmed, id] });
  }

  /** True if `synod accept` has been run with these names since the node last started. */
  wasAskedFor({ boots }: NodeFile, without?: readonly number[]): boolean {
    const { last } = this.#file;
    return last?.boots === boots && last.without?.join() === without?.join();
  }

  /**
   * After `synod accept` on a voter, records all other members as awaited. If `without` is given, only those members
   * may be excluded. Earlier exclusions remain in force.
   */
  awaitPeers(node: NodeFile, without?: readonly number[]): void {
    const voters = voterIdsOf(node);
    const others = (node.members?.members ?? node.memberIds.map((id) => ({ id, incarnation: 0 })))
      .filter(({ id }) => id !== node.nodeId)
      .map(({ id, incarnation }) => ({ id, incarnation: node.peers[id]?.incarnation ?? incarnation }));
    const last = { decision: mintId(), hasForgotten: true, met: [], acceptedId: node.nodeId, boots: node.boots };
    // `confirmations` differs from every majority, so that the file is written even if there is no other member.
    this.#file = { ...this.#file, awaited: [], confirmations: -1, last: { ...last, ...(without && { without }) } };
    this.#await({ voters, others });
  }

  /**
   * Adds the members that a peer knows of to the members that this node waits for after `synod accept`. It has no
   * effect once a majority has stored the exclusions. This node's own member list may be outdated, because its
   * directory may predate a membership change or the replacement of an absent member's directory.
   */
  review(known: KnownMembers): void {
    if (this.isPending && this.#file.last !== undefined) this.#await(known);
  }

  #await({ voters, others }: KnownMembers): void {
    const { awaited, givenUp, confirmations, last } = this.#file;
    const { decision, met } = last as Invocation;
    const absent = others.filter(({ id }) => !met.includes(id));
    const added = absent
      .map((one) => ({ ...one, isVoter: voters.includes(one.id), hasForgotten: true, decision }))
      .filter((one) => ![...awaited, ...givenUp].some((other) => isSame(toExclusion(one), toExclusion(other))));
    const majority = voters.length >> 1;
    const hasSameRoles = awaited.every(({ id, isVoter }) => isVoter === voters.includes(id));
    if (added.length === 0 && hasSameRoles && majority === (confirmations ?? 0)) return;
    this.#keep({
      ...this.#file,
      awaited: [...awaited, ...added].map((one) => ({ ...one, isVoter: voters.includes(one.id) })),
      needed: Math.max(0, majority - met.filter((id) => voters.includes(id)).length),
      confirmations: majority,
      confirmed: [],
    });
  }

  /**
   * Records a successful handshake with a member, so that the member no longer counts as absent. Throws if
   * `absent.json` cannot be written.
   */
  meet(id: number): void {
    const { needed, awaited, givenUp, last } = this.#file;
    // A member whose directory nobody has seen never took part, so it may still come.
    const isUnseen = (one: Absentee): boolean => one.id === id && one.incarnation === 0;
    const arrived = awaited.filter((one) => one.id === id);
    if (arrived.length === 0 && !givenUp.some(isUnseen)) return;
    this.#keep({
      ...this.#file,
      ...(last && { last: { ...last, met: [...last.met, id] } }),
      needed: Math.max(0, needed - Number(arrived.some(({ isVoter }) => isVoter))),
      awaited: awaited.filter((one) => one.id !== id),
      givenUp: givenUp.filter((one) => !isUnseen(one)),
    });
  }

  /**
   * Excludes the awaited members, provided that a majority has connected and every one of them may be excluded: it is
   * absent and, if the operator named members, among them. Directories that are already excluded, and nodes that are
   * no longer among `memberIds`, need neither. Returns true if members were excluded.
   */
  excludeAbsent(memberIds: readonly number[], isAbsent: (id: number) => boolean): boolean {
    const { needed, awaited, givenUp, last } = this.#file;
    if (needed > 0 || awaited.length === 0) return false;
    const isGone = ({ id, incarnation }: Absentee): boolean =>
      !memberIds.includes(id) ||
      this.refused.some((one) => one.id === id && one.incarnation === incarnation) ||
      (isAbsent(id) && last?.without?.includes(id) !== false);
    if (!awaited.every(isGone)) return false;
    const known = knownDirectories(this.#file);
    const excluded = [...givenUp, ...awaited.map((one) => ({ ...one, ...(known && { known }) }))];
    const shared = merged(this.shared, excluded.map(toExclusion));
    this.#keep({ ...this.#file, awaited: [], givenUp: excluded, shared, confirmed: [] });
    return true;
  }

  /** Durably records that node `by` has excluded this data directory, so that the directory cannot be opened again. */
  shutOut(by: number): void {
    writeDurably(this.#dataDir, join(this.#dataDir, GIVEN_UP), { incarnation: this.#file.incarnation, by });
  }

  /** Writes the file first, because peers assume that every exclusion that this node reports is on its disk. */
  #keep(file: AbsentFile): void {
    writeDurably(this.#dataDir, join(this.#dataDir, ABSENT), file);
    this.#file = file;
  }
}

function knownDirectories({ last, awaited }: AbsentFile): MemberDirectory[] | undefined {
  if (last?.acceptedId === undefined) return undefined;
  const present = [last.acceptedId, ...last.met].map((id) => ({ id, incarnation: 0 }));
  return [...present, ...awaited.map(({ id, incarnation }) => ({ id, incarnation }))];
}

function toExclusion({ id, incarnation, decision = 0, known }: Absentee): Exclusion {
  return {
    id,
    incarnation,
    decision,
    isLifted: false,
    isFinal: true,
    ...(known && { known }),
  };
}

function isSame(one: Exclusion, other: Exclusion): boolean {
  return one.id === other.id && one.incarnation === other.incarnation && one.decision === other.decision;
}

/** Returns the union of two lists of exclusions. An exclusion that is lifted in either list is lifted in the result. */
function merged(known: readonly Exclusion[], reported: readonly Exclusion[]): Exclusion[] {
  const all = [...known, ...reported.filter((one) => one?.incarnation > 0)];
  return all
    .filter((one, index) => all.findIndex((other) => isSame(one, other)) === index)
    .map((one) => ({ ...one, isLifted: all.some((other) => isSame(one, other) && other.isLifted) }));
}

/** Throws ERR_SYNOD_DIRECTORY_MISMATCH if this data directory has been excluded from the cluster. */
export function checkNotGivenUp(dataDir: string, incarnation: number): void {
  const note = readOwn<{ by: number }>(dataDir, GIVEN_UP, incarnation);
  if (note !== undefined) throw mismatch(`${dataDir}: ${givenUpText(note.by)}`);
}

export function givenUpText(by: number): string {
  return (
    `node ${by} went on without this node (after synod accept, or because this directory is outdated), so their states may differ. ` +
    "Start this node with an empty directory and lostReplicas: 'rejoin', or replace it. synod recover makes a cluster of its own from the old directory."
  );
}

function readOwn<T>(dataDir: string, name: string, incarnation: number): T | undefined {
  const path = join(dataDir, name);
  const file = existsSync(path) ? readJson<T & { incarnation: number }>(path) : undefined;
  return file?.incarnation === incarnation ? file : undefined;
}
