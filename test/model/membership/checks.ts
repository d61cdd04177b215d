/**
 * The invariants of the reconfiguration model: each slot has one value, each epoch has one configuration, no read is
 * stale, and no acknowledged value is lost.
 */
import { popcount } from '../../../src/base/bits.ts';
import {
  canServe,
  choiceOf,
  eachBeginning,
  hasProposedStop,
  leaderName,
  mayConfirm,
  name,
  valueName,
} from './steps.ts';
import {
  APPLIED,
  acceptQuorum,
  appliedAt,
  chosenAt,
  eachApplied,
  firstSlot,
  has,
  hasBegun,
  leaders,
  leads,
  leaseOf,
  membersOf,
  prepareQuorum,
  promiseOf,
  type State,
  scene,
} from './world.ts';

/** Records the values that are applied in this state, and checks all invariants. Returns a violation, or ''. */
export function checked(s: State): string {
  for (let epoch = 0; epoch < scene.ballots.length; epoch++) {
    if (!hasBegun(s, epoch)) break;
    const broken = noteApplied(s, epoch) || checkOneConfiguration(s, epoch);
    if (broken) return broken;
  }
  return (scene.reads && checkReads(s)) || (scene.forgets && checkGoesOn(s)) || '';
}

function noteApplied(s: State, epoch: number): string {
  for (let slot = firstSlot(s, epoch); slot < scene.slots; slot++)
    if (chosenAt(s, epoch, slot) === -1) return `two different values are chosen in slot ${slot} of epoch ${epoch + 1}`;
  const note = (slot: number, value: number): string | undefined => {
    const before = appliedAt(s, slot);
    if (before !== 0 && before !== value)
      return `slot ${slot} was applied as ${valueName(before)} by one node and as ${valueName(value)} by another (epoch ${epoch + 1})`;
    s[APPLIED] |= value << (slot * 4);
    return undefined;
  };
  const broken = eachApplied(s, epoch, note) ?? '';
  if (broken !== '' || has('M13') || epoch > 0 || !hasBegun(s, 1)) return broken;
  // Without rule M13, a node that installed a snapshot stays in the old epoch, and applies the later slots that the old
  // epoch chose.
  for (let slot = firstSlot(s, 1); slot < scene.slots && chosenAt(s, 0, slot) !== 0; slot++) {
    const wrong = note(slot, chosenAt(s, 0, slot));
    if (wrong) return wrong;
  }
  return '';
}

function checkOneConfiguration(s: State, epoch: number): string {
  if (epoch === 0) return '';
  let broken = '';
  eachBeginning(s, epoch, (slot, stop) => {
    const members = choiceOf(leaders[(stop & 7) - 1]);
    if (slot + 1 !== firstSlot(s, epoch) || members !== membersOf(s, epoch))
      broken =
        `epoch ${epoch + 1} begins at slot ${firstSlot(s, epoch)} with ${name(membersOf(s, epoch))} for one node, ` +
        `and at slot ${slot + 1} with ${name(members)} for another`;
  });
  return broken;
}

/** Checks that no leader of the old epoch can answer a read once a value has been acknowledged in the new epoch. */
function checkReads(s: State): string {
  if (!hasBegun(s, 1) || chosenAt(s, 1, firstSlot(s, 1)) === 0) return '';
  const missed = `without slot ${firstSlot(s, 1)}, which is acknowledged`;
  if (leaseOf(s) !== 0) return `leader ${leaseOf(s)} of epoch 1 answers a read by its lease, ${missed}`;
  for (const leader of leaders) {
    if (leader.epoch !== 0 || !leads(s, leader)) continue;
    if (has('M12') && hasProposedStop(s, leader)) continue;
    let answers = 0;
    for (let node = 0; node < scene.nodes; node++)
      if ((membersOf(s, 0) >> node) & 1 && promiseOf(s, node, 0) === leader.ballot && mayConfirm(s, node)) answers++;
    if (answers >= acceptQuorum(s, 0)) return `a read round of ${leaderName(leader)} is confirmed, ${missed}`;
  }
  return '';
}

/**
 * Checks that any quorum of the new members, helped by any quorum of the old members, can still obtain every value that
 * was applied before the new epoch.
 */
function checkGoesOn(s: State): string {
  if (!hasBegun(s, 1)) return '';
  const [old, now] = [membersOf(s, 0), membersOf(s, 1)];
  for (let left = now; left > 0; left = (left - 1) & now) {
    if (popcount(left) < prepareQuorum(s, 1)) continue;
    for (let helpers = old; helpers > 0; helpers = (helpers - 1) & old) {
      if (popcount(helpers) !== prepareQuorum(s, 0)) continue;
      if (!canServe(s, left | helpers, old))
        return `the quorum ${name(left)} cannot go on: even with ${name(helpers)} of the old members it lacks what lies below the new epoch`;
    }
  }
  return '';
}
