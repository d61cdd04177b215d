/**
 * The members that the cluster continues without after `synod accept` (T16). Such a member may hold commands in slots
 * that the others then decide again, so no member may link with its directory.
 *
 *   accept ─▶ `absent.json`: all peers awaited ─▶ a majority has met: the rest is excluded ─▶ a majority has stored
 *   that ─▶ the accepted node's links carry frames
 *
 * Exclusions spread with probes, also to later members. The accepted node lifts one if the member returns and knows
 * nothing more than it does. Otherwise that member writes `given-up.json`, and its directory no longer opens.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { ExcludedMember } from '../../base/generation-stamp.ts';
import { mintId, mismatch, readJson, writeDurably } from './files.ts';
import { type NodeFile, voterIdsOf } from './node-metadata.ts';

const ABSENT = 'absent.json';
const GIVEN_UP = 'given-up.json';

interface Absentee extends ExcludedMember {
  id: number;
  isVoter: boolean;
  /** Identifies the run of `synod accept`. Absent in files of earlier versions. */
  decision?: number;
}

/** An exclusion as the members exchange it. */
export interface Exclusion {
  id: number;
  incarnation: number;
  decision: number;
  isLifted: boolean;
}

interface AbsentFile {
  /** The incarnation that wrote the file. A later directory at the same path ignores it. */
  incarnation: number;
  /** The number of voters still to be met before the rest is excluded. */
  needed: number;
  awaited: Absentee[];
  givenUp: Absentee[];
  /** Exclusions by any member, this one included. */
  shared?: Exclusion[];
  /** The number of other voters that must store the exclusions before this node takes part. */
  confirmations?: number;
  /** Ids of the voters that have stored them. */
  confirmed?: number[];
}

export class ExcludedMembers {
  readonly #home: string;
  #file: AbsentFile;

  constructor(home: string, incarnation: number) {
    this.#home = home;
    this.#file = readOwn<AbsentFile>(home, ABSENT, incarnation) ?? { incarnation, needed: 0, awaited: [], givenUp: [] };
  }

  get givenUp(): readonly ExcludedMember[] {
    return this.#file.givenUp;
  }

  get shared(): readonly Exclusion[] {
    return this.#file.shared ?? [];
  }

  /** Incarnations that other members have excluded. This node judges its own exclusions by `givenUp`. */
  get inherited(): number[] {
    const isOwn = (one: Exclusion): boolean => this.#file.givenUp.some((own) => isSame(one, toExclusion(own)));
    return this.shared.filter((one) => !one.isLifted && !isOwn(one)).map(({ incarnation }) => incarnation);
  }

  /** True until the decision of `synod accept` is made and durable on a majority. */
  get isPending(): boolean {
    const { needed, givenUp, confirmations = 0, confirmed = [] } = this.#file;
    return needed > 0 || (givenUp.some(({ incarnation }) => incarnation !== 0) && confirmed.length < confirmations);
  }

  /** Stores the exclusions that another member knows. Returns true if any was new. */
  merge(told: readonly Exclusion[]): boolean {
    const shared = merged(this.shared, told);
    if (JSON.stringify(shared) === JSON.stringify(this.shared)) return false;
    // A peer takes `shared` as proof of durability, so it changes only after the write.
    const file = { ...this.#file, shared };
    writeDurably(this.#home, join(this.#home, ABSENT), file);
    this.#file = file;
    return true;
  }

  /** Voter `id` has stored `told`; undefined if its version cannot store exclusions. */
  confirm(id: number, told: readonly Exclusion[] | undefined): void {
    const { needed, confirmed = [] } = this.#file;
    if (needed > 0 || !this.isPending || confirmed.includes(id)) return;
    const hasAll = told === undefined || this.shared.every((own) => told.some((one) => isSame(one, own)));
    if (hasAll) this.#keep({ ...this.#file, confirmed: [...confirmed, id] });
  }

  /** Starts waiting for the peers after `synod accept`. Earlier exclusions remain. */
  awaitPeers(node: NodeFile, hasForgotten: boolean): void {
    const voters = voterIdsOf(node);
    const decision = mintId();
    const needed = voters.length >> 1;
    const awaited = (node.members?.members.map(({ id }) => id) ?? node.memberIds)
      .filter((id) => id !== node.nodeId)
      .map((id) => ({
        id,
        isVoter: voters.includes(id),
        incarnation: node.peers[id]?.incarnation ?? 0,
        hasForgotten,
        decision,
      }));
    // A standby does not vote, so accepting it excludes no member.
    if (voters.includes(node.nodeId))
      this.#keep({ ...this.#file, needed, awaited, confirmations: needed, confirmed: [] });
  }

  /**
   * Records a successful handshake with a member. Throws if the file cannot be written; `givenUp` is updated even then.
   */
  meet(id: number): void {
    const { needed, awaited, givenUp } = this.#file;
    const isOther = (one: Absentee): boolean => one.id !== id;
    if (awaited.every(isOther) && givenUp.every(isOther)) return;
    const votes = awaited.filter((one) => one.id === id && one.isVoter).length;
    const lifted = givenUp.filter((one) => one.id === id).map((one) => ({ ...toExclusion(one), isLifted: true }));
    this.#keep({
      ...this.#file,
      shared: merged(this.shared, lifted),
      needed: needed - votes,
      awaited: awaited.filter(isOther),
      givenUp: givenUp.filter(isOther),
    });
  }

  /** Records that node `by` has continued without this directory. */
  shutOut(by: number): void {
    writeDurably(this.#home, join(this.#home, GIVEN_UP), { incarnation: this.#file.incarnation, by });
  }

  #keep(file: AbsentFile): void {
    this.#file = file.needed > 0 ? file : { ...file, awaited: [], givenUp: [...file.givenUp, ...file.awaited] };
    this.#file.shared = merged(this.shared, this.#file.givenUp.map(toExclusion));
    writeDurably(this.#home, join(this.#home, ABSENT), this.#file);
  }
}

function toExclusion({ id, incarnation, decision = 0 }: Absentee): Exclusion {
  return { id, incarnation, decision, isLifted: false };
}

function isSame(one: Exclusion, other: Exclusion): boolean {
  return one.id === other.id && one.incarnation === other.incarnation && one.decision === other.decision;
}

/** The union of both lists. An exclusion that either has lifted stays lifted. */
function merged(known: readonly Exclusion[], told: readonly Exclusion[]): Exclusion[] {
  const all = [...known, ...told.filter((one) => one?.incarnation > 0)];
  return all
    .filter((one, index) => all.findIndex((other) => isSame(one, other)) === index)
    .map((one) => ({ ...one, isLifted: all.some((other) => isSame(one, other) && other.isLifted) }));
}

/** Throws ERR_SYNOD_DIRECTORY_MISMATCH if the cluster has continued without this directory. */
export function checkNotGivenUp(home: string, incarnation: number): void {
  const note = readOwn<{ by: number }>(home, GIVEN_UP, incarnation);
  if (note !== undefined) throw mismatch(`${home}: ${givenUpText(note.by)}`);
}

export function givenUpText(by: number): string {
  return (
    `node ${by} went on without this node (after synod accept, or because this directory is outdated), so their states may differ. ` +
    "Start this node with an empty directory and lostReplicas: 'rejoin', or replace it. synod recover makes a cluster of its own from the old directory."
  );
}

function readOwn<T>(home: string, name: string, incarnation: number): T | undefined {
  const path = join(home, name);
  const file = existsSync(path) ? readJson<T & { incarnation: number }>(path) : undefined;
  return file?.incarnation === incarnation ? file : undefined;
}
