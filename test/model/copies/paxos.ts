/**
 * The Paxos steps of the model: elections, votes, learning, and the rejoin of a member whose directory may be a stale
 * copy.
 */
import { excused, lost } from './checks.ts';
import {
  ALL,
  ASKED,
  ackedOf,
  ageOf,
  BOOK,
  COUNTED,
  cellOf,
  DISK,
  type Emit,
  endOf,
  FLOOR,
  FORGOT,
  fresh,
  get,
  HEALED,
  HEARD,
  has,
  heardOf,
  isAlive,
  isReady,
  isUp,
  isWatched,
  LEADERS,
  LIFE,
  leaderOf,
  members,
  name,
  nodeName,
  PROMISE,
  PROPOSED,
  popcount,
  promiseOf,
  proposalOf,
  put,
  ROLLED,
  SOUND,
  STATE,
  type State,
  scene,
  slotOf,
  stateOf,
  UNVERIFIED_FLAG,
  valueName,
  wentBack,
} from './world.ts';

export function elect(s: State, n: number, emit: Emit) {
  let ballot = 1;
  while (ballot <= scene.ballots && leaderOf(s, ballot) >= 0) ballot++;
  if (ballot > scene.ballots || !isReady(s, n)) return;
  for (let quorum = 1; quorum <= ALL; quorum++) {
    if (((quorum >> n) & 1) === 0 || popcount(quorum) < 2) continue;
    const kind = electorate(s, quorum);
    if (kind === '' || (kind === 'sound' && popcount(quorum) > 2)) continue;
    lead(s, n, ballot, quorum, kind, emit);
  }
}

/**
 * True if all peers have reported their promises to member `n` since it started, and `ballot` is above them. The member
 * then cannot have forgotten a promise or vote in that ballot.
 */
export function isFree(s: State, n: number, ballot: number) {
  return (ballot > get(s, LIFE + n, FLOOR, 2) || !has('T12')) && get(s, LIFE + n, ASKED, 3) === (ALL & ~(1 << n));
}

/**
 * Returns how `quorum` may elect a leader: 'sound' if all its members are verified, 'all' if it is valid only because
 * it includes every member, or '' if it may not.
 */
export function electorate(s: State, quorum: number) {
  let isSound = true;
  for (const n of members) {
    if (((quorum >> n) & 1) === 0) continue;
    if (!isReady(s, n)) return '';
    if (stateOf(s, n) === FORGOT && has('T10')) return '';
    if (stateOf(s, n) !== SOUND) isSound = false;
  }
  return isSound ? 'sound' : quorum === ALL || !has('T8') ? 'all' : '';
}

export function lead(s: State, n: number, ballot: number, quorum: number, kind: string, emit: Emit) {
  if (has('T8') && members.some((m) => (quorum >> m) & 1 && stateOf(s, m) !== SOUND && !isFree(s, m, ballot))) return;
  const next = fresh(s);
  for (const m of members) if ((quorum >> m) & 1) put(next, DISK + m, PROMISE, 2, ballot);
  let end = scene.slots;
  while (end > 0 && reported(s, quorum, end - 1) === 0) end--;
  const found = [];
  for (let slot = 0; slot < end; slot++) {
    const value = reported(s, quorum, slot) || ballot;
    put(next, PROPOSED, cellOf(ballot, slot) * 2, 2, value);
    found.push(`slot ${slot}: ${valueName(value)}`);
  }
  if (end < scene.slots) put(next, PROPOSED, cellOf(ballot, end) * 2, 2, ballot);
  put(next, LEADERS, (ballot - 1) * 6, 6, (n + 1) | 4 | (kind === 'all' ? 8 : 0) | (end << 4));
  const broken = lost(s, next, quorum, kind);
  const what = found.length > 0 ? `finds ${found.join(', ')}` : 'finds nothing';
  emit(next, () => `${nodeName(n)} is elected in ballot ${ballot} by ${name(quorum)} and ${what}`, broken);
}

/**
 * Returns the value that `quorum` reports for a slot: the chosen value, or else the vote with the highest ballot, or 0
 * if there is neither.
 */
export function reported(s: State, quorum: number, slot: number) {
  let highest = 0;
  let value = 0;
  for (const n of members) {
    const held = (quorum >> n) & 1 ? slotOf(s, n, slot) : 0;
    if (held > 4) return held - 4;
    if (held > highest) {
      highest = held;
      value = proposalOf(s, held, slot);
    }
  }
  return value;
}

