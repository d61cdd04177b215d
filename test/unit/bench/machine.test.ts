import { availableParallelism } from 'node:os';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import {
  disturbanceBetween,
  FOREIGN_PERCENT_MAX,
  parseChildSeconds,
  parseProcStat,
  parseWrittenBytes,
  STEAL_PERCENT_MAX,
} from '../../../bench/harness/machine.ts';
import { threadTimes, usedBetween } from '../../../bench/harness/thread-time.ts';
import { predict } from '../../../bench/suites/model/scaling.ts';

const test = suite('bench machine');

test('CPU times are parsed from the first line of /proc/stat', () => {
  const text = 'cpu  10 1 20 300 4 5 6 7 0 0\ncpu0 1 1 1 1 1 1 1 1 0 0\n';
  assert.equal(parseProcStat(text), { all: 353, busy: 42, steal: 7 });
});

test('text in another format gives no reading', () => {
  assert.is(parseProcStat(''), null);
  assert.is(parseProcStat('cpu  1 2 3\n'), null);
});

test('a run with high steal time is marked as disturbed', () => {
  const before = { all: 0, busy: 0, steal: 0 };
  const limit = disturbanceBetween(before, { all: 100, busy: 20, steal: STEAL_PERCENT_MAX }, 0, 1);
  assert.is(limit.disturbed, false);
  const beyond = disturbanceBetween(before, { all: 100, busy: 20, steal: STEAL_PERCENT_MAX + 1 }, 0, 1);
  assert.is(beyond.disturbed, true);
  assert.is(beyond.stealPercent, STEAL_PERCENT_MAX + 1);
});

test('a run beside busy processes is disturbed', () => {
  const before = { all: 0, busy: 0, steal: 0 };
  assert.is(disturbanceBetween(before, { all: 100, busy: FOREIGN_PERCENT_MAX, steal: 0 }, 0, 1).disturbed, false);
  assert.is(disturbanceBetween(before, { all: 100, busy: FOREIGN_PERCENT_MAX + 1, steal: 0 }, 0, 1).disturbed, true);
});

test('CPU time of this process does not count as foreign load', () => {
  const cores = availableParallelism();
  const ticks = { all: 100, busy: 75, steal: 0 };
  const { foreignCpuPercent } = disturbanceBetween({ all: 0, busy: 0, steal: 0 }, ticks, cores / 4, 1);
  assert.is(foreignCpuPercent, 50);
});

test('without readings, the disturbance is unknown', () => {
  assert.equal(disturbanceBetween(null, null, 2, 1), {
    cpuSeconds: 2,
    stealPercent: null,
    foreignCpuPercent: null,
    disturbed: null,
  });
});

test("CPU time of exited children counts as the benchmark's own, whatever the process is called", () => {
  assert.is(parseChildSeconds('7 (a) b) S 1 7 7 0 -1 4194304 90 80 0 0 11 12 230 20 20 0 1'), 2.5);
  assert.is(parseChildSeconds(''), 0);
});

test('a disk is found by its device numbers, and reports the sectors written', () => {
  const text =
    ' 254      16 vdb 1 2 3 4 5 6 7 8\n 254       1 vda1 1 2 3 4 5 6 70 8\n 259     257 nvme9n1 1 2 3 4 5 6 2 8\n';
  const written = [0xfe01, 0x110301, 0x2a].map((device) => parseWrittenBytes(text, device));
  assert.equal(written, [70 * 512, 2 * 512, null]);
});

test.run();

// Predictions follow from the cost of a command by thread.
const scalingTest = suite('bench scaling');

scalingTest('the predicted limit is the CPU count, or else the busiest thread unless it can be replicated', () => {
  const cost = { allNs: 800, callerNs: 200, workerNs: 160 };
  assert.equal(predict(cost, 2), { perSecond: 2.5e6, spreadPerSecond: 2.5e6, stops: 'processors' });
  assert.equal(predict(cost, 16), { perSecond: 5e6, spreadPerSecond: 20e6, stops: 'caller' });
  assert.is(predict({ ...cost, workerNs: 400 }, 16).stops, 'worker');
});

scalingTest('CPU time is reported per thread if the system provides it', () => {
  const before = threadTimes();
  if (before.size === 0) return;
  assert.ok(usedBetween(before, threadTimes()).own >= 0);
  assert.equal(
    usedBetween(
      new Map([[1, 5]]),
      new Map([
        [process.pid, 7],
        [1, 6],
        [2, 3],
      ]),
    ),
    { own: 7, others: [3, 1] },
  );
});

scalingTest.run();
