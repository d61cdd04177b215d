/**
 * The members that an accepted directory goes on without (T16). One of them may hold commands in slots that the others then decide anew, so it must not return.
 *
 *   synod accept ─▶ `absent.json`: every peer is awaited ─▶ links come up ─▶ a majority has met: the rest is given up
 *   one of those returns ─▶ its hello is refused ─▶ `given-up.json` in its own directory, which opens no more
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { ExcludedMember } from '../../base/generation-stamp.ts';
import { mismatch, readJson, writeDurably } from './files.ts';
import { type NodeFile, voterIdsOf } from './node-metadata.ts';

const ABSENT = 'absent.json';
const GIVEN_UP = 'given-up.json';

interface Absentee extends ExcludedMember {
  id: number;
  isVoter: boolean;
}

interface AbsentFile {
  /** Of the accepted directory: a later one at the same path has given up nobody. */
  incarnation: number;
  /** So many voters are still to be met before anything can be decided. */
  needed: number;
  awaited: Absentee[];
  givenUp: Absentee[];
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

  /** The directory is accepted. Who was given up before stays so. */
  awaitPeers(node: NodeFile, hasForgotten: boolean): void {
    const voters = voterIdsOf(node);
    const awaited = (node.members?.members.map(({ id }) => id) ?? node.memberIds)
      .filter((id) => id !== node.nodeId)
      .map((id) => ({ id, isVoter: voters.includes(id), incarnation: node.peers[id]?.incarnation ?? 0, hasForgotten }));
    // A standby decides nothing, so its consent gives nothing up.
    if (voters.includes(node.nodeId)) this.#keep({ ...this.#file, needed: voters.length >> 1, awaited });
  }

  /** The link to a member is up. Where the file cannot be written this throws, and `givenUp` is right all the same. */
  meet(id: number): void {
    const { incarnation, needed, awaited, givenUp } = this.#file;
    const isOther = (one: Absentee): boolean => one.id !== id;
    if (awaited.every(isOther) && givenUp.every(isOther)) return;
    const votes = awaited.filter((one) => one.id === id && one.isVoter).length;
    this.#keep({
      incarnation,
      needed: needed - votes,
      awaited: awaited.filter(isOther),
      givenUp: givenUp.filter(isOther),
    });
  }

  /** Node `by` has given up this very directory. */
  shutOut(by: number): void {
    writeDurably(this.#home, join(this.#home, GIVEN_UP), { incarnation: this.#file.incarnation, by });
  }

  #keep(file: AbsentFile): void {
    this.#file = file.needed > 0 ? file : { ...file, awaited: [], givenUp: [...file.givenUp, ...file.awaited] };
    writeDurably(this.#home, join(this.#home, ABSENT), this.#file);
  }
}

/** Throws ERR_SYNOD_DIRECTORY_MISMATCH for a directory that was given up. */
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
