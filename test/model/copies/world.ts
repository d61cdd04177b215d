/**
 * The state of a three-member model, packed into a few 32-bit words. Each member has a word for its disk, one for a
 * copy of the disk, and one for its volatile state. The remaining words hold the leaders, their proposals and the votes
 * that they received.
 *
 * The model is simplified: a vote and its response are one step, phase 1 is one step, every running member is
 * reachable, and a crashed leader takes no more steps.
 */
import type { Scene } from './rules.ts';

export type State = Int32Array;
/**
 * Receives the state that a step leads to, a function that describes the step, and any data loss that the step caused.
 */
export type Emit = (next: State, tell: () => string, loss?: string) => void;

export const [DISK, COPY, LIFE, PROPOSED, HEARD, LEADERS, BOOK] = [0, 3, 6, 9, 10, 11, 12];
export const WORDS = 13;

// The DISK word has 3 bits per slot (0 = empty, 1-3 = a vote in that ballot, 5-7 = a chosen value). Then follow the
// promise, the member's own generation stamps, the stamps that it knows of its peers, its verification state, and the
// number of its current stamp.
export const [PROMISE, STAMPS, KNOWN, STATE, AGE] = [6, 8, 12, 18, 20];
export const [SOUND, UNVERIFIED_FLAG, FORGOT] = [0, 1, 2];
export const HAS_COPY = 1 << 30;
// The LIFE word holds volatile state: the member is up; it has queried its peers; the peers that it queried while
// rejoining (3 bits); their highest promise (2 bits); its directory is a copy; its stamp is not written yet.
export const [UP, READY, IS_COPY, UNWRITTEN] = [1, 2, 1 << 7, 1 << 8];
export const [ASKED, FLOOR] = [2, 5];
// Fields for the checks: the disk was rolled back; the peers that had counted later responses of this member; the
// stamps under which this member counted responses; its last stamp.
export const [ROLLED, WITNESSES, COUNTED, LAST] = [9, 10, 13, 19];

export let scene: Scene;
let without = '';

export function enter(next: Scene, rule: string): void {
  scene = next;
  without = rule;
}

export const has = (rule: string): boolean => rule !== without;
export const get = (s: State, at: number, shift: number, bits: number) => (s[at] >>> shift) & ((1 << bits) - 1);
export const put = (s: State, at: number, shift: number, bits: number, value: number) => {
  s[at] = (s[at] & ~(((1 << bits) - 1) << shift)) | (value << shift);
};
export const popcount = (mask: number) => {
  let n = 0;
  for (; mask !== 0; mask &= mask - 1) n++;
  return n;
};
export const members = [0, 1, 2];
export const ALL = 7;

/** True if the disk of member `n` may be rolled back. By symmetry, only the stamps of these members need tracking. */
export const isWatched = (n: number) => n < scene.watched;
export const isUp = (s: State, n: number) => (s[LIFE + n] & UP) !== 0;
export const isReady = (s: State, n: number) => (s[LIFE + n] & READY) !== 0;
export const slotOf = (s: State, n: number, slot: number) => get(s, DISK + n, slot * 3, 3);
export const promiseOf = (s: State, n: number) => get(s, DISK + n, PROMISE, 2);
export const stateOf = (s: State, n: number) => get(s, DISK + n, STATE, 2);
export const ageOf = (s: State, n: number) => get(s, DISK + n, AGE, 2);
export const remembers = (s: State, n: number, stamp: number) =>
  stamp === 0 || (get(s, DISK + n, STAMPS, 4) >> stamp) & 1;
/** Returns the newest stamp of member `n`, which is the one that it presents to its peers. */
export const shownOf = (s: State, n: number) => 31 - Math.clz32(get(s, DISK + n, STAMPS, 4));
export const knownOf = (s: State, n: number, other: number) => get(s, DISK + n, KNOWN + other * 2, 2);
export const wentBack = (s: State, n: number) => get(s, LIFE + n, ROLLED, 1) === 1;

export const cellOf = (ballot: number, slot: number) => (ballot - 1) * scene.slots + slot;
export const proposalOf = (s: State, ballot: number, slot: number) => get(s, PROPOSED, cellOf(ballot, slot) * 2, 2);
export const heardOf = (s: State, ballot: number, slot: number) => get(s, HEARD, cellOf(ballot, slot) * 3, 3);
// The LEADERS word has 6 bits per ballot: its owner + 1 (2 bits), whether the leader is alive, whether all members
// elected it, and the end of the slots that phase 1 found (2 bits).
export const leaderOf = (s: State, ballot: number) => get(s, LEADERS, (ballot - 1) * 6, 2) - 1;
export const isAlive = (s: State, ballot: number) => get(s, LEADERS, (ballot - 1) * 6 + 2, 1) === 1;
export const byAll = (s: State, ballot: number) => get(s, LEADERS, (ballot - 1) * 6 + 3, 1) === 1;
export const endOf = (s: State, ballot: number) => get(s, LEADERS, (ballot - 1) * 6 + 4, 2);
// The BOOK word holds the acknowledged value of each slot (2 bits), then the remaining crashes, copies and rollbacks of
// the scenario.
export const ackedOf = (s: State, slot: number) => get(s, BOOK, slot * 2, 2);
export const HEALED = 1 << 15;
export const [CRASHES, COPIES, BACKS] = [8, 11, 13];

const copy = new Int32Array(WORDS);
export const fresh = (s: State) => {
  copy.set(s);
  return copy;
};
export const nodeName = (n: number) => `node ${n + 1}`;
export const name = (mask: number) =>
  `{${members
    .filter((n) => (mask >> n) & 1)
    .map((n) => n + 1)
    .join(',')}}`;
export const valueName = (value: number) => `"${'-abc'[value]}"`;

export function begin() {
  const s = new Int32Array(WORDS);
  put(s, BOOK, CRASHES, 3, scene.crashes);
  put(s, BOOK, COPIES, 2, scene.copies ?? 0);
  put(s, BOOK, BACKS, 2, scene.back ?? 0);
  if (scene.isNew) return s;
  for (const n of members) {
    s[LIFE + n] |= UP | READY;
    for (const other of members) {
      if (other === n || !isWatched(other)) continue;
      put(s, DISK + n, KNOWN + other * 2, 2, 1);
      if (scene.together) continue;
      put(s, LIFE + n, COUNTED + other * 2, 2, 1);
    }
    if (isWatched(n)) stamp(s, n);
  }
  return s;
}

export function stamp(s: State, n: number) {
  const number = get(s, LIFE + n, LAST, 2) + 1;
  put(s, LIFE + n, LAST, 2, number);
  put(s, DISK + n, AGE, 2, number);
  s[DISK + n] |= 1 << (STAMPS + number);
}
