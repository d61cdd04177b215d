/**
 * The steps of the reconfiguration model. `eachStep` yields each successor of a state, with a description of the step.
 *
 * - A sent message stays available forever. Its receiver may act on it at any time, in any order, or never, which
 * models loss, delay, reordering and duplication.
 * - Votes and promises are durable before they are sent (rules S1 and S2), so a crash loses only a leadership. A
 * crashed leader takes no more steps, and no other node continues its ballot.
 * - Phase 1 is one step, because a member's votes below a ballot cannot change once it has promised that ballot.
 * - Any node may learn a slot as soon as it is chosen, which models watermarks, LEARNED frames and snapshots.
 */
import { popcount } from '../../../src/base/bits.ts';
import {
  BEGUN_SHIFT,
  BEHIND_SHIFT,
  baseOf,
  cells,
  chosenAt,
  DEAD,
  eachApplied,
  everybody,
  FORGOT,
  firstSlot,
  flag,
  GRANTS,
  HOLDS,
  has,
  hasBegun,
  isStop,
  LEADERS,
  LEASE_SHIFT,
  type Leader,
  leaders,
  leads,
  leaseOf,
  membersOf,
  NODES,
  PROMISE_SHIFT,
  prepareQuorum,
  promise,
  promiseOf,
  proposalOf,
  STOP,
  type State,
  scene,
  setProposal,
  votersOf,
  WIPED,
  without,
  words,
} from './world.ts';

/** Receives a successor state, which is valid only until the next call, and a function that describes the step. */
export type Emit = (next: State, text: () => string) => void;

const copy = new Int32Array(16);
const fresh = (s: State): State => {
  copy.set(s);
  return copy;
};
export const name = (mask: number): string =>
  `{${[...Array(scene.nodes).keys()]
    .filter((n) => (mask >> n) & 1)
    .map((n) => n + 1)
    .join(',')}}`;
export const valueName = (value: number): string => {
  if (value === 0) return 'nothing';
  const leader = leaders[(value & 7) - 1];
  return isStop(value) ? `STOP→${name(choiceOf(leader))}` : `command ${'abcdefg'[leader.id - 1]}`;
};
export const leaderName = (leader: Leader): string => `leader ${leader.ballot} of epoch ${leader.epoch + 1}`;

/** Returns the index of the member set that a leader proposes, among the scenario's choices for the next epoch. */
const choiceIndex = (leader: Leader): number => (leader.ballot - 1) % scene.members[leader.epoch + 1].length;
export const choiceOf = (leader: Leader): number => scene.members[leader.epoch + 1][choiceIndex(leader)];

export function eachStep(s: State, emit: Emit): void {
  for (const leader of leaders) {
    if (!hasBegun(s, leader.epoch)) continue;
    if (leads(s, leader)) {
      propose(s, leader, emit);
      votes(s, leader, emit);
      if (scene.reads && leader.epoch === 0) takeLease(s, leader, emit);
    } else elect(s, leader, emit);
  }
  for (let epoch = 1; epoch < scene.ballots.length; epoch++) begin(s, epoch, emit);
  if (scene.reads) endLease(s, emit);
  if (scene.forgets) {
    learn(s, emit);
    forget(s, emit);
  }
  if (scene.wipes) wipe(s, emit);
  if (!has('M14')) forgetEpoch(s, emit);
}

/** Runs phase 1 with each possible prepare quorum. The new leader then proposes the values that its quorum reported. */
function elect(s: State, leader: Leader, emit: Emit): void {
  const { epoch } = leader;
  const voters = votersOf(s, epoch);
  const size = prepareQuorum(s, epoch);
  for (let quorum = voters; quorum > 0; quorum = (quorum - 1) & voters) {
    if (popcount(quorum) >= size && mayPromise(s, leader, quorum)) lead(s, leader, quorum, firstSlot(s, epoch), emit);
  }
  if (!has('M7') && epoch > 0) lead(s, leader, 0, firstSlot(s, epoch), emit);
  // Without rule M13 a snapshot does not name its epoch, so a node that installs one can lead in the old epoch, from
  // the slot after the snapshot.
  if (!has('M13') && epoch === 0 && hasBegun(s, 1) && firstSlot(s, 1) < scene.slots) {
    for (let quorum = voters; quorum > 0; quorum = (quorum - 1) & voters)
      if (popcount(quorum) >= size) lead(s, leader, quorum, firstSlot(s, 1), emit);
  }
}

