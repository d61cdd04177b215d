/**
 * The state of the reconfiguration model: the votes, the leaders, and the epochs that have begun. It is packed into a
 * few 32-bit words, so that millions of states fit in memory.
 */
import { popcount } from '../../../src/base/bits.ts';
import { majority } from '../../../src/paxos/quorum.ts';
import type { Scene } from './rules.ts';

export type State = Int32Array;

export const [PROPOSED, PROPOSED_HIGH, LEADERS, APPLIED, NODES] = [0, 1, 2, 3, 4];
export const BEGUN_SHIFT = 8; // Each epoch after the first has 4 bits: its first slot, and the index of its member set.
export const LEASE_SHIFT = 16;
export const WIPED = 1 << 20;
export const BEHIND_SHIFT = 24; // One bit per leader that has installed a snapshot without learning its epoch.
export const PROMISE_SHIFT = 16;
export const [HOLDS, FORGOT, GRANTS, DEAD] = [1 << 22, 1 << 23, 1 << 24, 1 << 25];
export const STOP = 8; // A value is the id of its first proposer, plus STOP if it is a stop-sign.

/** Identifies one proposal, and the votes for it, by epoch, ballot and slot. */
export interface Cell {
  epoch: number;
  ballot: number;
  slot: number;
}

export interface Leader {
  epoch: number;
  ballot: number;
  /** The index in `cells` of this leader's proposal for each slot. */
  cellOf: number[];
  id: number;
}

/** The scenario being searched. Only one search runs at a time. */
export let scene: Scene;
export let without = '';
export let cells: Cell[] = [];
export let leaders: Leader[] = [];
/** The number of words of a state that the scenario uses. */
export let words = 0;
/** Groups of interchangeable nodes, given as word indexes in a state. */
export let classes: number[][] = [];
/** Cells by epoch and slot. */
export let cellsAt: number[][][] = [];

/**
 * Prepares a search: numbers the cells and leaders, and finds the nodes that are interchangeable because they belong to
 * the same member sets.
 */
export function enter(chosenScene: Scene, rule: string): void {
  scene = chosenScene;
  without = rule;
  cells = [];
  leaders = [];
  scene.ballots.forEach((count, epoch) => {
    for (let ballot = 1; ballot <= count; ballot++) {
      const cellOf: number[] = [];
      for (let slot = epoch; slot < scene.slots; slot++) {
        cellOf[slot] = cells.length;
        cells.push({ epoch, ballot, slot });
      }
      leaders.push({ epoch, ballot, cellOf, id: leaders.length + 1 });
    }
  });
  cellsAt = scene.ballots.map((_, epoch) =>
    [...Array(scene.slots + 1).keys()].map((slot) =>
      [...cells.keys()].filter((cell) => cells[cell].epoch === epoch && cells[cell].slot === slot),
    ),
  );
  if (cells.length > 16 || leaders.length > 7) throw new Error('the scene is too large for its words');
  words = NODES + scene.nodes;
  const kinds = new Map<string, number[]>();
  for (let node = 0; node < scene.nodes; node++) {
    const kind = scene.members
      .flat()
      .map((mask) => (mask >> node) & 1)
      .join('');
    kinds.set(kind, [...(kinds.get(kind) ?? []), NODES + node]);
  }
  classes = [...kinds.values()].filter((places) => places.length > 1);
}

export const has = (rule: string): boolean =>
  rule !== without && !(without === 'S10' && (rule === 'M11' || rule === 'M12'));
const majorityOf = (mask: number): number => majority(popcount(mask));
export const everybody = (): number => (1 << scene.nodes) - 1;

export const proposalOf = (s: State, cell: number): number => (s[PROPOSED + (cell >> 3)] >>> ((cell & 7) * 4)) & 15;
export const setProposal = (s: State, cell: number, value: number): void => {
  s[PROPOSED + (cell >> 3)] |= value << ((cell & 7) * 4);
};
export const isStop = (value: number): boolean => value > STOP;
export const leads = (s: State, leader: Leader): number => (s[LEADERS] >> leader.id) & 1;
/** First slot that a leader may propose in. */
export const baseOf = (s: State, { epoch, id }: Leader): number =>
  firstSlot(s, (s[LEADERS] >> (BEHIND_SHIFT + id)) & 1 ? epoch + 1 : epoch);
export const beginning = (s: State, epoch: number): number =>
  epoch === 0 ? 0 : (s[LEADERS] >>> (BEGUN_SHIFT + (epoch - 1) * 4)) & 15;
export const hasBegun = (s: State, epoch: number): boolean => epoch === 0 || beginning(s, epoch) !== 0;
// The slot after the previous stop-sign.
export const firstSlot = (s: State, epoch: number): number => beginning(s, epoch) & 3;
export const membersOf = (s: State, epoch: number): number => scene.members[epoch][beginning(s, epoch) >> 2];
export const appliedAt = (s: State, slot: number): number => (s[APPLIED] >>> (slot * 4)) & 15;
export const promiseOf = (s: State, node: number, epoch: number): number =>
  (s[NODES + node] >> (PROMISE_SHIFT + epoch * 2)) & 3;
export const promise = (s: State, node: number, epoch: number, ballot: number): void => {
  if (promiseOf(s, node, epoch) < ballot)
    s[NODES + node] = (s[NODES + node] & ~(3 << (PROMISE_SHIFT + epoch * 2))) | (ballot << (PROMISE_SHIFT + epoch * 2));
};
export const flag = (s: State, node: number, bit: number): boolean => (s[NODES + node] & bit) !== 0;
export const leaseOf = (s: State): number => (s[LEADERS] >>> LEASE_SHIFT) & 3;

/** Returns the mask of the nodes whose votes count in an epoch. If rule M6 is omitted, it includes removed members. */
export function votersOf(s: State, epoch: number): number {
  const members = membersOf(s, epoch);
  return has('M6') || epoch === 0 ? members : members | votersOf(s, epoch - 1);
}
export const acceptQuorum = (s: State, epoch: number): number =>
  scene.accept?.[epoch] ?? majorityOf(membersOf(s, epoch));
export const prepareQuorum = (s: State, epoch: number): number =>
  scene.prepare?.[epoch] ?? majorityOf(membersOf(s, epoch));

/** Returns the value chosen in a slot of an epoch, 0 if there is none, or -1 if two different values are chosen. */
export function chosenAt(s: State, epoch: number, slot: number): number {
  if (!hasBegun(s, epoch) || slot < firstSlot(s, epoch)) return 0;
  const voters = votersOf(s, epoch);
  const quorum = acceptQuorum(s, epoch);
  let chosen = 0;
  for (const cell of cellsAt[epoch][slot]) {
    const value = proposalOf(s, cell);
    if (value === 0) continue;
    let votes = 0;
    for (let node = 0; node < scene.nodes; node++) votes += (voters >> node) & (s[NODES + node] >> cell) & 1;
    if (votes < quorum) continue;
    if (chosen !== 0 && chosen !== value) return -1;
    chosen = value;
  }
  return chosen;
}

/**
 * Calls `visit` in order for each value that the members of an epoch apply. Stops at the first result that is not
 * undefined, and returns it.
 */
export function eachApplied<T>(
  s: State,
  epoch: number,
  visit: (slot: number, value: number) => T | undefined,
): T | undefined {
  for (let slot = firstSlot(s, epoch); slot < scene.slots; slot++) {
    const value = chosenAt(s, epoch, slot);
    if (value === 0) return undefined;
    const result = visit(slot, value);
    if (result !== undefined) return result;
    if (has('M1') && isStop(value)) return undefined;
  }
  return undefined;
}
