/**
 * The rules for members whose data directory may be a stale copy, and the small scenarios in which the rules are
 * model-checked. `search.ts` finds the shortest path to a violation if one rule is omitted.
 */

/** The rules that a search can omit, with their descriptions. */
export const RULES: Readonly<Record<string, string>> = {
  T1: 'a directory copied file by file detects that from the identity of its stamp file',
  T2: 'a member makes its generation stamp durable before it shows the stamp to a peer',
  T3: 'a member durably stores the newest stamp of a peer before it counts a response of that peer',
  T4: 'a starting member queries every reachable member before it promises or votes',
  T5: 'a member renews its stamp while it runs, not only when it starts',
  T6: 'an empty directory is unverified, with or without bootstrap',
  T7: 'the unverified state is durable before the directory gets a new stamp',
  T8: 'the promise of an unverified member counts only if all members promise',
  T9: 'a member stays unverified until it holds every value that the election found',
  T10: 'a member that a verified peer knows to be rolled back takes no part in an election by all members',
  T11: 'an unverified member cannot prove that a peer was rolled back, because all may have been restored',
  T12: 'an unverified member votes only in ballots above every promise of the other members',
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
