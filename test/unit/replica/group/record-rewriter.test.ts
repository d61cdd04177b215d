/** What a stopped group needs is written anew; whatever part of it a power cut leaves, a start finds what it found before. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { makeBallot } from '../../../../src/paxos/ballot.ts';
import * as M from '../../../../src/paxos/message.ts';
import { Recovery } from '../../../../src/paxos/recovery.ts';
import type { GroupDriver } from '../../../../src/replica/group/driver.ts';
import { isMovable, RecordRewriter } from '../../../../src/replica/group/record-rewriter.ts';
import { recoverRecord } from '../../../../src/replica/group/recovery.ts';
import { KIND_LEARNED, KIND_MARK, KIND_VOTE } from '../../../../src/storage/wal/format.ts';
import { makeState, stateOf } from '../../../support/core.ts';
import { batchOf, DriverKit, GROUP } from '../../../support/driver-kit.ts';
import { type Kept, recover } from '../../../support/log-fixture.ts';
import type { TestMedium } from '../../../support/test-device.ts';

const FIRST = makeBallot(1, 1);
const SECOND = makeBallot(2, 3);
/** Slots below are in a snapshot; chosen; voted for. */
const TRUNCATED = 3;
const CHOSEN = 8;
const NEXT = 14;

/**
 * A follower that voted for slots up to NEXT: a no-op among them, the value of one replaced and of another confirmed in a higher ballot, one slot known
 * to be chosen behind a gap.
 */
function make(): DriverKit {
  const kit = new DriverKit(1, 3);
  const accept = (slot: number, ballot: number, commit: number, value: Uint8Array) =>
    kit.receive(M.ACCEPT, { from: ballot === FIRST ? 0 : 2, ballot, slot, commit }, value);
  for (let slot = 0; slot < NEXT; slot++)
    if (slot !== 10)
      accept(slot, FIRST, Math.min(slot, CHOSEN), slot === 5 ? new Uint8Array(0) : batchOf(`value ${slot}`));
  accept(9, SECOND, CHOSEN, batchOf('value 9'));
  accept(11, SECOND, CHOSEN, batchOf('another 11'));
  kit.receive(M.LEARNED, { from: 2, ballot: SECOND, slot: 12, commit: CHOSEN }, batchOf('chosen 12'));
  kit.driver.replica.snapshotPublished(TRUNCATED, 100, TRUNCATED);
  kit.flush();
  return kit;
}

/** What a start makes of records: the hard state, and the value and vote of every slot that is needed. */
function meaning(records: readonly Kept[]): unknown {
  const state = makeState();
  const values = new Map<number, string>();
  const at = new Map(records.map((record) => [record.position, record.value]));
  const driver = {
    groupId: GROUP,
    replica: { state, recovery: new Recovery(state) },
    recoverIndex: (slot: number, position: number) => values.set(slot, at.get(position) as string),
  };
  for (const record of records) recoverRecord(driver as unknown as GroupDriver, record);
  const { window, promisedBallot, commitWatermark, lastSequence } = state;
  const slots = [];
  for (let slot = TRUNCATED; slot < window.nextSlot; slot++) {
    const i = slot < window.base ? -1 : window.index(slot);
    // A chosen value is reported as such, whoever voted for it.
    const vote = i < 0 || window.learned[i] === 1 ? 'chosen' : window.voteBallot[i];
    slots.push([slot, vote, values.get(slot), i < 0 || window.recorded[i] === 1]);
  }
  return { promisedBallot, commitWatermark, lastSequence, slots };
}

function moveAll(kit: DriverKit): RecordRewriter {
  const mover = new RecordRewriter(kit.driver, kit.fixture.log);
  for (let turns = 0; !mover.work(); turns++) assert.ok(turns < 10, 'it comes to an end');
  return mover;
}

const behind = (medium: TestMedium, position: number): Kept[] =>
  recover(medium).records.filter((record) => record.position >= position);

const test = suite('replica/group/record-rewriter');

test('S14: the rewritten records alone recover the same state as the old ones', () => {
  const kit = make();
  const { log, medium } = kit.fixture;
  const before = meaning(recover(medium).records);
  const begin = log.appendedPosition;
  moveAll(kit);
  kit.flush();
  const moved = behind(medium, begin);
  assert.equal(meaning(moved), before);
  assert.is(moved[0]?.kind, KIND_MARK, 'the mark comes first');
  assert.is(moved[0]?.slot, TRUNCATED);
  assert.equal(
    moved.slice(1).map(({ slot, kind }) => [slot, kind]),
    [3, 4, 5, 6, 7, 8, 9, 11, 12, 13].map((slot) => [slot, slot < CHOSEN || slot === 12 ? KIND_LEARNED : KIND_VOTE]),
  );
});

test('any prefix of the rewritten records after the old ones recovers the same state', () => {
  const kit = make();
  const begin = kit.fixture.log.appendedPosition;
  moveAll(kit);
  moveAll(kit);
  kit.flush();
  const { records } = recover(kit.fixture.medium);
  const old = records.filter(({ position }) => position < begin);
  const expected = meaning(old);
  for (let count = old.length; count <= records.length; count++)
    assert.equal(meaning(records.slice(0, count)), expected, `${count - old.length} new records`);
});

test('a moved record is moved again from its new position', () => {
  const kit = make();
  const before = meaning(recover(kit.fixture.medium).records);
  const first = moveAll(kit);
  kit.flush();
  const begin = kit.fixture.log.appendedPosition;
  assert.ok(kit.driver.oldestNeeded() < begin);
  assert.is(moveAll(kit).bytes, first.bytes);
  assert.ok(kit.driver.oldestNeeded() >= begin);
  kit.flush();
  assert.equal(meaning(behind(kit.fixture.medium, begin)), before);
});

test('rewriting waits for space, and then resumes', () => {
  const kit = make();
  const { log } = kit.fixture;
  const before = meaning(recover(kit.fixture.medium).records);
  const begin = log.appendedPosition;
  const mover = new RecordRewriter(kit.driver, log);
  const { stage } = log;
  let room = 0;
  log.stage = (bytes: number) => (room-- > 0 ? stage.call(log, bytes) : -1);
  let turns = 0;
  for (; !mover.work(); turns++) room = 2;
  assert.is(turns, 6, 'a mark and ten slots, two at a time');
  kit.flush();
  assert.equal(meaning(behind(kit.fixture.medium, begin)), before);
});

test('a record that does not match the state of the group is rejected', () => {
  const kit = make();
  kit.driver.index.set(9, kit.driver.index.get(8));
  assert.throws(() => moveAll(kit), /must belong to this slot/);
});

test('a group that is mid-step, rejoining or without its state is not rewritten', () => {
  const { driver } = make();
  assert.ok(isMovable(driver));
  const { outbox } = driver.replica;
  const state = stateOf(driver.replica);
  state.onVotingEvent('loss');
  assert.not(isMovable(driver));
  state.onVotingEvent('verified');
  for (const field of ['isRestoring', 'lacksImage'] as const) {
    state[field] = true;
    assert.not(isMovable(driver), field);
    state[field] = false;
  }
  outbox.begin(0, 0, 0);
  assert.not(isMovable(driver));
});

test.run();
