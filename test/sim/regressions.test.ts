/**
 * Replays seeds that once failed, each with a description of the bug. If the bug can be injected again, the simulator
 * must still detect it.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Replica } from '../../src/paxos/replica.ts';
import { SessionTable } from '../../src/replica/apply/session-table.ts';
import { effort } from '../support/effort.ts';
import { withMistake } from '../support/mistake.ts';
import { Simulator } from './simulator.ts';

interface Mistake {
  in: object;
  of: string;
  as: PropertyDescriptor;
}

interface Regression {
  seed: number;
  ticks: number;
  replicas: number;
  groups?: number;
  nodes?: boolean;
  clients?: number;
  changes?: boolean;
  story: string;
  /**
   * The original bug. With it injected, this seed or one of the following seeds must fail with a violation that matches
   * `found`.
   */
  mistake?: Mistake & { found: RegExp; also?: Mistake };
}

const REGRESSIONS: readonly Regression[] = [
  {
    seed: 1064,
    ticks: 1500,
    replicas: 3,
    story:
      'a new leader told a client that its session had expired, because it had not yet applied the slot that opened it',
    mistake: {
      in: Replica.prototype,
      of: 'recoveryEnd',
      as: { get: () => 0 },
      found: /session \d+ was refused with status/,
      // A later safeguard also prevents this bug, so it is disabled too.
      also: { in: SessionTable.prototype, of: 'wasIssued', as: { value: () => true } },
    },
  },
  {
    seed: 2048,
    ticks: 1400,
    replicas: 3,
    story: 'a slot awaited by an earlier leadership lay above everything reported, and was never proposed again',
  },
  {
    seed: 1051,
    ticks: 1500,
    replicas: 3,
    story: 'the same hole, after a transfer of leadership',
  },
  {
    seed: 800013936,
    ticks: 6000,
    replicas: 3,
    nodes: true,
    story:
      'the leader asked the member that was furthest ahead for what it lacked, for ever: that member was gone for good',
  },
  {
    seed: 795928600,
    ticks: 1400,
    replicas: 5,
    groups: 3,
    story: 'a damaged snapshot was set aside, and the log was to be given up to it all the same: the worker stopped',
  },
  {
    seed: 25120322,
    ticks: 1500,
    replicas: 3,
    clients: 5,
    changes: true,
    story: "a peer's snapshot rotted after it was verified and before it was restored: the replica stopped",
  },
  {
    seed: 25131463,
    ticks: 1500,
    replicas: 3,
    clients: 6,
    changes: true,
    story:
      'all that a member knew had left, and it counted as linked to itself: nobody named the members of today to it',
  },
];

const test = suite('sim regressions');

/** Seeds that need more ticks than this run only with the long tests. */
const SHORT_TICKS = 2000;
/**
 * The number of consecutive seeds that are tried to detect an injected bug, because changes to the simulator alter what
 * each seed does.
 */
const SEEDS_AROUND = 60;

for (const { seed, ticks, story, mistake, ...shape } of REGRESSIONS) {
  const when = ticks > SHORT_TICKS ? effort(test.skip, test) : test;
  when(`seed ${seed}: ${story}`, () => {
    const run = (one: number) =>
      new Simulator({ seed: one, ticks, groups: 1, nodes: false, clients: 3, swarm: true, ...shape }).run();
    const result = run(seed);
    assert.is(result.violation, '');
    assert.ok(result.chosen > 0);
    if (mistake === undefined || effort(true, false)) return;
    const find = (): void => {
      for (let one = seed; one < seed + SEEDS_AROUND; one++) if (mistake.found.test(run(one).violation)) return;
      assert.unreachable('no seed finds the old mistake');
    };
    const { also } = mistake;
    withMistake(mistake.in, mistake.of, mistake.as, () => {
      if (also === undefined) find();
      else withMistake(also.in, also.of, also.as, find);
    });
  });
}

test.run();
