/**
 * The steps of the model that concern processes and disks: crashes, starts, queries to peers, and disk copies and
 * rollbacks.
 */
import { elect, learn, propose, recover, vote } from './paxos.ts';
import {
  ALL,
  ASKED,
  ageOf,
  BACKS,
  BOOK,
  COPIES,
  COPY,
  COUNTED,
  CRASHES,
  cellOf,
  DISK,
  type Emit,
  FLOOR,
  FORGOT,
  fresh,
  get,
  HAS_COPY,
  HEARD,
  has,
  IS_COPY,
  isAlive,
  isReady,
  isUp,
  isWatched,
  KNOWN,
  knownOf,
  LAST,
  LEADERS,
  LIFE,
  leaderOf,
  members,
  nodeName,
  promiseOf,
  put,
  READY,
  ROLLED,
  remembers,
  SOUND,
  STAMPS,
  STATE,
  type State,
  scene,
  shownOf,
  stamp,
  stateOf,
  UNVERIFIED_FLAG,
  UNWRITTEN,
  UP,
} from './world.ts';

export function eachStep(s: State, emit: Emit) {
  for (const n of members) {
    if (isUp(s, n)) {
      crash(s, n, emit);
      ask(s, n, emit);
      if (scene.renews) renew(s, n, emit);
      elect(s, n, emit);
      if (scene.together || stateOf(s, n) !== SOUND) learn(s, n, emit);
      recover(s, n, emit);
    } else start(s, n, emit);
    putBack(s, n, emit);
    copyDisk(s, n, emit);
  }
  for (let ballot = 1; ballot <= scene.ballots; ballot++) {
    if (!isAlive(s, ballot)) continue;
    propose(s, ballot, emit);
    for (const n of members) vote(s, ballot, n, emit);
  }
}

export function crash(s: State, n: number, emit: Emit) {
  if (get(s, BOOK, CRASHES, 3) === 0 || (scene.together && get(s, BOOK, BACKS, 2) > 0)) return;
  const next = fresh(s);
  put(next, BOOK, CRASHES, 3, get(s, BOOK, CRASHES, 3) - 1);
  stop(next, n);
  emit(next, () => `${nodeName(n)} crashes`);
}

/** Stops member `n`, which loses its volatile state. */
export function stop(s: State, n: number) {
  if (!has('T2') && s[LIFE + n] & UNWRITTEN) s[DISK + n] &= ~(1 << (STAMPS + ageOf(s, n)));
  if (!has('T3')) put(s, DISK + n, KNOWN, 6, 0);
  if (!has('T7')) put(s, DISK + n, STATE, 2, SOUND);
  s[LIFE + n] &= ~(UP | READY | (ALL << ASKED) | (3 << FLOOR) | UNWRITTEN);
  stepDown(s, n);
}

export function stepDown(s: State, n: number) {
  for (let ballot = 1; ballot <= scene.ballots; ballot++) {
    if (leaderOf(s, ballot) === n && isAlive(s, ballot)) endLeadership(s, ballot);
  }
}

export function endLeadership(s: State, ballot: number) {
  s[LEADERS] &= ~(1 << ((ballot - 1) * 6 + 2));
  for (let slot = 0; slot < scene.slots; slot++) put(s, HEARD, cellOf(ballot, slot) * 3, 3, 0);
}

export function start(s: State, n: number, emit: Emit) {
  if (isWatched(n) && get(s, LIFE + n, LAST, 2) >= scene.stamps) return;
  const next = fresh(s);
  const isEmpty = isWatched(n) && get(s, DISK + n, STAMPS, 4) === 0;
  const why =
    isEmpty && has('T6')
      ? 'finds an empty directory'
      : s[LIFE + n] & IS_COPY && has('T1')
        ? 'sees that its directory is a copy'
        : '';
  if (why !== '') put(next, DISK + n, STATE, 2, Math.max(UNVERIFIED_FLAG, stateOf(s, n)));
  next[LIFE + n] &= ~IS_COPY;
  next[LIFE + n] |= UP | (has('T4') ? 0 : READY);
  if (isWatched(n)) stamp(next, n);
  if (isWatched(n) && !has('T2')) next[LIFE + n] |= UNWRITTEN;
  emit(next, () => `${nodeName(n)} starts${why === '' ? '' : `, ${why} and is in doubt`}`);
}

/**
 * Member `n` exchanges generation stamps with every running member, and both sides store the stamp that they receive.
 * Afterwards `n` may take part in elections and votes.
 */
export function ask(s: State, n: number, emit: Emit) {
  if (isReady(s, n)) return;
  const next = fresh(s);
  next[LIFE + n] |= READY;
  const others = members.filter((other) => other !== n && isUp(s, other));
  const lines = others.flatMap((other) => [judge(s, next, n, other), judge(s, next, other, n)]);
  for (const other of others) {
    for (const [a, b] of [
      [n, other],
      [other, n],
    ]) {
      if (isWatched(b)) put(next, DISK + a, KNOWN + b * 2, 2, shownOf(s, b));
      hear(s, next, a, b);
    }
  }
  emit(
    next,
    () =>
      `${nodeName(n)} asks everybody that is up${lines.some(Boolean) ? `: ${lines.filter(Boolean).join('; ')}` : ''}`,
  );
}

