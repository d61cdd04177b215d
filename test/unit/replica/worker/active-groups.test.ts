/** Groups that are quiet are left alone until something comes for them. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { AWAKE_AT_START, QUIESCE_FACTOR } from '../../../../src/base/limits.ts';
import { ActiveGroups } from '../../../../src/replica/worker/active-groups.ts';
import type { GroupRunner } from '../../../../src/replica/worker/group-runner.ts';
import { WORKER_WORDS } from '../../../../src/rings/layout.ts';
import { GroupDoorbell, WakeupBitmap } from '../../../../src/rings/wakeup-bitmap.ts';

function make() {
  const block = new SharedArrayBuffer(WORKER_WORDS * 4);
  const groups = [0, 1, 2].map((groupId) => ({
    groupId,
    isRunning: true,
    turn: { skipped: 0, request: () => {} },
    /** What it says each time that it is asked; the last word holds. */
    quiet: [false],
    isQuiet(): boolean {
      return this.quiet.length > 1 ? (this.quiet.shift() as boolean) : this.quiet[0];
    },
    driver: {
      replica: {
        quiescence: { onUnquiesced: () => {}, startQuiesced: () => {} },
        state: { isQuiesced: false, leaderHint: 1 },
        isLeader: false,
      },
    },
  }));
  const attention = new ActiveGroups(groups as unknown as GroupRunner[], new WakeupBitmap(block));
  /** A group is left alone at the tick after the one that told of it. */
  const release = (): void => {
    attention.release();
    attention.release();
  };
  const active = (): number[] => attention.active.map(({ groupId }) => groupId).sort();
  return { block, groups, attention, active, release };
}

const test = suite('replica/worker/active-groups');

test('a quiesced group is skipped until it is activated, records activity, or a client writes', () => {
  const { block, groups, attention, active, release } = make();
  for (const group of groups) group.quiet = [true];
  release();
  assert.equal(active(), []);
  attention.activate(groups[0] as unknown as GroupRunner);
  groups[1]?.driver.replica.quiescence.onUnquiesced();
  new GroupDoorbell(new Int32Array(block), 2, { ring: () => true }).ring();
  assert.equal(active(), [0, 1]);
  attention.poll();
  assert.equal(active(), [0, 1, 2]);
});

test('a group that quiesces at once updates its status before it is deactivated', () => {
  const { groups, attention, active, release } = make();
  for (const group of groups) group.quiet = [true];
  release();
  attention.activate(groups[0] as unknown as GroupRunner);
  attention.activate(groups[1] as unknown as GroupRunner, true);
  attention.release();
  assert.equal(active(), [0], 'the other one only had its tick');
  attention.release();
  assert.equal(active(), []);
});

test('a write to a lane just before deactivation is not missed', () => {
  const { block, groups, attention, active } = make();
  groups[1].quiet = [true];
  attention.release();
  groups[1].isQuiet = () => {
    new GroupDoorbell(new Int32Array(block), 1, { ring: () => true }).ring();
    return true;
  };
  attention.release();
  assert.equal(active(), [0, 2]);
  attention.poll();
  assert.equal(active(), [0, 1, 2]);
});

test('a stopped group is no longer active', () => {
  const { groups, attention, active } = make();
  (groups[1] as (typeof groups)[0]).isRunning = false;
  attention.release();
  attention.activate(groups[1] as unknown as GroupRunner);
  assert.equal(active(), [0, 2]);
});

test('groups start quiesced and wake a few at a time, as do those that lose their leader', () => {
  const woken: number[] = [];
  const groups = Array.from({ length: 2 * AWAKE_AT_START }, (_, groupId) => {
    const replica = {
      quiescence: { onUnquiesced: () => {}, wake: () => {}, startQuiesced: () => {} },
      state: { isQuiesced: false, leaderHint: -1 },
    };
    replica.quiescence.startQuiesced = () => {
      replica.state.isQuiesced = true;
    };
    replica.quiescence.wake = () => {
      woken.push(groupId);
      replica.state.isQuiesced = false;
      replica.state.leaderHint = 0;
      replica.quiescence.onUnquiesced();
    };
    return {
      groupId,
      isRunning: true,
      turn: { skipped: 0 },
      isQuiet: () => replica.state.isQuiesced,
      driver: { replica },
    };
  });
  const attention = new ActiveGroups(groups as unknown as GroupRunner[]);
  const release = (): void => {
    attention.release();
    attention.release();
  };
  release();
  assert.is(attention.active.length, AWAKE_AT_START);
  attention.wake();
  assert.equal(woken, [], 'those that are awake already count');
  for (const { driver } of groups.slice(0, AWAKE_AT_START)) {
    driver.replica.state.leaderHint = 0;
    driver.replica.state.isQuiesced = true;
  }
  release();
  attention.wake();
  assert.equal(
    woken,
    Array.from({ length: AWAKE_AT_START }, (_, n) => AWAKE_AT_START + n),
  );
  for (const { driver } of groups) driver.replica.state.isQuiesced = true;
  release();
  (groups[7] as (typeof groups)[0]).driver.replica.state.leaderHint = -1;
  attention.wake();
  assert.is(woken.length, AWAKE_AT_START, 'once');
  attention.resetWakeScan();
  attention.wake();
  assert.is(woken.at(-1), 7);
});

test('every quiesced group is visited once in REST_FACTOR ticks', () => {
  const { attention } = make();
  const counts = Array.from({ length: QUIESCE_FACTOR }, () => attention.countPhases());
  const due = counts.reduce((sum, count) => sum + count, 0);
  assert.is(due, attention.phases);
  assert.is(new Set(Array.from({ length: due }, () => attention.nextPhase())).size, due);
  assert.ok(counts.filter((count) => count > 0).length <= QUIESCE_FACTOR / 100, 'many at a time');
});

test('a quiesced group that blocks truncation is activated when the log has grown or is full', () => {
  const { groups, attention, active, release } = make();
  for (const group of groups) group.quiet = [true];
  Object.assign(groups[1], { snapshots: { isBlockingTruncation: () => true } });
  Object.assign(groups[2], { snapshots: { isBlockingTruncation: () => false } });
  const swept = (appendedPosition: number, isFull = false): number[] => {
    release();
    attention.sweep({ appendedPosition, firstPosition: 0, isFull });
    return active();
  };
  assert.equal([swept(4096), swept(1 << 22), swept(1 << 22), swept(1 << 22, true)], [[], [1], [], [1]]);
});

test('a swept group stays active through consecutive ticks until it has been executed', () => {
  const { groups, attention, active, release } = make();
  for (const group of groups) group.quiet = [true];
  release();
  const swept = Object.assign(groups[1], { snapshots: { isBlockingTruncation: () => true }, hasTicked: true });
  attention.sweep({ appendedPosition: 1 << 22, firstPosition: 0, isFull: false });
  release();
  assert.equal(active(), [1]);
  swept.hasTicked = false;
  attention.release();
  assert.equal(active(), []);
});

test.run();
