/** What an application adds to elections and votes: a veto (`canLead`) that goes from member to member, and payloads. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { FOLLOWER, type ReplicaState } from '../../src/paxos/replica-state.ts';
import { type FaultMix, MODERATE_FAULTS, NO_FAULTS } from './faults.ts';
import type { SimMember } from './sim-member.ts';
import { Simulator } from './simulator.ts';

/** Ticks for which a veto and the payloads stay as they are. */
const TERM_TICKS = 300;
const TERMS = 6;
const TICKS = TERMS * TERM_TICKS;
/** A payload names its term and its member. */
const PER_TERM = 16;

const replicasOf = (members: readonly SimMember[]) =>
  members.flatMap(({ index, life }) => (life?.groups ?? []).map(({ driver }) => ({ index, replica: driver.replica })));

/** Each term forbids who leads at its beginning. The last veto stays while all is healed. */
class Application {
  /** Terms that ended under another leader, and those of them in which it had heard the newest payload of all. */
  moved = 0;
  heard = 0;
  #term = 0;
  #vetoed = -1;
  /** Who was seen to follow under the present veto: a candidacy from before it may still be won. */
  readonly #barred = new Set<ReplicaState>();

  onTick(tick: number, members: readonly SimMember[]): void {
    if (tick % TERM_TICKS === 0 && tick <= TICKS) this.#nextTerm(members);
    for (const { index, replica } of replicasOf(members)) {
      const { state } = replica;
      const payload = this.#term * PER_TERM + index;
      if (state.payload !== payload) replica.quiescence.recordActivity();
      state.payload = payload;
      state.mayLead = index !== this.#vetoed;
      if (!state.mayLead && state.role === FOLLOWER) this.#barred.add(state);
      if (this.#barred.has(state)) assert.is(state.role, FOLLOWER, `member ${index} stands against its veto`);
      const isOwn = (word: number, from: number): boolean => word === 0 || word % PER_TERM === from;
      assert.ok(state.payloads.every(isOwn), `member ${index} holds a payload that its sender never attached`);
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
  const runs = Array.from({ length: 6 }, (_, index) => run(index + 1, MODERATE_FAULTS));
  assert.ok(
    runs.some(({ heard }) => heard > 0),
    'leaders moved, and heard payloads',
  );
});

test.run();
