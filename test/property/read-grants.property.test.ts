/**
 * Checks read grants on real cores, with messages that are lost, repeated and delayed without limit, and with clocks at
 * the limits of their drift. Ticks are independent of the clocks, so no election timeout hides a mistake.
 */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Prng } from '../../src/base/prng.ts';
import * as M from '../../src/paxos/message.ts';
import { TIMING } from '../support/core.ts';
import { type Filter, without } from '../support/core-group.ts';
import { effort } from '../support/effort.ts';
import { GRANTS, GrantGroup, TICK_MS } from '../support/grant-group.ts';

const DRIFT = 0.25;
const HASTY = {
  ...TIMING,
  heartbeatTicks: 1,
  electionTimeoutTicks: 6,
  electionJitterTicks: 2,
  retryTicks: 2,
  quiesceTicks: 2,
};

class CheckedGroup extends GrantGroup {
  /** The messages delivered after the first election, and for each member the slots of the ACCEPTs among them. */
  declare delivered: Float64Array[] | undefined;
  readonly received = this.replicas.map(() => new Set<number>());
  /** The members that have had no read since their readers left. */
  readonly released = new Set<number>();
  held = 0;

  override deliver(message: Float64Array): void {
    super.deliver(message);
    if (this.delivered === undefined) return;
    this.delivered.push(message);
    if (message[M.M_KIND] === M.ACCEPT) this.received[message[M.M_TO]].add(message[M.M_SLOT]);
    this.check();
  }

  check(): void {
    const commit = Math.max(...this.replicas.map((replica) => replica.commitWatermark));
    for (const [member, { grant, state, recoveryEnd }] of this.replicas.entries()) {
      if (state.holders !== 0) assert.not.ok(state.isQuiesced, 'Z5');
      if (state.holders !== 0) assert.ok(state.commitWatermark >= recoveryEnd, 'X12');
      if (!this.holds(member)) continue;
      this.held += 1;
      const others = this.replicas.map((replica) => replica.state);
      assert.not.ok(state.isBurdened, 'O1');
      assert.not.ok(this.released.has(member), 'O5');
      assert.ok(
        others.some(({ holders }) => (holders >>> member) & 1),
        'F2, F3, F4, O2: its leader counts it',
      );
      assert.ok(
        others.every(({ heardBallot }) => heardBallot <= state.promisedBallot),
        'F1, F6, G5: no later leader',
      );
      assert.ok(
        others.every(({ nextEpochSlot }) => nextEpochSlot === 0),
        'O4: the epoch has not ended',
      );
      for (let slot = grant.floor; slot < commit; slot++) assert.ok(this.received[member].has(slot), 'P23, X11, O3');
    }
  }
}

function play(members: number, prng: Prng): number {
  const group = new CheckedGroup(members, { ...GRANTS, driftPpm: DRIFT * 1e6 }, HASTY);
  const delivered: Float64Array[] = [];
  group.delivered = delivered;
  // Over far links, requests overlap.
  for (const { inputs } of group.replicas)
    if (prng.chance(0.5)) for (let m = 0; m < members; m++) inputs.setRoundTrip(m, 20_000);
  const rates = group.replicas.map(() => prng.pick([1 - DRIFT, 1 + DRIFT]));
  let cutOff = -1;
  const lead = (chance: number, input: (leader: number) => unknown): void => {
    const leaders = [...group.replicas.keys()].filter((m) => group.replicas[m].canPropose);
    if (leaders.length > 0 && prng.chance(chance)) input(prng.pick(leaders));
  };
  const steps: ((member: number) => unknown)[] = [
    (member) => {
      group.released.delete(member);
      group.ask(member);
    },
    (member) => prng.chance(0.1) && group.released.add(member) && group.act(member, ({ grant }) => grant.release()),
    (member) => group.tick(member),
    (member) => group.tick(member),
    (member) => group.replicas[member].inputs.setBurdened(prng.chance(0.1)),
    (member) => group.act(member, (replica) => replica.suspect(prng.range(0, members))),
    () => lead(1, (leader) => group.tick(leader)),
    () => lead(1, (leader) => group.propose(leader)),
    (member) => lead(0.1, (leader) => group.act(leader, (replica) => replica.transfer(member))),
    () => lead(0.02, (leader) => group.act(leader, (replica) => replica.epochs.proposeStop(8, 1))),
    () => group.settle(without(cutOff)),
    () => group.settle((message) => without(cutOff)(message) && prng.chance(0.7)),
    () => group.take(() => prng.chance(0.2)),
    () => delivered.length > 0 && group.deliver(prng.pick(delivered.slice(-100))),
    () => {
      if (prng.chance(0.3)) cutOff = prng.range(-1, members);
      const ms = prng.range(0, 50);
      for (const [m, rate] of rates.entries()) group.clocks[m] += ms * rate;
    },
  ];
  for (let step = 0; step < 400 && group.replicas.every(({ state }) => state.nextEpochSlot === 0); step++) {
    prng.pick(steps)(prng.range(0, members));
    group.check();
  }
  return group.held;
}

const test = suite('property: read grants');

test('a holder has received every slot from its floor on that any member has committed', async () => {
  let held = 0;
  const property = fc.property(fc.constantFrom(3, 5), fc.noShrink(fc.nat()), (members, seed) => {
    held += play(members, new Prng(seed));
  });
  await fc.assert(property, { numRuns: effort(150, 1500) });
  assert.ok(held > 5000, `grants were held at ${held} checks`);
});

test('F4, F5: a silent holder delays a write by at most a lease, and one that only asks by half a lease more', async () => {
  const property = fc.property(fc.nat(200), fc.boolean(), (afterMs, asks) => {
    const group = new GrantGroup().grantTo(1, 2);
    const noVotes: Filter = (one) => one[M.M_FROM] !== 2 || one[M.M_KIND] !== M.ACCEPTED;
    group.run(afterMs, [1, 2]);
    const [first, second] = [0, 1].map(() => group.timeWrite([1, 2], asks ? noVotes : without(2)));
    assert.ok(first > 0 && first <= (asks ? 1.5 : 1) * GRANTS.leaseMs + TICK_MS);
    assert.equal([second, group.holders], [0, 0b010]);
  });
  await fc.assert(property, { numRuns: 30 });
});

test.run();
