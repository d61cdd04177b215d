/** What stopped groups need is durable anew before the old records may go. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LOG_SEGMENT_BYTES } from '../../../../src/base/limits.ts';
import { makeBallot } from '../../../../src/paxos/ballot.ts';
import * as M from '../../../../src/paxos/message.ts';
import { isUndecided, StoppedGroups } from '../../../../src/replica/worker/stopped-groups.ts';
import { batchOf, DriverKit } from '../../../support/driver-kit.ts';

const BALLOT = makeBallot(1, 1);
const FAR = 3 * LOG_SEGMENT_BYTES;

/** A group with a few votes, on a log of its own. */
function make() {
  const kit = new DriverKit(1, 3);
  for (let slot = 0; slot < 5; slot++)
    kit.receive(M.ACCEPT, { from: 0, ballot: BALLOT, slot, commit: slot }, batchOf(`value ${slot}`));
  kit.flush();
  return { kit, log: kit.fixture.log, stopped: new StoppedGroups(kit.fixture.log) };
}

function workAll(stopped: StoppedGroups): void {
  while (stopped.work() > 0);
}

const test = suite('replica/worker/stopped-groups');

test('while no group has stopped, nothing is kept', () => {
  const { stopped } = make();
  assert.is(stopped.keptFrom, Number.POSITIVE_INFINITY);
  assert.not(stopped.isMoving);
});

test('S14: the old records are kept until the new ones are durable', () => {
  const { kit, log, stopped } = make();
  stopped.add(kit.driver, true);
  assert.is(stopped.keptFrom, log.firstPosition);
  const begin = log.appendedPosition;
  stopped.moveBehind(FAR, []);
  assert.ok(stopped.isMoving);
  workAll(stopped);
  assert.ok(log.appendedPosition > begin);
  assert.equal([stopped.keptFrom, stopped.isMoving], [log.firstPosition, true], 'appended, not durable');
  log.submit(true);
  assert.is(stopped.work(), 0, 'on its way');
  assert.is(stopped.keptFrom, log.firstPosition);
  kit.fixture.device.completeAll();
  log.poll();
  assert.is(stopped.work(), 1);
  assert.equal([stopped.keptFrom, stopped.isMoving], [begin, false]);
});

test('records are not rewritten to free less than a segment', () => {
  const { kit, log, stopped } = make();
  stopped.add(kit.driver, true);
  stopped.moveBehind(log.firstPosition + LOG_SEGMENT_BYTES - 1, []);
  assert.not(stopped.isMoving);
});

test('the votes of a group that cannot decide are rewritten, along with those of stopped groups', () => {
  const { kit, log, stopped } = make();
  const { driver } = kit;
  assert.not(isUndecided(driver), 'four slots are chosen, and in no snapshot');
  driver.replica.snapshotPublished(4, 100, 4);
  assert.ok(isUndecided(driver));
  const begin = log.appendedPosition;
  stopped.moveBehind(FAR, [driver]);
  workAll(stopped);
  assert.ok(driver.oldestNeeded() >= begin);
  kit.flush();
  workAll(stopped);
  assert.equal([stopped.keptFrom, stopped.isMoving], [Number.POSITIVE_INFINITY, false]);
  stopped.add(driver, true);
  stopped.moveBehind(driver.oldestNeeded() + LOG_SEGMENT_BYTES, [driver]);
  workAll(stopped);
  kit.flush();
  workAll(stopped);
  assert.ok(stopped.keptFrom > begin);
});

test('when another group stops, the whole log is kept until all stopped groups are rewritten again', () => {
  const { kit, log, stopped } = make();
  stopped.add(kit.driver, true);
  stopped.moveBehind(FAR, []);
  workAll(stopped);
  kit.flush();
  workAll(stopped);
  assert.ok(stopped.keptFrom > log.firstPosition);
  stopped.add(kit.driver, true);
  assert.is(stopped.keptFrom, log.firstPosition);
  stopped.moveBehind(FAR, []);
  assert.ok(stopped.isMoving);
});

test('the whole log is kept if the records that a group needs are unknown or unreadable', () => {
  for (const isWhole of [false, true]) {
    const { kit, log, stopped } = make();
    stopped.add(kit.driver, isWhole);
    if (isWhole) kit.driver.index.set(3, kit.driver.index.get(2));
    stopped.moveBehind(FAR, []);
    workAll(stopped);
    kit.flush();
    workAll(stopped);
    assert.equal([stopped.keptFrom, stopped.isMoving], [log.firstPosition, false]);
    stopped.moveBehind(FAR, []);
    assert.not(stopped.isMoving, 'it is not tried again');
  }
});

test.run();