function mayPromise(s: State, leader: Leader, quorum: number): boolean {
  for (let node = 0; node < scene.nodes; node++) if ((quorum >> node) & 1 && !mayAnswer(s, node, leader)) return false;
  return true;
}

function mayAnswer(s: State, node: number, leader: Leader): boolean {
  if (flag(s, node, FORGOT) || (flag(s, node, DEAD) && (leader.epoch === 0 || has('M16')))) return false;
  if (leader.epoch === 0 && flag(s, node, GRANTS) && leader.ballot > leaseOf(s)) return false;
  if (!scene.forgets) return true;
  return leader.epoch === 0 ? !flag(s, node, HOLDS) || !has('M9') : flag(s, node, HOLDS) || !has('M8');
}

function lead(s: State, leader: Leader, quorum: number, base: number, emit: Emit): void {
  const { epoch, ballot, cellOf } = leader;
  const next = fresh(s);
  next[LEADERS] |= 1 << leader.id;
  if (base > firstSlot(s, epoch)) next[LEADERS] |= 1 << (BEHIND_SHIFT + leader.id);
  for (let node = 0; node < scene.nodes; node++) if ((quorum >> node) & 1) promise(next, node, epoch, ballot);
  let end = scene.slots;
  while (end > base && reported(s, leader, quorum, end - 1) === 0) end--;
  const found: string[] = [];
  for (let slot = base; slot < end; slot++) {
    const value = reported(s, leader, quorum, slot) || leader.id;
    setProposal(next, cellOf[slot], value);
    found.push(`slot ${slot}: ${valueName(value)}`);
    if (isStop(value)) giveUpLease(next, leader);
    if (isStop(value) && has('M2')) break;
  }
  const where = base > firstSlot(s, epoch) ? `, above the snapshot that ends at slot ${base}` : '';
  const what = found.length > 0 ? `, and proposes again ${found.join(', ')}` : '';
  emit(next, () => `${leaderName(leader)} is elected by ${name(quorum)}${where}${what}`);
}

/** Returns the value of the quorum's vote with the highest ballot below the leader's, or 0 if there is none. */
function reported(s: State, leader: Leader, quorum: number, slot: number): number {
  let value = 0;
  let highest = 0;
  for (const other of leaders) {
    const isOld = other.epoch < leader.epoch && !has('M5');
    const isLower = other.epoch === leader.epoch && other.ballot < leader.ballot;
    if ((!isOld && !isLower) || other.ballot < highest || slot < other.epoch) continue;
    const cell = other.cellOf[slot];
    for (let node = 0; node < scene.nodes; node++) {
      if ((quorum >> node) & 1 && (s[NODES + node] >> cell) & 1) {
        value = proposalOf(s, cell);
        highest = other.ballot;
      }
    }
  }
  return value;
}

/** Proposes a command or a stop-sign in the next free slot, without waiting for earlier slots to be chosen. */
function propose(s: State, leader: Leader, emit: Emit): void {
  const { epoch, cellOf, id } = leader;
  let slot = scene.slots;
  while (slot > baseOf(s, leader) && proposalOf(s, cellOf[slot - 1]) === 0) slot--;
  if (slot === scene.slots) return;
  if (has('M2') && hasProposedStop(s, leader)) return;
  const command = fresh(s);
  setProposal(command, cellOf[slot], id);
  emit(command, () => `${leaderName(leader)} proposes ${valueName(id)} in slot ${slot}`);
  if (epoch + 1 >= scene.ballots.length) return;
  const stop = fresh(s);
  setProposal(stop, cellOf[slot], id + STOP);
  giveUpLease(stop, leader);
  emit(stop, () => `${leaderName(leader)} proposes ${valueName(id + STOP)} in slot ${slot}`);
}

export function hasProposedStop(s: State, leader: Leader): boolean {
  for (let slot = leader.epoch; slot < scene.slots; slot++) if (isStop(proposalOf(s, leader.cellOf[slot]))) return true;
  return false;
}