/** If member `n` is rejoining, records that it has queried `other`, and the highest promise that it has been told. */
export function hear(s: State, next: State, n: number, other: number) {
  if (stateOf(next, n) === SOUND) return;
  next[LIFE + n] |= 1 << (ASKED + other);
  put(next, LIFE + n, FLOOR, 2, Math.max(get(next, LIFE + n, FLOOR, 2), promiseOf(s, other)));
}

/**
 * Marks member `n` as rolled back if `witness` knows a generation stamp of `n` that `n` itself lacks. Returns a line
 * for the trace, or ''.
 */
export function judge(s: State, next: State, n: number, witness: number) {
  const known = knownOf(s, witness, n);
  if (remembers(s, n, known)) return '';
  next[DISK + n] |= 1 << (STAMPS + known);
  const isFinal = stateOf(s, witness) === SOUND || !has('T11');
  put(next, DISK + n, STATE, 2, Math.max(stateOf(next, n), isFinal ? FORGOT : UNVERIFIED_FLAG));
  stepDown(next, n);
  if (isReady(s, n)) next[LIFE + n] &= ~(READY | (ALL << ASKED) | (3 << FLOOR));
  return `${nodeName(witness)} knows a later stamp of ${nodeName(n)}, which ${isFinal ? 'has forgotten' : 'is in doubt'}`;
}

/** Lets time pass: a running member renews its generation stamp, and its running peers store the new stamp. */
export function renew(s: State, n: number, emit: Emit) {
  if (!isWatched(n) || !isReady(s, n) || get(s, LIFE + n, LAST, 2) >= scene.stamps) return;
  const next = fresh(s);
  if (scene.together) {
    // Renewing here makes one disk copy a stamp or two older than the others.
    if (get(s, BOOK, BACKS, 2) === 0 || get(s, BOOK, CRASHES, 3) < 2) return;
    put(next, BOOK, CRASHES, 3, get(s, BOOK, CRASHES, 3) - 1);
  }
  stamp(next, n);
  const number = ageOf(next, n);
  if (!has('T5')) next[DISK + n] &= ~(1 << (STAMPS + number));
  else
    for (const other of members)
      if (other !== n && isReady(s, other)) put(next, DISK + other, KNOWN + n * 2, 2, number);
  emit(next, () => `time passes${has('T5') ? `, and ${nodeName(n)} renews its stamp` : ` at ${nodeName(n)}`}`);
}

export function copyDisk(s: State, n: number, emit: Emit) {
  if (!isWatched(n)) return;
  if (get(s, BOOK, COPIES, 2) === 0 || s[COPY + n] & HAS_COPY) return;
  const next = fresh(s);
  put(next, BOOK, COPIES, 2, get(s, BOOK, COPIES, 2) - 1);
  next[COPY + n] = s[DISK + n] | HAS_COPY;
  emit(next, () => `the disk of ${nodeName(n)} is copied`);
}

export function putBack(s: State, n: number, emit: Emit) {
  if (get(s, BOOK, BACKS, 2) === 0 || !isWatched(n)) return;
  if (scene.together) return putAllBack(s, n, emit);
  const isWipe = scene.how === 'wipe';
  if (!isWipe && (s[COPY + n] & HAS_COPY) === 0) return;
  const next = fresh(s);
  put(next, BOOK, BACKS, 2, get(s, BOOK, BACKS, 2) - 1);
  stop(next, n);
  next[DISK + n] = isWipe ? 0 : s[COPY + n] & ~HAS_COPY;
  if (!isWipe) next[COPY + n] = 0;
  if (scene.how === 'files') next[LIFE + n] |= IS_COPY;
  goBack(next, n);
  const what = {
    wipe: 'loses its disk',
    files: 'gets the copy of its directory',
    volume: 'gets its volume as it was copied',
  }[scene.how];
  emit(next, () => `${nodeName(n)} stops, and ${what}`);
}

/** Records for the checks that the disk of `n` was rolled back, and which peers had counted later responses of `n`. */
export function goBack(s: State, n: number) {
  let witnesses = 0;
  for (const m of members) if (m !== n && get(s, LIFE + m, COUNTED + n * 2, 2) > ageOf(s, n)) witnesses |= 1 << m;
  put(s, LIFE + n, ROLLED, 4, 1 | (witnesses << 1));
  put(s, LIFE + n, COUNTED, 6, 0);
}

/** Every member is stopped, and every directory is replaced by its copy. */
export function putAllBack(s: State, n: number, emit: Emit) {
  if (n !== 0 || members.some((m) => (s[COPY + m] & HAS_COPY) === 0)) return;
  const next = fresh(s);
  put(next, BOOK, BACKS, 2, 0);
  for (const m of members) {
    stop(next, m);
    next[DISK + m] = s[COPY + m] & ~HAS_COPY;
    next[COPY + m] = 0;
    next[LIFE + m] |= IS_COPY;
    goBack(next, m);
  }
  emit(next, () => 'all are stopped, and all three directories are put back');
}