export function propose(s: State, ballot: number, emit: Emit) {
  let slot = scene.slots;
  while (slot > 0 && proposalOf(s, ballot, slot - 1) === 0) slot--;
  if (slot === scene.slots) return;
  const next = fresh(s);
  put(next, PROPOSED, cellOf(ballot, slot) * 2, 2, ballot);
  emit(next, () => `leader ${ballot} proposes ${valueName(ballot)} in slot ${slot}`);
}

export function vote(s: State, ballot: number, n: number, emit: Emit) {
  const leader = leaderOf(s, ballot);
  if (!isReady(s, n) || promiseOf(s, n) > ballot) return;
  const isMember = stateOf(s, n) === SOUND || (stateOf(s, n) === UNVERIFIED_FLAG && isFree(s, n, ballot)) || !has('T8');
  if (!isMember) return;
  for (let slot = 0; slot < scene.slots; slot++) {
    const value = proposalOf(s, ballot, slot);
    const held = slotOf(s, n, slot);
    if (value === 0 || (heardOf(s, ballot, slot) >> n) & 1 || (held > 4 && held - 4 !== value)) continue;
    const next = fresh(s);
    put(next, DISK + n, PROMISE, 2, ballot);
    if (held < 4) put(next, DISK + n, slot * 3, 3, ballot);
    next[HEARD] |= 1 << (cellOf(ballot, slot) * 3 + n);
    if (n !== leader && isWatched(n) && !scene.together) put(next, LIFE + leader, COUNTED + n * 2, 2, ageOf(s, n));
    let broken = '';
    let end = '';
    if (popcount(heardOf(next, ballot, slot)) >= 2) {
      const before = ackedOf(s, slot);
      if (before === 0) end = `: ${valueName(value)} is acknowledged`;
      else if (before !== value)
        broken = excused(s, `slot ${slot} was acknowledged as ${valueName(before)} and now as ${valueName(value)}`);
      put(next, BOOK, slot * 2, 2, value);
    }
    emit(next, () => `${nodeName(n)} votes for ${valueName(value)} in slot ${slot} of ballot ${ballot}${end}`, broken);
  }
}

/** Lets member `n` learn a value that a leader counted as chosen, or that another running member has learned. */
export function learn(s: State, n: number, emit: Emit) {
  for (let slot = 0; slot < scene.slots; slot++) {
    const held = slotOf(s, n, slot);
    for (let value = 1; value <= scene.ballots; value++) {
      if (held === value + 4 || !isKnownChosen(s, slot, value)) continue;
      const next = fresh(s);
      put(next, DISK + n, slot * 3, 3, value + 4);
      const broken =
        held > 4 ? excused(s, `slot ${slot} was learned as ${valueName(held - 4)} and now as ${valueName(value)}`) : '';
      emit(next, () => `${nodeName(n)} learns ${valueName(value)} in slot ${slot}`, broken);
    }
  }
}

export function isKnownChosen(s: State, slot: number, value: number) {
  for (const n of members) if (isUp(s, n) && slotOf(s, n, slot) === value + 4) return true;
  for (let ballot = 1; ballot <= scene.ballots; ballot++)
    if (isAlive(s, ballot) && proposalOf(s, ballot, slot) === value && popcount(heardOf(s, ballot, slot)) >= 2)
      return true;
  return false;
}

/** Lets a member that is unverified or has lost its state become a full voter again under a live leader. */
export function recover(s: State, n: number, emit: Emit) {
  if (stateOf(s, n) === SOUND || !isReady(s, n)) return;
  for (let ballot = 1; ballot <= scene.ballots; ballot++) {
    if (!isAlive(s, ballot) || ballot < promiseOf(s, n)) continue;
    if (has('T12') && !isFree(s, n, ballot)) continue;
    if (has('T9') && !holdsAll(s, n, ballot)) continue;
    const next = fresh(s);
    put(next, DISK + n, STATE, 2, SOUND);
    put(next, DISK + n, PROMISE, 2, ballot);
    if (wentBack(s, n)) next[BOOK] |= HEALED;
    put(next, LIFE + n, ROLLED, 4, 0);
    next[LIFE + n] &= ~((ALL << ASKED) | (3 << FLOOR));
    emit(next, () => `${nodeName(n)} is a full member again under leader ${ballot}`);
  }
}

export function holdsAll(s: State, n: number, ballot: number) {
  for (let slot = 0; slot < endOf(s, ballot); slot++) if (slotOf(s, n, slot) < 5) return false;
  return true;
}
