/**
 * The rules for members whose data directory may be a stale copy, and the small scenarios in which the rules are
 * model-checked. `search.ts` finds the shortest path to a violation if one rule is omitted.
 */

/** The rules that a search can omit, with their descriptions. */
export const RULES: Readonly<Record<string, string>> = {
  T1: 'a directory that was copied by files knows it, by the identity of its stamp file',
  T2: 'a stamp is durable at its owner before anybody else sees it',
  T3: 'a member keeps the newest stamp of each other one durably, before it counts an answer',
  T4: 'who starts asks every member that it can reach before it promises or votes',
  T5: 'a stamp is renewed while the member works, not only when it starts',
  T6: 'an empty directory is in doubt, bootstrap or not',
  T7: 'doubt is durable before the directory gets a stamp of its own again',
  T8: 'a promise of who is in doubt counts only where all members promise',
  T9: 'doubt ends when the member holds everything that the election found',
  T10: 'whom a sound member knows better is no part of an election by all',
  T11: 'the word of a member in doubt refutes nobody for good: all may have been put back',
  T12: 'who is in doubt votes only above every promise of the others',
};

export interface Scene {
  about: string;
  /** The number of "watched" members, whose disks may be rolled back. The other members are interchangeable. */
  watched: number;
  slots: number;
  ballots: number;
  /** The maximum number of generation stamps, and so of starts, of a watched member. */
  stamps: number;
  crashes: number;
  /** `copies` limits how often a disk is copied, and `back` how often one is rolled back or lost. */
  copies: number;
  back: number;
  how: 'files' | 'volume' | 'wipe';
  /** True if members renew their generation stamps while they run. */
  renews?: boolean;
  /** The cluster begins with empty directories. */
  isNew?: boolean;
  /** True if all disks are rolled back at once. */
  together?: boolean;
}

const FILES = { watched: 1, slots: 1, ballots: 2, stamps: 3, crashes: 3, copies: 1, back: 1, how: 'files' } as const;

export const SCENES: Readonly<Record<string, Scene>> = {
  crashes: { ...FILES, about: 'nothing but crashes', ballots: 3, crashes: 4, copies: 0, back: 0 },
  files: { ...FILES, about: 'a directory is copied as files and put back' },
  return: { ...FILES, about: 'the same with 3 ballots and fewer crashes', ballots: 3, crashes: 1 },
  volume: { ...FILES, about: 'a volume is put back to a snapshot of it', how: 'volume', renews: true },
  wiped: {
    ...FILES,
    about: 'two disks are lost; bootstrap stands in the program',
    watched: 2,
    stamps: 2,
    crashes: 2,
    copies: 0,
    back: 2,
    how: 'wipe',
  },
  first: {
    ...FILES,
    about: 'first start of a cluster, then a disk is lost',
    watched: 3,
    crashes: 1,
    copies: 0,
    how: 'wipe',
    isNew: true,
  },
  majority: {
    ...FILES,
    about: 'two of three directories are put back',
    watched: 2,
    stamps: 2,
    crashes: 1,
    copies: 2,
    back: 2,
  },
  whole: {
    ...FILES,
    about: 'all directories are put back',
    watched: 3,
    crashes: 2,
    copies: 3,
    together: true,
    renews: true,
  },
};

/** For each rule, the scenario in which omitting it causes a violation soonest. */
export const HOMES: Readonly<Record<string, string>> = {
  T1: 'files',
  T2: 'crashes',
  T3: 'volume',
  T4: 'volume',
  T5: 'volume',
  T6: 'wiped',
  T7: 'files',
  T8: 'files',
  T9: 'return',
  T10: 'wiped',
  T11: 'whole',
  T12: 'files',
};
