/**
 * The reconfiguration rules, M1 to M16 of PROTOCOL.md, and the small scenarios in which they are model-checked.
 * `search.ts` finds the shortest path to a violation if one rule is omitted.
 */

/** The rules that a search can omit, with their descriptions. */
export const RULES: Readonly<Record<string, string>> = {
  M1: 'what stands above a chosen stop-sign in its epoch is void, even if it is chosen',
  M2: 'a leader proposes nothing above a stop-sign',
  M3: 'an epoch begins when the stop-sign before it is chosen, not when it is voted for',
  M4: 'an epoch begins when everything below the stop-sign is chosen too',
  M5: 'votes belong to one epoch: phase 1 does not report those of an earlier one',
  M6: 'only members of an epoch vote and count in it',
  M7: 'an epoch has a phase 1 of its own; no leadership goes on over the border',
  M8: 'who votes in an epoch holds everything before it',
  M9: 'who has entered an epoch promises and votes in no earlier one',
  M10: 'old members keep what they have until a slot of the new epoch is chosen',
  M11: 'a leader gives up its lease before it proposes a stop-sign, and takes none after',
  M12: 'a leader confirms no read that begins after it proposed a stop-sign',
  M13: 'a snapshot names the epoch and its members',
  M14: 'the mark of an epoch is durable before the first vote in it',
  M15: 'an id whose disk was lost never votes again',
  M16: 'that holds in later epochs too: entering one is no clean slate',
};

/** An alternative rule that a search can use instead of M11 and M12. */
export const S10 =
  'S10 as it was first written, in the place of M11 and M12: who voted for a stop-sign grants no lease and confirms no read';

/** Returns the bit mask of the given nodes, which are numbered from 1. */
const set = (...nodes: number[]) => nodes.reduce((mask, node) => mask | (1 << (node - 1)), 0);

export interface Scene {
  about: string;
  nodes: number;
  slots: number;
  /** The number of ballots in each epoch. */
  ballots: readonly number[];
  /**
   * For each epoch, its possible member sets. A leader with an odd ballot proposes the first, and one with an even
   * ballot the second.
   */
  members: readonly (readonly number[])[];
  /** The quorum sizes of each epoch, if they are not majorities. */
  accept?: readonly number[];
  prepare?: readonly number[];
  /** True if former members delete their data. */
  forgets?: boolean;
  /** True if leases and read rounds are modeled. */
  reads?: boolean;
  /** One disk is lost. */
  wipes?: boolean;
}

/** For each rule, the scenario in which omitting it causes a violation soonest. */
export const HOMES: Readonly<Record<string, string>> = {
  M1: 'pair',
  M2: 'strangers',
  M4: 'pair',
  M6: 'pair',
  M7: 'strangers',
  M8: 'handover',
  M9: 'handover',
  M10: 'handover',
  M11: 'reads',
  M12: 'reads',
  M13: 'strangers',
  M14: 'strangers',
  M15: 'wiped',
  M16: 'wiped',
  S10: 'reads',
};

export const SCENES: Readonly<Record<string, Scene>> = {
  rivals: {
    about: '3 members; one leader asks for 2 others, another for 1; 3 ballots before, 2 after',
    nodes: 4,
    slots: 2,
    ballots: [3, 2],
    members: [[set(1, 2, 3)], [set(1, 4), set(4)]],
  },
  replace: {
    about: 'the same with 3 members, of whom one stays, or 2 new ones',
    nodes: 5,
    slots: 2,
    ballots: [3, 2],
    members: [[set(1, 2, 3)], [set(1, 4, 5), set(4, 5)]],
  },
  pair: {
    about: 'rivals among 2 members, with quorums of 2 votes and 1 promise: a leader can miss a vote, in few states',
    nodes: 3,
    slots: 2,
    ballots: [3, 2],
    members: [[set(1, 2)], [set(1), set(3)]],
    accept: [2, 1],
    prepare: [1, 1],
  },
  strangers: {
    about: '3 members to 3 others',
    nodes: 6,
    slots: 2,
    ballots: [2, 2],
    members: [[set(1, 2, 3)], [set(4, 5, 6)]],
  },
  pipeline: {
    about: '3 slots, so that 2 are open above the stop-sign',
    nodes: 4,
    slots: 3,
    ballots: [2, 1],
    members: [[set(1, 2, 3)], [set(3, 4)]],
  },
  twice: {
    about: 'two changes in a row; node 1 is in the first and the last set only',
    nodes: 4,
    slots: 3,
    ballots: [2, 2, 2],
    members: [[set(1, 2)], [set(2, 3)], [set(1, 3, 4)]],
  },
  handover: {
    about: 'new members have to fetch what was before; old ones forget it',
    nodes: 5,
    slots: 2,
    ballots: [2, 2],
    members: [[set(1, 2, 3)], [set(3, 4, 5)]],
    forgets: true,
  },
  reads: {
    about: 'leases and read rounds in the old epoch',
    nodes: 5,
    slots: 2,
    ballots: [2, 1],
    members: [[set(1, 2, 3)], [set(3, 4, 5)]],
    reads: true,
  },
  flexible: {
    about: 'reads with quorums of 2 votes and 3 promises among 4: two accept quorums need not meet',
    nodes: 5,
    slots: 2,
    ballots: [2, 1],
    members: [[set(1, 2, 3, 4)], [set(5)]],
    reads: true,
    accept: [2, 1],
    prepare: [3, 1],
  },
  wiped: {
    about: 'one disk is lost',
    nodes: 4,
    slots: 2,
    ballots: [2, 2],
    members: [[set(1, 2, 3)], [set(1, 2, 4)]],
    wipes: true,
  },
};
