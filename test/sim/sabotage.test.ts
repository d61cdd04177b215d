/** Injects bugs into whole simulator runs, to show that each checker detects the kind of bug that it is meant for. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Election } from '../../src/paxos/election.ts';
import { Replica } from '../../src/paxos/replica.ts';
import { FRESH, SessionTable } from '../../src/replica/apply/session-table.ts';
import { PersistTracker } from '../../src/replica/group/persist-tracker.ts';
import { effort } from '../support/effort.ts';
import { withMistake } from '../support/mistake.ts';
import { type FaultMix, MODERATE_FAULTS, NO_FAULTS } from './faults.ts';
import { SimDisk } from './sim-disk.ts';
import { SimMachine } from './sim-machine.ts';
import { SimMember } from './sim-member.ts';
import type { SimOptions } from './sim-options.ts';
import { Simulator } from './simulator.ts';

const SEEDS = 80;
const TICKS = 1500;

const test = suite('sim sabotage');
const more = effort(test.skip, test);

/** Asserts that at least one seed ends in a violation that matches `pattern`. */
function expectFound(faults: Partial<FaultMix>, pattern: RegExp, options: Partial<SimOptions> = {}): void {
  const found: string[] = [];
  for (let seed = 1; seed <= SEEDS; seed++) {
    const mix = { ...NO_FAULTS, ...faults };
    const { violation } = new Simulator({
      seed,
      ticks: TICKS,
      replicas: 3,
      clients: 3,
      swarm: false,
      faults: mix,
      ...options,
    }).run();
    if (pattern.test(violation)) return;
    found.push(violation.slice(0, 80));
  }
  assert.unreachable(`not found: ${[...new Set(found)].join(' | ')}`);
}

test('exactly once: a session table that treats every command as new is detected', () => {
  withMistake(SessionTable.prototype, 'judge', { value: () => FRESH }, () =>
    expectFound({ ...MODERATE_FAULTS, resend: 0.05 }, /number \d+ applied, \d+ was next|place/),
  );
});

more('linearizability: a leader that confirms its own reads', () => {
  withMistake(Replica.prototype, 'confirmedRound', { get: () => Number.POSITIVE_INFINITY }, () =>
    expectFound(
      {
        leaseTicks: 0,
        pause: 0.004,
        pauseTicks: 150,
        drift: 0.8,
        partition: 0.03,
        partitionTicks: 100,
      },
      /stale read|is not linearizable|the order says/,
      // A node's clients stay with a leader that is cut off, and a slow clock keeps it from stepping down in time.
      { nodes: true, clients: 6 },
    ),
  );
});

test('durability: a persist tracker that treats appended records as durable is detected', () => {
  withMistake(
    PersistTracker.prototype,
    'advance',
    {
      value: function (this: PersistTracker, position: number): boolean {
        return lie.call(this, Math.max(position, Number.MAX_SAFE_INTEGER));
      },
    },
    () =>
      expectFound(
        { crash: 0.02, restartTicks: 20, slowDisk: 0.5, slowDiskTicks: 20 },
        /that is not durable|promise is not durable/,
      ),
  );
});
const lie = PersistTracker.prototype.advance;

more('persistence: a medium that loses its last write with the power, and had called it durable', () => {
  const { write } = SimDisk.prototype;
  const { crash } = SimMember.prototype;
  const lastWrites = new Map<SimDisk, { position: number; size: number }>();
  const watched = function (this: SimDisk, ...args: Parameters<typeof write>): void {
    lastWrites.set(this, { position: args[0], size: args[1].length });
    write.apply(this, args);
  };
  const forgetful = function (this: SimMember, ...args: Parameters<typeof crash>): void {
    crash.apply(this, args);
    const last = lastWrites.get(this.disk);
    if (last !== undefined) write.call(this.disk, last.position, new Uint8Array(last.size));
  };
  withMistake(SimDisk.prototype, 'write', { value: watched }, () =>
    withMistake(SimMember.prototype, 'crash', { value: forgetful }, () =>
      expectFound({ crash: 0.01, restartTicks: 10 }, /forgot its (vote|promise)/),
    ),
  );
});

more('agreement: a machine whose replies depend on more than its commands', () => {
  const apply = SimMachine.prototype.apply;
  let applies = 0;
  const moody = function (this: SimMachine, ...args: Parameters<typeof apply>): void {
    apply.apply(this, args);
    applies += 1;
    if (applies % 100 === 0) args[1].length -= 4;
  };
  withMistake(SimMachine.prototype, 'apply', { value: moody }, () => expectFound({}, /another state|deviating/));
});

more('progress: nobody ever campaigns', () => {
  withMistake(Election.prototype, 'onTick', { value: () => {} }, () => expectFound({}, /no progress/));
});

test.run();