function votes(s: State, leader: Leader, emit: Emit): void {
  const { epoch, ballot, cellOf } = leader;
  const voters = votersOf(s, epoch);
  for (let slot = firstSlot(s, epoch); slot < scene.slots; slot++) {
    const cell = cellOf[slot];
    if (proposalOf(s, cell) === 0) continue;
    for (let node = 0; node < scene.nodes; node++) {
      if (((voters >> node) & 1) === 0 || (s[NODES + node] >> cell) & 1) continue;
      if (promiseOf(s, node, epoch) > ballot || !mayAnswer(s, node, leader)) continue;
      const next = fresh(s);
      promise(next, node, epoch, ballot);
      next[NODES + node] |= 1 << cell;
      emit(
        next,
        () => `node ${node + 1} votes for ${valueName(proposalOf(s, cell))} in slot ${slot} of ${leaderName(leader)}`,
      );
    }
  }
}

/** Begins `epoch` once some node has learned the stop-sign of the previous epoch. */
function begin(s: State, epoch: number, emit: Emit): void {
  if (hasBegun(s, epoch)) return;
  eachBeginning(s, epoch, (slot, stop) => {
    const next = fresh(s);
    next[LEADERS] |= (slot + 1 + choiceIndex(leaders[(stop & 7) - 1]) * 4) << (BEGUN_SHIFT + (epoch - 1) * 4);
    emit(next, () => `epoch ${epoch + 1} begins at slot ${slot + 1} with the members ${name(membersOf(next, epoch))}`);
  });
}

/** Calls `visit` for each stop-sign that some node may regard as the end of the epoch before `epoch`. */
export function eachBeginning(s: State, epoch: number, visit: (slot: number, stop: number) => void): void {
  if (!hasBegun(s, epoch - 1)) return;
  if (!has('M3')) {
    for (const { epoch: of, slot, cell } of cells.map((c, cell) => ({ ...c, cell }))) {
      const isVoted = s.some((word, at) => at >= NODES && at < words && (word >> cell) & 1);
      if (of === epoch - 1 && isStop(proposalOf(s, cell)) && isVoted) visit(slot, proposalOf(s, cell));
    }
  } else if (!has('M4')) {
    for (let slot = firstSlot(s, epoch - 1); slot < scene.slots; slot++) {
      const value = chosenAt(s, epoch - 1, slot);
      if (isStop(value)) visit(slot, value);
    }
  } else {
    eachApplied(s, epoch - 1, (slot, value) => {
      if (!isStop(value)) return undefined;
      visit(slot, value);
      return true;
    });
  }
}

/**
 * Grants a lease to a leader. The granting nodes ignore higher ballots until the lease ends. Time is not modeled, so it
 * may end at any step or never.
 */
function takeLease(s: State, leader: Leader, emit: Emit): void {
  if (leaseOf(s) !== 0 || (has('M11') && hasProposedStop(s, leader))) return;
  const members = membersOf(s, 0);
  for (let grants = members; grants > 0; grants = (grants - 1) & members) {
    if (popcount(grants) + prepareQuorum(s, 0) <= popcount(members) || !arePromisedTo(s, leader, grants)) continue;
    const next = fresh(s);
    next[LEADERS] |= leader.ballot << LEASE_SHIFT;
    for (let node = 0; node < scene.nodes; node++) if ((grants >> node) & 1) next[NODES + node] |= GRANTS;
    emit(next, () => `${name(grants)} grant a lease to ${leaderName(leader)}`);
  }
}

function arePromisedTo(s: State, leader: Leader, nodes: number): boolean {
  for (let node = 0; node < scene.nodes; node++)
    if ((nodes >> node) & 1 && (promiseOf(s, node, leader.epoch) !== leader.ballot || !mayConfirm(s, node)))
      return false;
  return true;
}

function dropLease(s: State): void {
  s[LEADERS] &= ~(3 << LEASE_SHIFT);
  for (let node = 0; node < scene.nodes; node++) s[NODES + node] &= ~GRANTS;
}

