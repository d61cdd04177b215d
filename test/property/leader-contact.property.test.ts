/**
 * Compares a leader's heartbeat rounds with a list of all responses: Q2 (confirmed rounds), Q3 (contact), Q5 (payloads)
 * and X5 (read requests that wait for a round).
 */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Prng } from '../../src/base/prng.ts';
import { LeaderHeartbeat } from '../../src/paxos/leader-heartbeat.ts';
import { Lease } from '../../src/paxos/lease.ts';
import { HEARTBEAT_REPLY, READ_INDEX } from '../../src/paxos/message.ts';
import { DEPTH, READ_BY_ROUND, ReadIndex } from '../../src/paxos/read-index.ts';
import { LEADER } from '../../src/paxos/replica-state.ts';
import { drain, LEASE, makeState, message, TIMING } from '../support/core.ts';

const MEMBERS = 5;
const QUORUM = 3;
const BALLOT = 5;

type Step = readonly [verb: 'round' | 'answer' | 'time' | 'question' | 'again', member: number, count: number];

const step: fc.Arbitrary<Step> = fc.tuple(
  fc.constantFrom('round', 'answer', 'answer', 'answer', 'time', 'question', 'again'),
  fc.integer({ min: 1, max: MEMBERS - 1 }),
  fc.nat(30),
);

function make() {
  const state = makeState(0, MEMBERS);
  state.promisedBallot = BALLOT;
  state.role = LEADER;
  const contact = new LeaderHeartbeat(state, new Lease(state, LEASE));
  contact.reset();
  return { state, contact, reads: new ReadIndex(state, new Prng(1)) };
}

class Ledger {
  rounds = 0;
  tick = 0;
  first = 0;
  confirmed = 0;
  readonly newest = new Array<number>(MEMBERS).fill(0);
  readonly heardAt = new Array<number>(MEMBERS).fill(0);
  /** For each member, the rounds that its oldest read requests and its newest one wait for. */
  readonly waiting = new Map<number, number[]>();

  ask(member: number, round: number): void {
    this.waiting.set(member, [...(this.waiting.get(member) ?? []).slice(0, DEPTH - 1), round]);
  }

  /** Returns the members whose read requests can now be answered, with one entry per request. */
  settle(): number[] {
    const members: number[] = [];
    for (const [member, rounds] of [...this.waiting].sort(([a], [b]) => a - b)) {
      const open = rounds.filter((round) => round > this.confirmed);
      for (let n = open.length; n < rounds.length; n++) members.push(member);
      if (open.length > 0) this.waiting.set(member, open);
      else this.waiting.delete(member);
    }
    return members;
  }

  answer(member: number, round: number): void {
    this.heardAt[member] = this.tick;
    this.newest[member] = Math.max(this.newest[member], round);
    const ranked = [...this.newest].sort((a, b) => b - a);
    this.confirmed = Math.max(this.confirmed, ranked[QUORUM - 1]);
  }

  reset(): void {
    this.first = this.rounds;
    this.confirmed = this.rounds;
    this.newest.fill(0);
    this.heardAt.fill(this.tick);
    this.waiting.clear();
  }

  /** Members in contact, this one included. */
  get heard(): number {
    return this.heardAt.filter((at, m) => m === 0 || this.tick - at <= TIMING.electionTimeoutTicks).length;
  }
}

const test = suite('property: leader-contact');

test('Q2, Q3, X5: a quorum that answers a heartbeat round or a later one confirms it, contact lasts one timeout, and reads wait for their round', async () => {
  let confirmations = 0;
  let replies = 0;
  await fc.assert(
    fc.property(fc.array(step, { minLength: 20, maxLength: 120 }), (steps) => {
      const { state, contact, reads } = make();
      const ledger = new Ledger();
      for (const [verb, member, count] of steps) {
        if (verb === 'time') {
          ledger.tick += count;
          state.tick += count;
        } else if (verb === 'round') {
          ledger.rounds += 1;
          ledger.answer(0, contact.beginRound(BALLOT));
        } else if (verb === 'answer') {
          const round = Math.max(0, ledger.rounds - (count % 4));
          ledger.answer(member, round);
          contact.onReply(member, round, false);
        } else if (verb === 'again') {
          if (count % 10 !== 0) continue;
          contact.reset();
          reads.clear();
          ledger.reset();
        } else {
          ledger.rounds += 1;
          const round = contact.beginRound(BALLOT);
          ledger.answer(0, round);
          ledger.ask(member, round);
          reads.onRequest(message(READ_INDEX, { from: member, slot: READ_BY_ROUND, aux: 1, aux2: 1 }), 0, round);
        }
        drain(state.outbox);
        assert.is(contact.confirmedRound, ledger.confirmed, 'Q2');
        assert.is(contact.hasQuorum(), ledger.heard >= QUORUM, 'Q3');
        reads.onConfirmed(contact.confirmedRound);
        const answered = drain(state.outbox).map(({ to }) => to);
        assert.equal(
          answered,
          ledger.settle().map((member) => 1 << member),
          'X5',
        );
        confirmations += ledger.confirmed > ledger.first ? 1 : 0;
        replies += answered.length;
      }
    }),
    { numRuns: 300 },
  );
  assert.ok(confirmations > 300 && replies > 100, `${confirmations} confirmations, ${replies} replies`);
});

test("Q5: the leader keeps each member's newest vote payload, in whatever order responses arrive", async () => {
  const answers = fc.array(fc.tuple(fc.integer({ min: 1, max: MEMBERS - 1 }), fc.integer({ min: 1, max: 20 })));
  await fc.assert(
    fc.property(answers, (rounds) => {
      const { state, contact } = make();
      for (let round = 1; round <= 20; round++) contact.beginRound(BALLOT);
      drain(state.outbox);
      const newest = new Array<number>(MEMBERS).fill(0);
      for (const [from, round] of rounds) {
        newest[from] = Math.max(newest[from], 100 * round + from);
        contact.onAnswer(message(HEARTBEAT_REPLY, { from, aux: round, length: 100 * round + from }));
        assert.equal([...state.payloads.slice(0, MEMBERS)], newest);
      }
    }),
  );
});

test('Q6: responses to commit notices confirm no round and give no lease', async () => {
  await fc.assert(
    fc.property(fc.array(fc.nat(MEMBERS - 1)), (senders) => {
      const { state, contact } = make();
      for (const from of senders) {
        if (from === 0) contact.beginRound(BALLOT);
        else contact.sendNotice();
        const [{ aux }] = drain(state.outbox);
        if (from > 0) contact.onAnswer(message(HEARTBEAT_REPLY, { from, aux }));
        assert.equal([contact.confirmedRound, contact.lease.holds()], [0, false]);
      }
    }),
  );
});

test.run();
