/**
 * Tracks the members that the cluster excludes after `synod accept`, the command that lets a node with a possibly stale
 * directory vote without waiting for absent members (rule T16). An absent member may hold commands in slots that the
 * others then decide again, so no member may connect to it while it uses that directory.
 *
 *   accept ─▶ `absent.json` lists all peers as awaited ─▶ a majority connects; the absent members are excluded
 *   ─▶ a majority stores the exclusions ─▶ the accepted node takes part in consensus
 *
 * Exclusions spread in probe messages, also to members that join later. An excluded node writes `given-up.json` when it
 * learns of its exclusion, and its directory no longer opens. There is one exception: the accepted directory may be a
 * copy that was made after a clean shutdown. A member that has seen no later start of the accepted node then holds no
 * additional commands, and the accepted node lifts that member's exclusion.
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
import { type NodeFile, voterIdsOf } from './node-metadata.ts';

const ABSENT = 'absent.json';
const GIVEN_UP = 'given-up.json';

interface Absentee extends ExcludedMember {
  isVoter: boolean;
  /** A random id of the `synod accept` invocation that created this entry. Absent in files of earlier versions. */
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
  /**
   * The number of additional voters that must connect to form a majority with this node. Once they have, all members
   * that are still absent are excluded.
   */
  needed: number;
  awaited: Absentee[];
  givenUp: Absentee[];
  /** All known exclusions, whether this node or another member made them. */
  shared?: Exclusion[];
  /** The number of other voters that must store the exclusions before this node takes part in consensus. */
  confirmations?: number;
  /** The ids of the voters that have stored the exclusions. */
  confirmed?: number[];
  /**
   * Describes the last invocation of `synod accept`: its random id, whether the accepted directory may have lost votes,
   * and the ids of the members that have connected since. Absent in files of earlier versions.
   */
  last?: { decision: number; hasForgotten: boolean; met: number[]; acceptedId?: number };
}

export class ExcludedMembers {
  readonly #dataDir: string;
  #file: AbsentFile;
  /** Set if a peer runs a release that cannot store exclusions, and thus cannot hand them to nodes that join. */
  hasEarlierRelease = false;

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

  /**
   * The data directories of excluded members, whose connections are rejected outright. A member that
   * this node excluded itself and may still readmit is not listed.
   */
  get refused(): MemberDirectory[] {
    const mayLift = (one: Exclusion): boolean =>
      one.isFinal !== true && this.#file.givenUp.some((own) => isSame(one, toExclusion(own)));
    return this.shared
      .filter((one) => !one.isLifted && !mayLift(one))
      .map(({ id, incarnation }) => ({ id, incarnation }));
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
    const { needed, confirmations = 0, confirmed = [] } = this.#file;
    return needed > 0 || confirmed.length < confirmations;
  }

