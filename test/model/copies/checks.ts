/**
 * The invariants of the model: no acknowledged value is lost, a member that only crashed never counts as having lost
 * its state, and a leader can be elected if all members are up.
 */
import { electorate, reported } from './paxos.ts';
import {
  ALL,
  ackedOf,
  BOOK,
  FORGOT,
  get,
  isReady,
  LIFE,
  members,
  nodeName,
  put,
  SOUND,
  type State,
  scene,
  stateOf,
  valueName,
  WITNESSES,
  wentBack,
} from './world.ts';

/**
 * Returns a member that can tell that the disk of `n` was rolled back, or -1. That member must be up, have queried its
 * peers, and not be rolled back itself.
 */
export function whoKnows(s: State, n: number) {
  const witnesses = get(s, LIFE + n, WITNESSES, 3);
  return members.findIndex((m) => (witnesses >> m) & 1 && isReady(s, m) && !wentBack(s, m));
}

/** Marks a volume rollback of which no reachable disk has evidence. The search does not continue from such states. */
export const UNNOTICED = 'unnoticed';

/** Returns the violation `text`, or `UNNOTICED` if it follows from a volume rollback that no member can detect. */
export function excused(s: State, text: string) {
  const rolled = members.filter((n) => wentBack(s, n));
  const known = rolled.find((n) => whoKnows(s, n) >= 0);
  if (known !== undefined)
    return `${text}; ${nodeName(whoKnows(s, known))} had counted later answers of ${nodeName(known)}`;
  return rolled.length > 0 && scene.how === 'volume' ? UNNOTICED : text;
}

/**
 * Returns a violation if the quorum of a new leader lacks an acknowledged value, or ''. If the whole cluster was
 * restored from copies, the loss is intended, and the value that the leader found becomes the expected one.
 */
export function lost(s: State, next: State, quorum: number, kind: string) {
  for (let slot = 0; slot < scene.slots; slot++) {
    const value = ackedOf(s, slot);
    const found = reported(s, quorum, slot);
    if (value === 0 || found === value) continue;
    const isRestored =
      kind === 'all' && members.filter((n) => wentBack(s, n)).length >= 2 && members.every((n) => whoKnows(s, n) < 0);
    if (isRestored) put(next, BOOK, slot * 2, 2, found);
    else return excused(s, `the leader does not know ${valueName(value)}, which was acknowledged in slot ${slot}`);
  }
  return '';
}

export function checked(s: State) {
  for (const n of members)
    if (stateOf(s, n) === FORGOT && !wentBack(s, n))
      return `${nodeName(n)} counts as one that forgot, and has only crashed`;
  const back = members.filter((n) => wentBack(s, n)).length;
  if (back !== 0 && !(scene.together && back === 3)) return '';
  const areSound = members.filter((n) => stateOf(s, n) === SOUND).length;
  if (members.every((n) => isReady(s, n)) && areSound < 2 && electorate(s, ALL) === '')
    return 'all are up, and nobody can be elected, ever';
  return '';
}
