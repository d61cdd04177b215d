/**
 * Tests the application's hooks into elections and votes: a veto on leadership (`canLead`) that moves from member to
 * member, and vote payloads.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { FOLLOWER } from '../../src/paxos/replica-state.ts';
import type { ReplicaView } from '../../src/paxos/replica-view.ts';
import { type FaultMix, MODERATE_FAULTS, NO_FAULTS } from './faults.ts';
import type { SimMember } from './sim-member.ts';
import { Simulator } from './simulator.ts';

/** The length in ticks of one "term" of this test, during which the veto and the payloads do not change. */
const TERM_TICKS = 300;
const TERMS = 6;
const TICKS = TERMS * TERM_TICKS;
/** A payload is `term * PER_TERM + member`, so that it identifies both. */
const PER_TERM = 16;

const replicasOf = (members: readonly SimMember[]) =>
  members.flatMap(({ index, life }) => (life?.groups ?? []).map(({ driver }) => ({ index, replica: driver.replica })));

/**
 * At the start of each term, forbids the current leader to lead. The last veto stays in force while the faults are
 * healed.
 */
class Application {
  /**
   * `moved` counts the terms that ended with a leader other than the vetoed member, and `heard` those in which that
   * leader had every peer's newest payload.
   */
  moved = 0;
  heard = 0;
  #term = 0;
  #vetoed = -1;
  /**
   * The vetoed replicas that have been seen as followers, and so must stay followers. Until then, a campaign from
   * before the veto may still succeed.
   */
  readonly #barred = new Set<ReplicaView>();

  onTick(tick: number, members: readonly SimMember[]): void {
    if (tick % TERM_TICKS === 0 && tick <= TICKS) this.#nextTerm(members);
    for (const { index, replica } of replicasOf(members)) {
      const { state } = replica;
      const payload = this.#term * PER_TERM + index;
      if (state.payload !== payload) replica.inputs.setLeaderPolicy(state.preferred, index !== this.#vetoed);
      replica.inputs.setPayload(payload);
      if (!state.mayLead && state.role === FOLLOWER) this.#barred.add(state);
      if (this.#barred.has(state)) assert.is(state.role, FOLLOWER, `member ${index} stands against its veto`);
      const isOwn = (word: number, from: number): boolean => word === 0 || word % PER_TERM === from;
      assert.ok(
        Array.from(state.payloads).every(isOwn),
        `member ${index} holds a payload that its sender never attached`,
      );
    }
  }

  #nextTerm(members: readonly SimMember[]): void {
    const leader = replicasOf(members).find(({ replica }) => replica.isLeader);
    if (leader !== undefined && this.#vetoed >= 0 && leader.index !== this.#vetoed) {
      const { payloads } = leader.replica.state;
      const others = members.filter(({ index }) => index !== leader.index);
      this.moved += 1;
      if (others.every(({ index }) => payloads[index] === this.#term * PER_TERM + index)) this.heard += 1;
    }
    this.#term += 1;
    this.#vetoed = leader?.index ?? this.#vetoed;
    this.#barred.clear();
  }
}

function run(seed: number, faults: FaultMix): Application {
  const application = new Application();
  const shape = { seed, ticks: TICKS, replicas: seed % 3 === 0 ? 5 : 3, clients: 2, nodes: seed % 2 === 0 };
  const onTick = application.onTick.bind(application);
  const { violation } = new Simulator({ ...shape, swarm: false, faults, onTick }).run();
  assert.is(violation, '', `seed ${seed}: ${violation}`);
  return application;
}

const test = suite('sim vetoes');

test('without faults, every veto moves the leadership, and the next leader receives every vote payload', () => {
  const { moved, heard } = run(1, NO_FAULTS);
  assert.equal([moved, heard], [TERMS - 1, TERMS - 1]);
});

test('under faults an ineligible member never campaigns, and the others make progress', () => {
  const runs = Array.from({ length: 6 }, (_, index) => run(index + 1, { ...MODERATE_FAULTS, nodeInput: 0 }));
  assert.ok(
    runs.some(({ heard }) => heard > 0),
    'leaders moved, and heard payloads',
  );
});

test.run();
