/**
 * Gives the calls of users' machines a cost in virtual time. An event takes effect at once, and its thread is then busy
 * for the cost. Only the time slice sees that time pass earlier: any other reading would be ahead of the clocks of the
 * threads that see the event's effects in shared memory.
 */
import { TimeSlice } from '../../../../src/replica/apply/time-slice.ts';
import { GroupRunner } from '../../../../src/replica/worker/group-runner.ts';
import type { World } from '../system/world.ts';
import { work } from './work.ts';

const { begin, charge } = TimeSlice.prototype;
const { execute } = GroupRunner.prototype;

/** Runs `action` while the clock shows the time at which the running thread's work ends. */
function afterWork<Result>(world: World, action: () => Result): Result {
  const { now, current } = world;
  if (current.busyUntil <= now) return action();
  const readings = current.clocks.map((ms) => ms[0]);
  world.now = current.busyUntil;
  const result = action();
  world.now = now;
  for (const [at, ms] of current.clocks.entries()) ms[0] = readings[at];
  return result;
}

/** Runs `action` without charging its calls, as a checker must. */
export function withoutCosts(world: World, action: () => void): void {
  const { costOf } = world;
  world.costOf = undefined;
  action();
  world.costOf = costOf;
}

/** Returns the methods to replace, by their owner. */
export function costHooks(world: () => World): [target: object, methods: Record<string, unknown>][] {
  const run = (nominalMs = 0): void => {
    const ms = world().costOf?.(nominalMs) ?? 0;
    if (ms > 0) world().spend(ms);
  };
  const sliceHooks = {
    begin(this: TimeSlice) {
      afterWork(world(), () => begin.call(this));
    },
    charge(this: TimeSlice, workMs?: Float64Array) {
      return afterWork(world(), () => charge.call(this, workMs));
    },
  };
  const runnerHooks = {
    execute(this: GroupRunner) {
      const done = execute.call(this);
      if (this.driver.applier.phase === 'paused') world().onPause?.(this);
      return done;
    },
  };
  return [
    [GroupRunner.prototype, runnerHooks],
    [work, { run }],
    [TimeSlice.prototype, sliceHooks],
  ];
}
