import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { HEARTBEAT_APPLIED, M_COMMIT, M_FROM, MESSAGE_FIELDS } from '../../../../src/paxos/message.ts';
import { Quorums } from '../../../../src/paxos/quorum.ts';
import { FirstCatchUp, WorkerCatchUp } from '../../../../src/replica/pacing/first-catch-up.ts';
import { GroupProgress } from '../../../../src/replica/pacing/group-progress.ts';
import { LeaderPacer } from '../../../../src/replica/pacing/leader-pacer.ts';
import { WorkHistory } from '../../../../src/replica/pacing/work-history.ts';

const test = suite('replica/pacing');

const SILENT = -1;

/** A leader that applies one slot of 10 ms in each tick unless it is held, and followers with the given speeds. */
function makeLeader(members = 3, voters = 2 ** members - 1, lacksSlots = false) {
  const [clockMs, usedMs, reply] = [new Float64Array(1), new Float64Array(2), new Float64Array(MESSAGE_FIELDS)];
  const applied = Array.from({ length: members }, () => 0);
  const quorums = new Quorums(members, undefined, undefined, voters);
  const configuration = { nodeIds: [...applied], peers: 2 ** members - 2, quorums };
  const state = { configuration, selfBit: 1, timing: { electionTimeoutTicks: 40 }, roundTripsUs: [...applied] };
  const group = new GroupProgress({ isLeader: true, state: state as never }, clockMs);
  const pacer = new LeaderPacer(clockMs, usedMs);
  return (ms: number, speeds: number[], isLoaded = true) => {
    const before = applied[0];
    for (let tick = 0; tick < ms / 10; tick++) {
      clockMs[0] += 10;
      for (const [i, speed] of speeds.entries()) {
        if (speed === SILENT) continue;
        applied[i + 1] = Math.min(applied[0], applied[i + 1] + speed);
        [reply[M_FROM], reply[HEARTBEAT_APPLIED]] = [i + 1, Math.floor(applied[i + 1])];
        reply[M_COMMIT] = lacksSlots ? reply[HEARTBEAT_APPLIED] : applied[0];
        if (tick % 5 === 0) group.onReply(reply);
      }
      pacer.onTick(group);
      if (pacer.holds() || !isLoaded) continue;
      group.history.totalMs[0] = usedMs[0] += 10;
      group.history.onApplied(++applied[0]);
    }
    const workMs = 10 * (applied[0] - before);
    const backlogsMs = applied.slice(1).map((slot) => 10 * (applied[0] - slot));
    return { rate: workMs / ms, lostMs: ms - workMs, backlogsMs, pacedBy: pacer.pacedBy, leftBehind: pacer.leftBehind };
  };
}

test('a majority, and every voter that is half as fast, keeps a small backlog at its full speed', async () => {
  const speed = fc.constantFrom(0.1, 0.3, 0.5, 0.7, 0.9, 1);
  await fc.assert(
    fc.property(fc.array(speed, { minLength: 1, maxLength: 4 }), (speeds) => {
      const run = makeLeader(speeds.length + 1);
      const ofMajority = speeds.toSorted((a, b) => b - a)[Math.ceil(speeds.length / 2) - 1];
      const pace = Math.min(ofMajority, ...speeds.filter((one) => one >= 0.5));
      run(10_000, speeds);
      const { rate, backlogsMs } = run(20_000, speeds);
      assert.ok(Math.abs(rate - pace) < 0.05, `${rate}`);
      for (const [i, ms] of backlogsMs.entries()) assert.ok(speeds[i] < pace || ms < 600, `${backlogsMs}`);
    }),
    { numRuns: 40 },
  );
});

test('a standby, a silent voter and one behind a slow link are not awaited', () => {
  assert.is(makeLeader(3, 0b111, true)(10_000, [1, 0.6]).lostMs, 0);
  assert.is(makeLeader(4, 0b0111)(10_000, [1, 1, 0.6]).lostMs, 0);
  const run = makeLeader();
  run(1000, [1, 1]);
  assert.is(run(5000, [1, SILENT]).lostMs, 0);
});

test('a far slower voter delays the leader once, and is awaited again when it is faster', () => {
  const run = makeLeader();
  const first = run(5000, [1, 0.1]);
  assert.ok(first.lostMs <= 1000);
  assert.equal([first.pacedBy, first.leftBehind], [0, 0b100]);
  assert.is(run(60_000, [1, 0.1], false).leftBehind, 0);
  assert.is(run(5000, [1, 0.1]).lostMs, 0);
  const recovered = run(60_000, [1, 0.8]);
  assert.equal([recovered.pacedBy, recovered.leftBehind], [0b100, 0]);
  assert.ok(recovered.backlogsMs[1] < 500);
});

