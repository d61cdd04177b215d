/** What must hold in every state: nothing acknowledged is lost, nobody who only crashed has forgotten, and who is up can elect. */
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

/** Does a sound member, up and done with asking, know that a disk went back? */
export function whoKnows(s: State, n: number) {
  const witnesses = get(s, LIFE + n, WITNESSES, 3);
  return members.findIndex((m) => (witnesses >> m) & 1 && isReady(s, m) && !wentBack(s, m));
}

/** Nothing on any disk that can be reached shows that a volume went back: ways into such situations are not followed. */
export const UNNOTICED = 'unnoticed';

/** A violation, unless the situation is on the list of those that nobody can notice. */
export function excused(s: State, text: string) {
  const rolled = members.filter((n) => wentBack(s, n));
  const known = rolled.find((n) => whoKnows(s, n) >= 0);
  if (known !== undefined)
    return `${text}; ${nodeName(whoKnows(s, known))} had counted later answers of ${nodeName(known)}`;
  return rolled.length > 0 && scene.how === 'volume' ? UNNOTICED : text;
}

/** What a new leader does not find is lost. Where all were put back, that is what was asked for; it must stay lost. */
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
