/**
 * Gives the calls of a member's machines a cost in virtual time. An iteration takes effect at once, and the member is
 * then busy for its cost. Only the time slice sees that time pass earlier: any other reading would be ahead of the
 * clocks of the peers that receive the iteration's frames.
 */
import type { Prng } from '../../src/base/prng.ts';
import type { GroupDriver } from '../../src/replica/group/driver.ts';
import type { FaultCounts } from './fault-counts.ts';
import type { FaultMix } from './faults.ts';
import { type MemberClock, TICK_MS } from './member-clock.ts';
import type { LifeGroup } from './member-events.ts';
import type { SimMachine } from './sim-machine.ts';

/** A member that is much slower than the others is nearly always within a slot, even when a snapshot reaches it. */
const SLOWNESS = [0.02, 0.02, 0.2, 1, 1];

/** Each member draws its own costs, so the members pause at different places of a slot. */
export function addCosts(
  machines: readonly SimMachine[],
  drivers: readonly GroupDriver[],
  clock: MemberClock,
  { costly, costTicks }: FaultMix,
  prng: Prng,
  counts: FaultCounts,
): void {
  const { slice } = drivers[0].applier;
  if (slice === undefined) return;
  const [begin, charge] = [slice.begin.bind(slice), slice.charge.bind(slice)];
  slice.begin = () => clock.afterWork(begin);
  slice.charge = (workMs) => clock.afterWork(() => charge(workMs));
  const costMs = costTicks * TICK_MS * prng.pick(SLOWNESS);
  for (const machine of machines)
    machine.onCall = () => {
      if (!prng.chance(costly)) return;
      counts.costlyCall += 1;
      clock.workMs += costMs * prng.float();
    };
}

/** Call this before an iteration, and its result afterwards, to count what has happened to paused slots meanwhile. */
export function countCrossings(groups: readonly LifeGroup[], counts: FaultCounts): () => void {
  const paused = groups
    .filter(({ driver }) => driver.applier.phase === 'paused')
    .map(({ driver }) => ({
      driver,
      role: driver.replica.state.role,
      epoch: driver.replica.state.configuration.epoch,
    }));
  return () => {
    for (const { driver, role, epoch } of paused) {
      counts.pausedSlot += 1;
      if (driver.replica.state.role !== role) counts.roleWhilePaused += 1;
      if (driver.replica.state.configuration.epoch !== epoch) counts.epochWhilePaused += 1;
      if (driver.applier.phase === 'restoring') counts.restoreWhilePaused += 1;
    }
  };
}