  /** Merges the exclusions that another member reported into the stored ones. Returns true if anything changed. */
  merge(reported: readonly Exclusion[]): boolean {
    const shared = merged(this.shared, reported);
    if (JSON.stringify(shared) === JSON.stringify(this.shared)) return false;
    // Write the file before updating the in-memory list, because peers assume that every exclusion that this node
    // reports is already on its disk.
    const file = { ...this.#file, shared };
    writeDurably(this.#dataDir, join(this.#dataDir, ABSENT), file);
    this.#file = file;
    return true;
  }

  /**
   * Records that voter `id` has stored this node's exclusions of absent members, provided that the voter's own list
   * (`reported`) contains all of them. `reported` is undefined if the voter's version of Synod cannot store exclusions,
   * which also counts as a confirmation.
   */
  confirm(id: number, reported: readonly Exclusion[] | undefined): void {
    const { needed, confirmed = [], last } = this.#file;
    if (needed > 0 || !this.isPending || confirmed.includes(id) || last?.met.includes(id) === false) return;
    const hasAll = reported === undefined || this.shared.every((own) => reported.some((one) => isSame(one, own)));
    if (hasAll) this.#keep({ ...this.#file, confirmed: [...confirmed, id] });
  }

  /**
   * After `synod accept`, records all other members as awaited. Those that are still absent once a majority has
   * connected will be excluded. Earlier exclusions remain in force.
   */
  awaitPeers(node: NodeFile, hasLostState: boolean): void {
    const voters = voterIdsOf(node);
    // A standby does not vote, so running `synod accept` on a standby excludes no member.
    if (!voters.includes(node.nodeId)) return;
    const others = (node.members?.members ?? node.memberIds.map((id) => ({ id, incarnation: 0 })))
      .filter(({ id }) => id !== node.nodeId)
      .map(({ id, incarnation }) => ({ id, incarnation: node.peers[id]?.incarnation ?? incarnation }));
    const last = { decision: mintId(), hasForgotten: hasLostState, met: [], acceptedId: node.nodeId };
    this.#file = { ...this.#file, awaited: [], last };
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
    const { decision, hasForgotten: hasLostState, met } = last as NonNullable<AbsentFile['last']>;
    const absent = others.filter(({ id }) => !met.includes(id));
    const added = absent
      .map((one) => ({ ...one, isVoter: voters.includes(one.id), hasForgotten: hasLostState, decision }))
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
   * `absent.json` cannot be written; the in-memory list `givenUp` is updated even then.
   */
  meet(id: number, incarnation: number): void {
    const { needed, awaited, givenUp, last } = this.#file;
    // A standby (non-voting member) takes no part in the election, so it may keep commands that the new leader
    // replaces. Connecting therefore saves a standby from exclusion only if this node, on which `synod accept` ran, has
    // not lost votes.
    const isArrived = (one: Absentee): boolean => one.id === id && (one.isVoter || !one.hasForgotten);
    // An exclusion is lifted if the member's directory id was unknown, or if the member connects with the excluded
    // directory and this node has not lost votes. An exclusion of an earlier directory of that member remains.
    const isLifted = (one: Absentee): boolean =>
      one.id === id && (one.incarnation === 0 || (one.incarnation === incarnation && !one.hasForgotten));
    const [arrived, lifted] = [awaited.filter(isArrived), givenUp.filter(isLifted)];
    if (arrived.length === 0 && lifted.length === 0) return;
    this.#keep({
      ...this.#file,
      ...(last && { last: { ...last, met: [...last.met, id] } }),
      shared: merged(
        this.shared,
        lifted.map((one) => ({ ...toExclusion(one), isLifted: true })),
      ),
      needed: needed - Number(arrived.some(({ isVoter }) => isVoter)),
      awaited: awaited.filter((one) => !isArrived(one)),
      givenUp: givenUp.filter((one) => !isLifted(one)),
    });
  }

  /** Durably records that node `by` has excluded this data directory, so that the directory cannot be opened again. */
  shutOut(by: number): void {
    writeDurably(this.#dataDir, join(this.#dataDir, GIVEN_UP), { incarnation: this.#file.incarnation, by });
  }

  #keep(file: AbsentFile): void {
    const known = this.hasEarlierRelease ? undefined : knownDirectories(file);
    const excluded = file.awaited.map((one) => ({ ...one, ...(known && { known }) }));
    this.#file = file.needed > 0 ? file : { ...file, awaited: [], givenUp: [...file.givenUp, ...excluded] };
    this.#file.shared = merged(this.shared, this.#file.givenUp.map(toExclusion));
    writeDurably(this.#dataDir, join(this.#dataDir, ABSENT), this.#file);
  }
}

function knownDirectories({ last, awaited }: AbsentFile): MemberDirectory[] | undefined {
  if (last?.acceptedId === undefined) return undefined;
  const present = [last.acceptedId, ...last.met].map((id) => ({ id, incarnation: 0 }));
  return [...present, ...awaited.map(({ id, incarnation }) => ({ id, incarnation }))];
}

function toExclusion({ id, incarnation, decision = 0, hasForgotten: hasLostState, known }: Absentee): Exclusion {
  return {
    id,
    incarnation,
    decision,
    isLifted: false,
    ...(hasLostState && { isFinal: true }),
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