test('a voter that is half as fast catches up while the leader keeps a third of its rate', () => {
  const run = makeLeader();
  run(3000, [1, SILENT]);
  for (let i = 0; i < 30; i++) assert.ok(run(2000, [1, 0.5]).rate > 1 / 3);
  assert.ok(run(10, [1, 0.5]).backlogsMs[1] < 500);
});

test('a needed voter sets the pace despite its backlog, and lets a few commands pass if it stalls', () => {
  const run = makeLeader();
  run(60_000, [1, 0.2]);
  run(1000, [SILENT, 0.2]);
  const { rate } = run(5000, [SILENT, 0.2]);
  assert.ok(rate > 0.15 && rate <= 0.2, `${rate}`);
  run(3000, [SILENT, 0]);
  const stalled = run(5000, [SILENT, 0]).rate;
  assert.ok(stalled > 0 && stalled < 0.03, `${stalled}`);
});

test('the history estimates the work behind any slot, although the cost of slots changes', () => {
  const history = new WorkHistory();
  const totals = [0];
  for (let slot = 1; slot <= 20_000; slot++) {
    totals.push((history.totalMs[0] += slot % 3000 < 1500 ? 0.1 : 30));
    history.onApplied(slot);
  }
  for (let slot = 0; slot < 20_000; slot += 97)
    assert.ok(Math.abs(history.msFrom(slot) / (history.totalMs[0] - totals[slot]) - 1) < 0.3, `slot ${slot}`);
  history.restart(30_000);
  history.totalMs[0] += 8;
  history.onApplied(30_001);
  assert.equal(
    [30_001, 29_991].map((slot) => Math.round(history.msFrom(slot))),
    [0, 80],
  );
});

/** A replica starts 20 s behind. Returns how its catch-up ends, and after how many seconds. */
function catchUp(speed: number, leaderRate: number, isBusy = false) {
  const first = new FirstCatchUp(new WorkerCatchUp());
  for (let nowMs = 0; nowMs < 600_000; nowMs += 10) {
    const applied = speed * nowMs;
    const result = first.observe({ nowMs, applied, head: 20_000 + leaderRate * nowMs, logTimeMs: applied, isBusy });
    if (result !== 'pending') return [result, Math.round(nowMs / 1000)];
  }
  return ['pending'];
}

test('a started replica waits while it gets closer, and gives up otherwise', () => {
  assert.equal(catchUp(1, 0), ['caughtUp', 20]);
  assert.equal(catchUp(0.1, 0), ['caughtUp', 200]);
  assert.equal(catchUp(1, 0.5), ['caughtUp', 40]);
  assert.equal(catchUp(1, 1), ['gaveUp', 45], 'the leader does not slow down');
  assert.equal(catchUp(0.1, 1), ['gaveUp', 10]);
  assert.equal(catchUp(0, 0), ['gaveUp', 10]);
  assert.equal(catchUp(0, 1, true), ['pending'], 'a snapshot is arriving');
});

/** Each shard of a worker is `[lag, speed, leaderRate]`. Returns the second at which the first one gives up. */
function firstToGiveUp(shards: number[][]) {
  const worker = new WorkerCatchUp();
  const pending = new Map(shards.map((shard) => [new FirstCatchUp(worker), shard]));
  for (let nowMs = 0; nowMs < 600_000; nowMs += 10)
    for (const [first, [lag, speed, leaderRate]] of pending) {
      const applied = speed * nowMs;
      const result = first.observe({
        nowMs,
        applied,
        head: lag + leaderRate * nowMs,
        logTimeMs: applied,
        isBusy: false,
      });
      if (result === 'gaveUp') return Math.round(nowMs / 1000);
      if (result === 'caughtUp') pending.delete(first);
    }
  return undefined;
}

test('first rounds of shards that fall back do not prolong the wait', () => {
  assert.is(firstToGiveUp([1000, 3000, 5000, 7000].map((lag) => [lag, 0.2, 1])), 10);
});

test('a busy shard may fall back while another one gets closer', () => {
  const busy = [20_000, 0.2, 1];
  const caughtUpAfter16s = [8000, 1, 0.5];
  assert.is(firstToGiveUp([busy, caughtUpAfter16s]), 30);
  const caughtUpAfter38s = [8000, 1, 0.8];
  assert.is(firstToGiveUp([busy, caughtUpAfter38s]), 50);
});

test.run();
