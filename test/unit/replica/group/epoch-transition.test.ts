/** What a start knows of epochs: from its log, and from a snapshot before it. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { firstMembers, type MemberSet, nextMembers, type WantedMember } from '../../../../src/paxos/member-set.ts';
import * as M from '../../../../src/paxos/message.ts';
import { configurationOf } from '../../../../src/replica/group/epoch-transition.ts';
import { recoverRecord } from '../../../../src/replica/group/recovery.ts';
import { KIND_EPOCH_MARK } from '../../../../src/storage/wal/format.ts';
import { batchOf, DriverKit } from '../../../support/driver-kit.ts';
import { open } from '../../../support/log-fixture.ts';

const wanted = (...ids: number[]): WantedMember[] =>
  ids.map((id) => ({ id, incarnation: 0, host: 'h', port: id, isVoter: id === 1 }));
const encode = (set: MemberSet): Uint8Array => new TextEncoder().encode(JSON.stringify(set));
const ASKED = nextMembers(firstMembers(wanted(1)), wanted(1, 2), 15) as MemberSet;
/** As the group tells it. */
const SECOND: MemberSet = { ...ASKED, since: 2 };

/** A member alone that has taken node 2 as a standby behind one command. */
function changed(): DriverKit {
  const kit = new DriverKit(0, 1);
  kit.lead();
  kit.propose(batchOf('a'));
  assert.ok(kit.driver.border.propose(encode(ASKED)));
  kit.flush();
  kit.flush();
  return kit;
}

/** The next life over the same medium. */
function restart({ fixture }: DriverKit): DriverKit {
  const again = open(fixture.medium);
  const kit = new DriverKit(0, 1, again);
  for (const record of again.records) recoverRecord(kit.driver, record);
  kit.driver.finishRecovery(0);
  return kit;
}

const test = suite('replica/group/epoch-transition');

test('the next epoch begins after a learned stop-sign, with its own kind of record', () => {
  const { driver, fixture } = changed();
  assert.equal([driver.replica.state.configuration.epoch, driver.border.members], [2, SECOND]);
  assert.is(driver.border.applied, undefined, 'nothing is applied yet');
  driver.applyChosen(9);
  assert.equal(driver.border.applied, SECOND);
  assert.ok(open(fixture.medium).records.some(({ kind, epoch }) => kind === KIND_EPOCH_MARK && epoch === 2));
});

test('M14: a start recovers its epoch from the records, and its members from the stop-sign', () => {
  const { driver } = restart(changed());
  const { configuration, firstSlot } = driver.replica.state;
  assert.equal([configuration.epoch, configuration.isVoter, configuration.peers, firstSlot], [2, true, 0b10, 2]);
  driver.applyChosen(9);
  assert.equal(driver.border.applied, SECOND);
});

test('M13: if the log does not name the members, the replica does not vote until a snapshot does', () => {
  const kit = changed();
  kit.driver.applyChosen(9);
  const again = open(kit.fixture.medium);
  const { driver } = new DriverKit(0, 1, again);
  for (const record of again.records.filter(({ epoch }) => epoch === 2)) recoverRecord(driver, record);
  driver.finishRecovery(0);
  assert.equal(
    [driver.replica.state.configuration.isKnown, driver.replica.state.configuration.isVoter],
    [false, false],
  );
  driver.startFrom(3, 100, SECOND);
  const { configuration, firstSlot } = driver.replica.state;
  assert.equal([configuration.isVoter, firstSlot, driver.border.applied], [true, 2, SECOND]);
});

test('M13: a snapshot of a later epoch ends the current epoch, and voids the votes above it', () => {
  const kit = new DriverKit(0, 3);
  kit.driver.finishRecovery(0);
  const set: MemberSet = { ...SECOND, epoch: 4, since: 30 };
  kit.driver.install(40, 100, set);
  const { state } = kit.driver.replica;
  const { configuration, commitWatermark, window, firstSlot } = state;
  assert.equal([configuration.epoch, commitWatermark, window.nextSlot, firstSlot], [4, 40, 40, 30]);
  assert.equal(kit.driver.border.members, set);
});

test('M13: sends that wait for the disk are dropped when a snapshot starts a later epoch', () => {
  const kit = new DriverKit(0, 3);
  kit.driver.finishRecovery(0);
  const vote = { from: 1, ballot: 700, slot: 45 };
  kit.receive(M.ACCEPT, vote, batchOf('void'));
  kit.receive(M.FETCH_VOTE, { ...vote, aux: 700 });
  kit.driver.install(40, 100, { ...SECOND, epoch: 4, since: 30 });
  kit.flush();
  assert.equal(kit.transport.take(), []);
});

test('a member set determines the role of a node', () => {
  assert.equal(
    [1, 2, 3].map((id, place) => {
      const { isMember, isVoter } = configurationOf(SECOND, place, id);
      return [isMember, isVoter];
    }),
    [
      [true, true],
      [true, false],
      [false, false],
    ],
  );
});

test.run();
