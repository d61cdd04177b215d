import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Configuration } from '../../../../src/paxos/configuration.ts';
import * as M from '../../../../src/paxos/message.ts';
import { Quorums } from '../../../../src/paxos/quorum.ts';
import { type Compared, DivergenceError, DivergenceGuard } from '../../../../src/replica/group/divergence-guard.ts';

const test = suite('replica/group/divergence-guard');

const APPLIED = 20;
const TIMEOUT_TICKS = 10;

/** Member 0, whose digest at each watermark is that watermark. `voters` is a mask. */
function make(members = 3, voters = 2 ** members - 1, isLeader = false) {
  const sent: [to: number, purpose: number, watermark: number][] = [];
  const events: string[] = [];
  const ids = Array.from({ length: members }, (_, member) => member + 1);
  const configuration = new Configuration(1, ids, 0, new Quorums(members, undefined, undefined, voters));
  const state = { configuration, selfBit: 1, timing: { heartbeatTicks: 5, electionTimeoutTicks: TIMEOUT_TICKS } };
  const group = {
    appliedWatermark: APPLIED,
    applier: { knowsDigestAt: (watermark: number) => watermark <= APPLIED, digestAt: (watermark: number) => watermark },
    history: { send: (to: number, purpose: number, watermark: number) => sent.push([to, purpose, watermark]) },
    replica: { state, isLeader, quiescence: { recordActivity() {} } },
  };
  const guard = new DivergenceGuard(group as unknown as Compared, {
    ...{ onRole() {}, onCommit() {}, onApplied() {} },
    onOutvoted: (member, watermark) => events.push(`outvoted ${member} at ${watermark}`),
    onDispute: (watermark) => events.push(`dispute at ${watermark}`),
    onConfirmed: () => events.push('confirmed'),
  });
  const frame = (kind: number, from: number, watermark: number, epoch = 1): Float64Array =>
    Object.assign(new Float64Array(M.MESSAGE_FIELDS), {
      ...{ [M.M_KIND]: kind, [M.M_FROM]: from, [M.M_EPOCH]: epoch },
      ...{ [M.HEARTBEAT_APPLIED]: watermark, [M.HEARTBEAT_DIGEST]: watermark },
    });
  const hear = (from: number, watermark: number, isEqual: boolean, epoch = 1): void =>
    guard.onCompared(frame(M.HEARTBEAT_REPLY, from, watermark, epoch), isEqual);
  return { guard, sent, events, frame, hear };
}

const isDivergence = (error: unknown): boolean => error instanceof DivergenceError && error.slot === 10;

test('members that agree cause no doubt and no frame', () => {
  const { guard, sent, hear } = make();
  for (const member of [1, 2]) hear(member, 10, true);
  guard.onTick();
  assert.equal([guard.isInDoubt, sent], [false, []]);
});

test('after a mismatch all members are asked, and the doubt ends once a quorum agrees at that slot', () => {
  const { guard, sent, events, hear } = make();
  hear(2, 10, false);
  assert.equal(sent, [
    [2, M.HISTORY_DIGEST_ANSWER, 10],
    [1, M.HISTORY_DIGEST_QUERY, APPLIED],
    [2, M.HISTORY_DIGEST_QUERY, APPLIED],
  ]);
  hear(1, 9, true);
  assert.is(guard.isInDoubt, true);
  hear(1, 10, true);
  assert.equal([guard.isInDoubt, events], [false, ['outvoted 2 at 10', 'confirmed']]);
});

test('T22: a replica stops once the voters that do not differ are no quorum', () => {
  const { hear } = make(5);
  hear(1, 10, false);
  hear(2, 11, false);
  assert.throws(() => hear(3, 12, false), isDivergence);
});

test('a settled difference does not count toward a later one', () => {
  const { guard, hear } = make();
  hear(2, 10, false);
  hear(1, 10, true);
  hear(1, 15, false);
  assert.is(guard.isInDoubt, true);
});

test('an outvoted member that keeps running does not interrupt the leader again', () => {
  const { guard, events, hear } = make(3, 7, true);
  hear(2, 10, false);
  hear(1, 10, true);
  hear(2, 15, false);
  assert.equal([guard.isInDoubt, events.length], [false, 2]);
});

test('standbys cause no doubt, and a standby stops if it differs from the only voter', () => {
  const voter = make(3, 1);
  for (const member of [1, 2]) voter.hear(member, 10, false);
  assert.equal([voter.guard.isInDoubt, voter.events], [false, ['outvoted 1 at 10', 'outvoted 2 at 10']]);
  assert.throws(() => make(3, 2).hear(1, 10, false), isDivergence);
});

test('a member of another epoch is not counted', () => {
  const { guard, hear } = make();
  hear(1, 10, false, 2);
  assert.is(guard.isInDoubt, false);
});

test('a doubt that lasts is reported once, and the members are asked again', () => {
  const { guard, sent, events, hear } = make();
  hear(2, 10, false);
  sent.length = 0;
  for (let tick = 0; tick < 5 * TIMEOUT_TICKS; tick++) guard.onTick();
  assert.equal([events, sent.length], [['dispute at 10'], 20]);
});

test('a query is answered for its own watermark, or for the last applied one if it is ahead', () => {
  const { guard, sent, frame } = make();
  for (const watermark of [10, 30])
    guard.onFrame(Object.assign(frame(M.HISTORY, 1, watermark), { [M.HISTORY_PURPOSE]: M.HISTORY_DIGEST_QUERY }));
  assert.equal(sent, [
    [1, M.HISTORY_DIGEST_ANSWER, 10],
    [1, M.HISTORY_DIGEST_ANSWER, APPLIED],
  ]);
});

test('a replica that had diverged is in doubt until a quorum agrees at the recorded slot', () => {
  const { guard, events, hear } = make();
  guard.requireConfirmation(15);
  hear(1, 14, true);
  assert.is(guard.isInDoubt, true);
  hear(1, 15, true);
  assert.equal([guard.isInDoubt, events], [false, ['confirmed']]);
});

test.run();