function endLease(s: State, emit: Emit): void {
  if (leaseOf(s) === 0) return;
  const next = fresh(s);
  dropLease(next);
  emit(next, () => 'the lease is over');
}

function giveUpLease(s: State, leader: Leader): void {
  if (has('M11') && leader.epoch === 0 && leaseOf(s) === leader.ballot) dropLease(s);
}

/** True if the values that were applied before the second epoch can still be obtained from `nodes`. */
export function canServe(s: State, nodes: number, old: number): boolean {
  let isOldWhole = popcount(nodes & old) >= prepareQuorum(s, 0);
  for (let node = 0; node < scene.nodes; node++) {
    if (((nodes >> node) & 1) === 0) continue;
    if (flag(s, node, HOLDS) && !flag(s, node, FORGOT)) return true;
    if ((old >> node) & 1 && flag(s, node, FORGOT)) isOldWhole = false;
  }
  return isOldWhole;
}

/** Lets a node learn every slot up to the stop-sign and enter the second epoch, which discards its old votes. */
function learn(s: State, emit: Emit): void {
  if (!hasBegun(s, 1) || !canServe(s, everybody(), membersOf(s, 0))) return;
  for (let node = 0; node < scene.nodes; node++) {
    if (flag(s, node, HOLDS) || flag(s, node, FORGOT)) continue;
    const next = fresh(s);
    next[NODES + node] = (next[NODES + node] & ~votesOfFirst()) | HOLDS;
    emit(next, () => `node ${node + 1} has learned everything through the stop-sign, and enters epoch 2`);
  }
}

const votesOfFirst = (): number =>
  cells.reduce((mask, { epoch }, cell) => (epoch === 0 ? mask | (1 << cell) : mask), 0);

/** A removed member deletes its directory. */
function forget(s: State, emit: Emit): void {
  if (!hasBegun(s, 1)) return;
  if (has('M10') && chosenAt(s, 1, firstSlot(s, 1)) === 0) return;
  const removed = membersOf(s, 0) & ~membersOf(s, 1);
  for (let node = 0; node < scene.nodes; node++) {
    if (((removed >> node) & 1) === 0 || flag(s, node, FORGOT)) continue;
    const next = fresh(s);
    next[NODES + node] = (next[NODES + node] & ~HOLDS) | FORGOT;
    emit(next, () => `node ${node + 1} is no member any more and deletes its data`);
  }
}

/**
 * Destroys the disk of one node. With rules M15 and M16 its id never votes again. Without them, an empty node continues
 * under that id, either at once or from the next epoch.
 */
function wipe(s: State, emit: Emit): void {
  if ((s[LEADERS] & WIPED) !== 0) return;
  for (let node = 0; node < scene.nodes; node++) {
    const next = fresh(s);
    next[LEADERS] |= WIPED;
    next[NODES + node] = !has('M15') ? 0 : !has('M16') ? DEAD : s[NODES + node] | DEAD;
    const end = !has('M15')
      ? ' and goes on with an empty one under the same id'
      : !has('M16')
        ? ' and stays silent in epoch 1 only'
        : '';
    emit(next, () => `node ${node + 1} loses its disk${end}`);
  }
}

/**
 * Models the omission of rule M14: a restarted node finds records of an epoch whose marker was not durable, and drops
 * them.
 */
function forgetEpoch(s: State, emit: Emit): void {
  const later = cells.reduce(
    (mask, { epoch }, cell) => (epoch > 0 ? mask | (1 << cell) : mask),
    15 << (PROMISE_SHIFT + 2),
  );
  for (let node = 0; node < scene.nodes; node++) {
    if ((s[NODES + node] & later) === 0) continue;
    const next = fresh(s);
    next[NODES + node] &= ~later;
    emit(next, () => `node ${node + 1} restarts, and drops the records of an epoch that it does not know`);
  }
}

/**
 * True if the node may grant a lease or confirm a read. If rule S10 replaces M11 and M12, a node that voted for a
 * stop-sign may not.
 */
export function mayConfirm(s: State, node: number): boolean {
  if (without !== 'S10') return true;
  return !cells.some(({ epoch }, cell) => epoch === 0 && isStop(proposalOf(s, cell)) && (s[NODES + node] >> cell) & 1);
}
