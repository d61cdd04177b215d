/** Fetching and serving chosen values. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Acceptor } from '../../../src/paxos/acceptor.ts';
import { makeBallot } from '../../../src/paxos/ballot.ts';
import { CatchUp, FAR_SLOTS, SKIPPED_SLOTS_MIN, SNAPSHOT_BYTES_PER_SLOT } from '../../../src/paxos/catch-up.ts';
import { BASE_COST_MAX, FetchPace, SLOT_COST, SPEED_UP } from '../../../src/paxos/fetch-pace.ts';
import { FETCH_SLOTS_MAX } from '../../../src/paxos/fetch-window.ts';
import { Learner } from '../../../src/paxos/learner.ts';
import { ACCEPT, FETCH, FETCH_VOTE, LEARNED } from '../../../src/paxos/message.ts';
import { drain, makeState, message } from '../../support/core.ts';

function make() {
  const state = makeState();
  return { state, acceptor: new Acceptor(state), catchUp: new CatchUp(state) };
}

const test = suite('paxos/catch-up');

test('K1, I14: serves chosen slots only, and a bounded number', () => {
  const { state, catchUp } = make();
  state.window.advance(100);
  catchUp.onFetch(message(FETCH, { slot: 90, aux: 200 }));
  const served = drain(state.outbox);
  assert.equal(
    served.map(({ slot }) => slot),
    Array.from({ length: 10 }, (_, i) => 90 + i),
  );
  catchUp.onFetch(message(FETCH, { slot: 0, aux: 100 }));
  assert.is(state.outbox.count, FETCH_SLOTS_MAX);
});

test('K1, K3: below the truncation point the newest snapshot is offered', () => {
  const { state, catchUp } = make();
  state.window.advance(100);
  catchUp.published(70, 1234, 50);
  catchUp.onFetch(message(FETCH, { slot: 49, aux: 60 }));
  assert.equal(
    drain(state.outbox).map(({ kind, slot, aux }) => [kind, slot, aux]),
    [['SNAPSHOT_OFFER', 70, 1234]],
  );
});

test('K4: what is not in a snapshot, or not chosen, is not truncated', () => {
  const { state, catchUp } = make();
  state.window.advance(100);
  assert.throws(() => catchUp.published(50, 1, 51), /K4/);
  assert.throws(() => catchUp.published(101, 1, 0), /a new snapshot must lie between/);
  catchUp.published(60, 1, 40);
  catchUp.published(80, 1, 30);
  assert.equal([state.truncationPoint, state.snapshotWatermark], [40, 80]);
});

test('K7: if the newest snapshot is damaged an older one is offered, and the truncation point stays', () => {
  const { state, catchUp } = make();
  state.window.advance(100);
  catchUp.published(60, 10, 40);
  catchUp.published(80, 20, 40);
  assert.throws(() => catchUp.withdrawn(81, 1), /K7/);
  catchUp.withdrawn(60, 10);
  assert.equal([state.truncationPoint, state.snapshotWatermark, state.snapshotBytes], [40, 60, 10]);
  catchUp.onFetch(message(FETCH, { slot: 39, aux: 60 }));
  assert.equal(
    drain(state.outbox).map(({ kind, slot, aux }) => [kind, slot, aux]),
    [['SNAPSHOT_OFFER', 60, 10]],
  );
  catchUp.withdrawn(0, 0);
  catchUp.onFetch(message(FETCH, { slot: 39, aux: 60 }));
  assert.is(state.outbox.count, 0);
});

test('K5, K6: a snapshot advances the replica, and keeps the promise and later votes', () => {
  const { state, catchUp } = make();
  state.promisedBallot = 7;
  state.window.occupy(30);
  state.window.recorded[30] = 1;
  state.window.voteBallot[30] = 7;
  catchUp.install(20, 99);
  assert.equal([state.commitWatermark, state.truncationPoint, state.snapshotWatermark], [20, 20, 20]);
  assert.equal([state.promisedBallot, state.window.voteBallot[30]], [7, 7]);
  assert.throws(() => catchUp.install(20, 99), /K5/);
});

test('a marker carries the hard state under its own sequence', () => {
  const { state, catchUp } = make();
  state.promisedBallot = 7;
  state.window.advance(100);
  catchUp.published(70, 1, 50);
  const sequence = catchUp.mark();
  const [mark] = drain(state.outbox);
  assert.equal(
    [mark?.op, mark?.ballot, mark?.slot, mark?.commit, mark?.sequence],
    ['PERSIST_MARK', 7, 50, 100, sequence],
  );
});

test('K8: a replica without progress asks the member that is furthest ahead', () => {
  const { state, catchUp } = make();
  catchUp.note(1, 3);
  catchUp.note(2, 7);
  for (let n = 0; n < 20 && state.outbox.count === 0; n++) {
    state.tick += 1;
    catchUp.onTick();
  }
  const [fetch] = drain(state.outbox);
  assert.equal([fetch?.kind, fetch?.to, fetch?.slot, fetch?.aux], ['FETCH', 0b100, 0, 7]);
});

test('K9: a member that does not answer is asked again only after all others that are ahead', () => {
  const { state, catchUp } = make();
  catchUp.note(1, 5);
  catchUp.note(2, 3);
  const asked: number[] = [];
  for (let n = 0; n < 100; n++) {
    state.tick += 1;
    catchUp.onTick();
    asked.push(...drain(state.outbox).map(({ to }) => to));
  }
  assert.equal(asked.slice(0, 4), [0b10, 0b100, 0b10, 0b100]);
});

/** A member that is `behind` slots behind one at `way` ticks each way; gives the ticks until it is not, and how many values it got. */
function catchUpOver(
  way: number,
  behind: number,
  valueBytes: number,
  growth = 0,
  proposedBytes = 0,
): { ticks: number; values: number } {
  const { state, catchUp } = make();
  const learner = new Learner(state);
  const served: { slot: number; due: number }[] = [];
  let values = 0;
  catchUp.note(1, behind);
  const serve = (): void => {
    for (const { kind, slot, aux } of drain(state.outbox))
      if (kind === 'FETCH') for (let s = slot; s < aux; s++) served.push({ slot: s, due: state.tick + 2 * way });
  };
  while (state.commitWatermark < catchUp.commitOf(1) - FAR_SLOTS * Math.sign(growth) && state.tick < 100_000) {
    state.tick += 1;
    catchUp.note(1, behind + growth * state.tick);
    for (let n = 0; n < growth; n++) catchUp.onAccept(message(ACCEPT, { length: proposedBytes }));
    for (; served.length > 0 && (served[0]?.due ?? 0) <= state.tick; values++) {
      const { slot } = served.shift() as { slot: number };
      const learned = message(LEARNED, { slot, commit: behind, length: valueBytes, crc: slot + 1 });
      learner.onLearned(learned);
      catchUp.onLearned(learned);
      serve();
    }
    catchUp.onTick();
    serve();
  }
  return { ticks: state.tick, values };
}

