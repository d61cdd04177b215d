/**
 * Reduces equivalent model states to one representative, by ignoring the names of members and the ballots that have
 * neither a leader nor votes.
 */
import { endLeadership } from './steps.ts';
import {
  ASKED,
  COPY,
  COUNTED,
  cellOf,
  DISK,
  get,
  HAS_COPY,
  HEARD,
  heardOf,
  isAlive,
  isWatched,
  KNOWN,
  LEADERS,
  LIFE,
  leaderOf,
  members,
  PROPOSED,
  promiseOf,
  put,
  type State,
  scene,
  WITNESSES,
  WORDS,
} from './world.ts';

/**
 * Clears the data that can no longer affect any step: ballots whose leader is gone, and their proposals for which no
 * disk holds a vote.
 */
export function canonical(s: State) {
  for (let ballot = 1; ballot <= scene.ballots; ballot++) {
    if (isAlive(s, ballot) && promiseOf(s, leaderOf(s, ballot)) > ballot) endLeadership(s, ballot);
    if (leaderOf(s, ballot) < 0 || isAlive(s, ballot)) continue;
    for (let slot = 0; slot < scene.slots; slot++) {
      const holds = (word: number) => ((word >>> (slot * 3)) & 7) === ballot;
      if (!members.some((n) => holds(s[DISK + n]) || (s[COPY + n] & HAS_COPY && holds(s[COPY + n]))))
        put(s, PROPOSED, cellOf(ballot, slot) * 2, 2, 0);
    }
    put(s, LEADERS, (ballot - 1) * 6, 6, 1);
  }
  return s;
}

export const ORDERS = [
  [0, 1, 2],
  [0, 2, 1],
  [1, 0, 2],
  [1, 2, 0],
  [2, 0, 1],
  [2, 1, 0],
];
export const renamed = new Int32Array(WORDS);
export const least = new Int32Array(WORDS);

/**
 * Returns the smallest of all states that differ from `s` only in the names of members. Members whose disks may be
 * rolled back ("watched") are swapped only with each other.
 */
export function smallest(s: State) {
  let isFound = false;
  for (const order of ORDERS) {
    if (!isSorted(s, order)) continue;
    rename(s, order);
    let i = 0;
    while (isFound && i < WORDS && renamed[i] === least[i]) i++;
    if (!isFound || (i < WORDS && renamed[i] < least[i])) least.set(renamed);
    isFound = true;
  }
  return least;
}

export const OWN_DISK = ~(63 << KNOWN);
export const OWN_LIFE = ~((7 << ASKED) | (7 << WITNESSES) | (63 << COUNTED));
export const keys = new Float64Array(3);

/** True if renaming the members by `order` sorts them by the fields that do not refer to other members. */
export function isSorted(s: State, order: readonly number[]) {
  for (const n of members)
    keys[order[n]] = (isWatched(n) ? 0 : 2 ** 48) + (s[DISK + n] & OWN_DISK) * 2 ** 25 + (s[LIFE + n] & OWN_LIFE);
  return (
    isWatched(order[0]) === isWatched(0) &&
    isWatched(order[1]) === isWatched(1) &&
    keys[0] <= keys[1] &&
    keys[1] <= keys[2]
  );
}

export function rename(s: State, order: readonly number[]) {
  const mask = (bits: number) =>
    ((bits & 1) << order[0]) | (((bits >> 1) & 1) << order[1]) | (((bits >> 2) & 1) << order[2]);
  const pairs = (bits: number) =>
    ((bits & 3) << (order[0] * 2)) | (((bits >> 2) & 3) << (order[1] * 2)) | (((bits >> 4) & 3) << (order[2] * 2));
  renamed.set(s);
  for (const n of members) {
    const m = order[n];
    for (const word of [DISK, COPY]) {
      renamed[word + m] = s[word + n];
      put(renamed, word + m, KNOWN, 6, pairs(get(s, word + n, KNOWN, 6)));
    }
    renamed[LIFE + m] = s[LIFE + n];
    put(renamed, LIFE + m, ASKED, 3, mask(get(s, LIFE + n, ASKED, 3)));
    put(renamed, LIFE + m, WITNESSES, 3, mask(get(s, LIFE + n, WITNESSES, 3)));
    put(renamed, LIFE + m, COUNTED, 6, pairs(get(s, LIFE + n, COUNTED, 6)));
  }
  for (let ballot = 1; ballot <= scene.ballots; ballot++) {
    if (isAlive(s, ballot)) put(renamed, LEADERS, (ballot - 1) * 6, 2, order[leaderOf(s, ballot)] + 1);
    for (let slot = 0; slot < scene.slots; slot++)
      put(renamed, HEARD, cellOf(ballot, slot) * 3, 3, mask(heardOf(s, ballot, slot)));
  }
}
