/**
 * Checks vote notices on real cores, with stalled disks, doubts, grants, transfers and stop-signs, and with messages that
 * are lost, repeated and delayed without limit.
 */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { popcount } from '../../src/base/bits.ts';
import { Prng } from '../../src/base/prng.ts';
import * as M from '../../src/paxos/message.ts';
import { NOTICE_PAUSE_MS } from '../../src/paxos/vote-notices.ts';
import { TIMING } from '../support/core.ts';
import { without } from '../support/core-group.ts';
import { effort } from '../support/effort.ts';
import { GRANTS } from '../support/grant-group.ts';
import { isVoteNotice, NoticeGroup } from '../support/notice-group.ts';

const HASTY = { ...TIMING, heartbeatTicks: 1, electionTimeoutTicks: 6, electionJitterTicks: 2, retryTicks: 2 };

class CheckedGroup extends NoticeGroup {
  declare delivered: Float64Array[] | undefined;
  readonly #seen = new WeakSet<Float64Array>();
  #checkedSlots = 0;
  /** The number of checks at which a follower was ahead of its leader. */
  ahead = 0;

  override deliver(message: Float64Array): void {
    const { state } = this.replicas[message[M.M_TO]];
    const before = state.heardVoted;
    super.deliver(message);
    if (this.delivered === undefined) return;
    if (((state.distrusted >>> message[M.M_FROM]) & 1) === 1) assert.ok(state.heardVoted <= before, 'L8');
    this.delivered.push(message);
    this.check();
  }

  check(): void {
    const commit = Math.max(...this.commits);
    for (; this.#checkedSlots < commit; this.#checkedSlots++)
      assert.ok(this.#isChosen(this.#checkedSlots), 'L9: a learned slot has a quorum of durable votes in one ballot');
    const newest = Math.max(...this.replicas.map(({ state }) => state.heardBallot));
    for (const [member, { isLeader, readIndex, state }] of this.replicas.entries()) {
      if (this.holds(member))
        assert.ok(state.window.nextSlot >= commit || this.replicas[member].grant.floor >= commit, 'S27');
      if (!isLeader || state.promisedBallot < newest) continue;
      assert.ok(readIndex >= commit, 'P26: reads wait for every slot that any member has learned');
      if (state.commitWatermark < commit) this.ahead += 1;
    }
    for (const notice of this.network.filter((one) => isVoteNotice(one) && !this.#seen.has(one))) {
      this.#seen.add(notice);
      const { recoveryEnd, state } = this.replicas[notice[M.M_FROM]];
      assert.is(this.replicas.length, 3, 'P24');
      assert.ok(state.holders === 0 && !state.hasVotedForStop && state.commitWatermark >= recoveryEnd, 'P27');
      assert.is((state.distrusted >>> notice[M.M_TO]) & 1, 0, 'P27');
    }
  }

  #isChosen(slot: number): boolean {
    const voters = new Map<number, number>();
    for (const { member, ballot, sequence } of this.votes.filter((vote) => vote.slot === slot))
      if (sequence <= this.replicas[member].state.persistedSequence)
        voters.set(ballot, (voters.get(ballot) ?? 0) | (1 << member));
    return [...voters.values()].some((mask) => 2 * popcount(mask) > this.replicas.length);
  }
}

function play(members: number, prng: Prng): number {
  const group = new CheckedGroup(members, GRANTS, { ...HASTY, noticePauseMs: 0 });
  const delivered: Float64Array[] = [];
  group.delivered = delivered;
  let cutOff = -1;
  const lead = (chance: number, input: (leader: number) => unknown): void => {
    const leaders = [...group.replicas.keys()].filter((m) => group.replicas[m].canPropose);
    if (leaders.length > 0 && prng.chance(chance)) input(prng.pick(leaders));
  };
  const write = (member: number): void =>
    lead(1, (leader) => (member === leader ? group : group.forward(member, leader)).propose(leader));
  const steps: ((member: number) => unknown)[] = [
    write,
    write,
    (member) => (prng.chance(0.1) ? group.ask(member) : group.act(member, ({ grant }) => grant.release())),
    (member) => group.tick(member),
    (member) => prng.chance(0.4) && group.stall(member),
    (member) => group.flush(member),
    (member) => {
      const { inputs, state } = group.replicas[member];
      inputs.setDistrusted(0);
      if (prng.chance(0.8)) return;
      inputs.setDistrusted(prng.range(1, 1 << members));
      assert.is(state.heardVoted, 0, 'N10');
    },
    (member) => prng.chance(0.3) && group.act(member, (replica) => replica.suspect(prng.range(0, members))),
    () => lead(1, (leader) => group.tick(leader)),
    (member) => lead(0.1, (leader) => group.act(leader, (replica) => replica.transfer(member))),
    () => lead(0.01, (leader) => group.act(leader, (replica) => replica.epochs.proposeStop(8, 1))),
    () => group.settle(without(cutOff)),
    () => group.settle((message) => without(cutOff)(message) && prng.chance(0.7)),
    () => group.take(() => prng.chance(0.2)),
    () => delivered.length > 0 && group.deliver(prng.pick(delivered.slice(-100))),
    () => {
      if (prng.chance(0.3)) cutOff = prng.range(-1, members);
      group.pass(prng.range(0, 50));
    },
  ];
  for (let step = 0; step < 300 && group.replicas.every(({ state }) => state.nextEpochSlot === 0); step++) {
    prng.pick(steps)(prng.range(0, members));
    group.check();
  }
  return group.ahead;
}

const test = suite('property: vote notices');

test('every learned slot is chosen, and lies below the read index of the newest leader', async () => {
  let ahead = 0;
  const property = fc.property(fc.constantFrom(3, 3, 3, 5), fc.noShrink(fc.nat()), (members, seed) => {
    ahead += play(members, new Prng(seed));
  });
  await fc.assert(property, { numRuns: effort(100, 1500) });
  assert.ok(ahead > 500, `a follower was ahead of its leader at ${ahead} checks`);
});

test('L10, P25: a notice is sent exactly if the caller is fit and the last lease read is a second old', async () => {
  const property = fc.property(fc.nat(2 * NOTICE_PAUSE_MS), fc.boolean(), (afterMs, isBurdened) => {
    const group = new NoticeGroup();
    group.act(0, ({ notices }) => notices.onLeaseRead());
    group.pass(afterMs);
    group.replicas[1].inputs.setBurdened(isBurdened);
    assert.is(group.write().length > 0, afterMs >= NOTICE_PAUSE_MS && !isBurdened);
  });
  await fc.assert(property, { numRuns: 30 });
});

test('P28: whichever votes are lost, one heartbeat round lets the leader commit all that it has announced', async () => {
  const property = fc.property(fc.array(fc.boolean(), { minLength: 1, maxLength: 40 }), (losses) => {
    const group = new NoticeGroup();
    for (const isLost of losses) {
      group.write();
      group.settle((one) => without(2)(one) && !(isLost && one[M.M_KIND] === M.ACCEPTED));
      group.take();
    }
    group.act(0, (replica) => replica.beginReadRound());
    group.settle(without(2));
    assert.equal(group.commits, [losses.length, losses.length, 0]);
  });
  await fc.assert(property, { numRuns: 30 });
});

test.run();