test('a distant member is asked for more at once, so that few round trips are needed', () => {
  const { ticks, values } = catchUpOver(30, 20_000, 300);
  assert.ok(ticks < 14 * 60, `${ticks} ticks`);
  assert.ok(values < 20_100, `${values} values for 20,000 slots`);
});

test('under load it fetches a few times what the group adds, at any distance', () => {
  for (const { way, growth, old, proposed, perTick } of [
    { way: 1, growth: 20, old: 300, proposed: 300, perTick: 20 * SPEED_UP },
    { way: 5, growth: 20, old: 300, proposed: 300, perTick: 20 * SPEED_UP },
    { way: 1, growth: 5, old: 30_000, proposed: 30_000, perTick: 5 * SPEED_UP },
  ]) {
    const { ticks, values } = catchUpOver(way, 30_000, old, growth, proposed);
    assert.ok(values / ticks > 0.85 * perTick && values / ticks < 1.05 * perTick, `${values} values in ${ticks} ticks`);
  }
});

test('a load that has fallen since the absence does not slow the catch-up down', () => {
  const ticksFor = (slots: number, bytes: number, slotsPerTick: number): number => {
    const pace = new FetchPace();
    let tick = 0;
    for (let fetched = 0; fetched < slots + slotsPerTick * tick; tick++) {
      pace.onTick(Math.floor(slots + slotsPerTick * tick));
      for (; pace.allowance > 0 && Number.isFinite(pace.allowance); fetched++) {
        pace.onRequest(1);
        pace.onValue(bytes);
      }
    }
    return tick;
  };
  const fastest = (3000 * (SLOT_COST + 60_000)) / BASE_COST_MAX;
  const trickle = ticksFor(3000, 60_000, 0.2);
  assert.ok(trickle >= fastest && trickle < 1.1 * fastest, `${trickle} ticks`);
  // The backlog of 2,000 ticks at 230 slots each.
  for (const load of [1, 5, 10, 50]) assert.ok(ticksFor(460_000, 100, load) < 5000, `at ${load} slots per tick`);
});

test('K8: a large gap is fetched with several requests, each within the limit of one response', () => {
  const { state, catchUp } = make();
  const learner = new Learner(state);
  catchUp.note(1, 500);
  for (; state.outbox.count === 0; catchUp.onTick()) state.tick += 1;
  drain(state.outbox);
  const questions: number[][] = [];
  for (let slot = FETCH_SLOTS_MAX - 1; slot >= 0; slot--) {
    const learned = message(LEARNED, { slot, commit: 500, length: 8, crc: slot + 1 });
    learner.onLearned(learned);
    catchUp.onLearned(learned);
    for (const { kind, slot: first, aux } of drain(state.outbox)) if (kind === 'FETCH') questions.push([first, aux]);
  }
  assert.equal(questions, [
    [FETCH_SLOTS_MAX, 2 * FETCH_SLOTS_MAX],
    [2 * FETCH_SLOTS_MAX, 3 * FETCH_SLOTS_MAX],
  ]);
});

