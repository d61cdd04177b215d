/** How long a reading of a stalled shard's time holds, and when it is passed on. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { RULES_14, RULES_15 } from '../../../../src/base/rules.ts';
import { HEARTBEAT, M_KIND, MESSAGE_FIELDS, STATUS_REPLY } from '../../../../src/paxos/message.ts';
import { OPENING_TAG, tagOfTerm, writeBatchHeader } from '../../../../src/replica/apply/batch-header.ts';
import { stampBatch, stampDowntime } from '../../../../src/replica/apply/calendar-stamp.ts';
import { StalledTime } from '../../../../src/replica/group/stalled-time.ts';
import { BATCH_HEADER_BYTES } from '../../../../src/rings/layout.ts';

const NONE = -1;

class Member {
  appliedWatermark = 0;
  readonly applier = { logTimeMs: 0, dueMs: 1e9, version: { rules: RULES_15 } };
  readonly replica = { isLeader: false, state: { leadershipSerial: 1 } };
  readonly lastService = { ageMs: 0 };
  readonly time: StalledTime;

  constructor(ms: Float64Array) {
    this.time = new StalledTime({ ms, read: () => {} }, this);
  }

  get downMs(): number {
    return this.time.downMsMax(NONE);
  }

  /** Applies an ordinary batch, or an opening if `downMs` is given. */
  apply(logTimeMs: number, downMs?: number): void {
    const words = new Int32Array(16);
    writeBatchHeader(words, 0, downMs === undefined ? tagOfTerm(1) : OPENING_TAG, logTimeMs);
    const length = stampBatch(words, 0, BATCH_HEADER_BYTES, 1.8e12);
    stampDowntime(words, 0, length, downMs ?? 0);
    this.applier.logTimeMs = Math.max(this.applier.logTimeMs, logTimeMs);
    this.time.onApplied(this.appliedWatermark, words, 0, length);
    this.appliedWatermark += 1;
  }

  frameBefore(kind: number): Float64Array | undefined {
    const frame = new Float64Array(MESSAGE_FIELDS).with(M_KIND, kind);
    if (!this.time.precedes(frame)) return undefined;
    this.time.fill(frame);
    return frame;
  }
}

/** A leader and a follower that have applied nothing for `stallMs`, and the frame that the follower has got. */
function stalled(stallMs: number, owedMs = 0) {
  const ms = Float64Array.of(500);
  const [leader, follower] = [new Member(ms), new Member(ms)];
  leader.replica.isLeader = true;
  leader.time.onOpen(owedMs);
  ms[0] += stallMs;
  const frame = leader.frameBefore(HEARTBEAT) as Float64Array;
  if (frame !== undefined) follower.time.onFrame(frame);
  return { ms, leader, follower, frame };
}

const test = suite('replica/group/stalled-time');

test('only a stalled shard in which something waits sends the frame, and none beside 0.14', () => {
  assert.is(stalled(2000).frame, undefined);
  const { leader, frame } = stalled(20_000);
  assert.ok(frame);
  leader.applier.dueMs = Number.POSITIVE_INFINITY;
  assert.is(leader.frameBefore(HEARTBEAT), undefined);
  assert.ok(leader.frameBefore(STATUS_REPLY));
  leader.applier.version.rules = RULES_14;
  assert.is(leader.frameBefore(STATUS_REPLY), undefined);
});

test('a slot that is chosen late counts from its own log time, and a current one ends the reading', () => {
  const { follower } = stalled(20_000);
  assert.is(follower.downMs, 19_000);
  follower.apply(5000);
  assert.is(follower.downMs, 14_000);
  follower.apply(19_000);
  assert.is(follower.downMs, NONE);
});

test("an opening's downtime is taken off, and the rest ends with the next ordinary slot", () => {
  const { ms, follower } = stalled(20_000);
  follower.apply(0, 12_000);
  ms[0] += 3000;
  assert.is(follower.downMs, 10_000);
  follower.apply(1);
  assert.is(follower.downMs, NONE);
});

test('a frame from before an opening or a snapshot is ignored', () => {
  const ends = [(member: Member) => member.apply(0, 0), (member: Member) => void (member.appliedWatermark += 5)];
  for (const end of ends) {
    const { follower, frame } = stalled(20_000);
    end(follower);
    follower.apply(1);
    follower.time.onFrame(frame);
    assert.is(follower.downMs, NONE);
  }
});

test('a member that is behind takes off only the openings that the reading lacks', () => {
  const { ms, follower } = stalled(20_000);
  const restarted = new Member(ms);
  follower.apply(0, 5000);
  restarted.time.onFrame(follower.frameBefore(STATUS_REPLY) as Float64Array);
  restarted.apply(0, 5000);
  assert.equal([follower.downMs, restarted.downMs], [14_000, 14_000]);
});

test('the time that an opening took is passed on until the calendar that names it is applied', () => {
  const { leader, follower } = stalled(0, 20_000);
  assert.is(follower.downMs, 19_000);
  for (const member of [leader, follower]) member.apply(0);
  assert.equal([leader.frameBefore(HEARTBEAT), follower.downMs], [undefined, NONE]);
});

test.run();
