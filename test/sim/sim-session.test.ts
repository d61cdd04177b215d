/** Tests the checks on a resumed session, and how resuming decides the outcome of unanswered writes. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { LaneClient } from '../../src/coordinator/calls/lane-client.ts';
import { REPLY_SESSION_EXPIRED, REPLY_SESSIONS_FULL } from '../../src/rings/layout.ts';
import { History } from './history.ts';
import { SimSession } from './sim-session.ts';

const NAME = 7;
const lane = (isOpen: boolean, lastApplied = 0): LaneClient => ({ isOpen, lastApplied }) as LaneClient;
const unanswered = (value: number) => ({
  isRead: false,
  key: 1,
  value,
  invokedAt: 1,
  respondedAt: Number.POSITIVE_INFINITY,
});

/** Returns a session that is being resumed after two acknowledged writes and two unanswered ones. */
function interrupted() {
  const history = new History();
  const session = new SimSession(NAME, history);
  session.acknowledged = 2;
  session.end(lane(true), [unanswered(13), unanswered(14)]);
  session.resume();
  return { history, session };
}

const test = suite('sim session');

test('a resumed session must continue from the state in the log', () => {
  const session = new SimSession(NAME, new History());
  session.end(lane(false), []);
  assert.not(session.canResume);
  session.end(lane(true), []);
  assert.ok(session.canResume);
});

test('on resume, applied commands have taken effect and the others never will', () => {
  const { history, session } = interrupted();
  assert.is(session.look(lane(false), 8), '');
  assert.is(history.pending.length, 2);
  assert.is(session.look(lane(true, 3), 9), '');
  assert.equal(
    history.pending.map(({ value, respondedAt }) => [value, respondedAt]),
    [[13, 9]],
  );
  assert.is(session.acknowledged, 3);
});

test('acknowledged commands must not be forgotten, and unsent ones must not be applied', () => {
  assert.match(interrupted().session.look(lane(true, 1), 9), /after 2 was acknowledged/);
  assert.match(interrupted().session.look(lane(true, 5), 9), /4 was the last one sent/);
});

test('a session may be lost only to a rival client', () => {
  const { session } = interrupted();
  assert.not(session.mayBeLost(REPLY_SESSION_EXPIRED));
  session.end(lane(false), []);
  session.resume();
  assert.ok(session.mayBeLost(REPLY_SESSION_EXPIRED), 'the attempt of the life before may come yet');
  assert.not(session.mayBeLost(REPLY_SESSIONS_FULL));
  const { session: other } = interrupted();
  for (let life = 0; life < 2; life++) {
    assert.is(other.look(lane(true, 2), 9), '');
    assert.not(other.mayBeLost(REPLY_SESSION_EXPIRED));
    other.end(lane(true), []);
    other.resume();
  }
  assert.ok(other.mayBeLost(REPLY_SESSION_EXPIRED), 'a third attempt is one more than is remembered');
});

test.run();