test('no value is sent twice because of a long round-trip time', () => {
  for (const way of [1, 4, 13, 30]) {
    const { values } = catchUpOver(way, 3000, 300);
    assert.ok(values < 3100, `${values} values for 3,000 slots at ${way} ticks`);
  }
});

test('K10: a probe is answered with its first slot, and never with a snapshot', () => {
  const { state, catchUp } = make();
  state.window.advance(100);
  catchUp.published(70, 1234, 50);
  for (const slot of [49, 50, 100]) catchUp.onFetch(message(FETCH, { slot, aux: slot }));
  assert.equal(
    drain(state.outbox).map(({ kind, slot }) => [kind, slot]),
    [['LEARNED', 50]],
  );
});

test('K11: a snapshot is offered beside the log if it is cheaper', () => {
  const offers = (skipped: number, bytes: number): number => {
    const { state, catchUp } = make();
    state.window.advance(100_000);
    catchUp.published(FAR_SLOTS - FETCH_SLOTS_MAX + skipped, bytes, 0);
    const sent = [];
    for (let slot = 0; slot < FAR_SLOTS; slot += FETCH_SLOTS_MAX) {
      catchUp.onFetch(message(FETCH, { slot, aux: slot + FETCH_SLOTS_MAX }));
      sent.push(...drain(state.outbox).map(({ kind }) => kind));
    }
    assert.is(sent.filter((kind) => kind === 'LEARNED').length, FAR_SLOTS);
    return sent.length - FAR_SLOTS;
  };
  const even = SKIPPED_SLOTS_MIN * SNAPSHOT_BYTES_PER_SLOT;
  assert.equal(
    [offers(SKIPPED_SLOTS_MIN, even), offers(SKIPPED_SLOTS_MIN, even + 1), offers(SKIPPED_SLOTS_MIN - 1, 1)],
    [1, 0, 0],
  );
});

test('K12: a snapshot is offered instead of the slots up to a version switch', () => {
  const { state, catchUp } = make();
  const answer = (slot: number) => {
    catchUp.onFetch(message(FETCH, { slot, aux: slot + 1 }));
    return drain(state.outbox).map(({ kind }) => kind);
  };
  state.window.advance(20);
  state.switchEnd = 10;
  assert.equal(answer(9), ['LEARNED']);
  catchUp.published(12, 1000, 0);
  assert.equal([answer(0), answer(9), answer(10)], [['SNAPSHOT_OFFER'], ['SNAPSHOT_OFFER'], ['LEARNED']]);
  catchUp.withdrawn(0, 0);
  assert.equal(answer(9), ['LEARNED']);
});

test('a replica that is far behind moves from the leader to a follower that answers its probe', () => {
  const { state, catchUp } = make();
  const learner = new Learner(state);
  const fetches = () =>
    drain(state.outbox).flatMap(({ kind, to, slot, aux }) => (kind === 'FETCH' ? [[to, slot, aux]] : []));
  state.leaderHint = 1;
  catchUp.note(1, 5000);
  catchUp.fetchNow();
  assert.equal(fetches(), [
    [0b010, 0, FETCH_SLOTS_MAX],
    [0b100, 0, 0],
  ]);
  catchUp.note(2, 4990);
  const asked = new Set<number>();
  for (const [from, slot] of [[2, 0], ...Array.from({ length: FETCH_SLOTS_MAX }, (_, slot) => [1, slot])]) {
    const learned = message(LEARNED, { from, slot, commit: 4990, length: 8, crc: slot + 1 });
    learner.onLearned(learned);
    catchUp.onLearned(learned);
    for (const [to] of fetches()) asked.add(to);
  }
  assert.equal([...asked], [0b100]);
});

test('nothing is fetched while no member is ahead', () => {
  const { state, catchUp } = make();
  for (let n = 0; n < 50; n++) {
    state.tick += 1;
    catchUp.onTick();
  }
  assert.is(state.outbox.count, 0);
});

test('K2: serves the value of the named vote, to the leader that it promised', () => {
  const { state, acceptor, catchUp } = make();
  const vote = makeBallot(1, 2);
  acceptor.onAccept(message(ACCEPT, { ballot: vote, slot: 0, length: 8, crc: 1 }));
  acceptor.promise(makeBallot(2, 2));
  drain(state.outbox);
  catchUp.onFetchVote(message(FETCH_VOTE, { ballot: makeBallot(2, 2), slot: 0, aux: vote }));
  assert.equal(
    drain(state.outbox).map(({ kind, length }) => [kind, length]),
    [['VOTE_VALUE', 8]],
  );
  catchUp.onFetchVote(message(FETCH_VOTE, { ballot: makeBallot(2, 2), slot: 0, aux: vote + 1 }));
  catchUp.onFetchVote(message(FETCH_VOTE, { ballot: makeBallot(1, 3), slot: 0, aux: vote }));
  assert.is(state.outbox.count, 0);
});

test('a vote that has been chosen since is served as learned', () => {
  const { state, catchUp } = make();
  state.window.advance(5);
  catchUp.onFetchVote(message(FETCH_VOTE, { slot: 3 }));
  assert.is(drain(state.outbox)[0]?.kind, 'LEARNED');
});

test.run();
