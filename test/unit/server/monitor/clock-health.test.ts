import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Verdict } from '../../../../src/api/status/overview.ts';
import { ALERTS } from '../../../../src/cli/manifests/alerts.ts';
import { CLOCK_OFFSET_MS_MAX, compareClocks, withClocks } from '../../../../src/server/monitor/clock-health.ts';

const test = suite('server/monitor/clock-health');
const HEALTHY: Verdict = { level: 'ok', title: 'Serving', text: '', voting: 3, needed: 2, problems: [] };
const nodesOf = (seconds: (number | undefined)[]) =>
  seconds.map((offset, at) => ({
    name: `node ${at + 1}`,
    ...(offset !== undefined && { clockOffsetMs: 1000 * offset }),
  }));

const CASES: [offsets: (number | undefined)[], problems: string, metrics: number[]][] = [
  [[0], '', []],
  [[0, 3], '', [-3, 0]],
  [[0, 1, -1], '', [0, 1, -1]],
  [[0, 0, 600], 'the clock of node 3 is 10 minutes ahead', [0, 0, 600]],
  [[0, 4, 4], 'the clock of node 1 is 4 seconds behind', [-4, 0, 0]],
  [
    [0, 7200, 0, -259_200, 0],
    'the clock of node 2 is 2 hours ahead, the clock of node 4 is 3 days behind',
    [0, 7200, 0, -259_200, 0],
  ],
  [[0, 90], 'the clocks of node 1 and node 2 differ by 90 seconds', [-90, 90]],
  [[0, undefined, -40], 'the clocks of node 1 and node 3 differ by 40 seconds', [40, -40]],
  [[0, 10, 30], 'the clocks of node 1, node 2 and node 3 differ by up to 30 seconds', [-30, -20, 30]],
  [[0, 0, 9, 9], 'the clocks of node 1, node 2, node 3 and node 4 differ by up to 9 seconds', [-9, -9, 9, 9]],
];

for (const [offsets, problems, metrics] of CASES)
  test(`the offsets ${offsets} give: ${problems || 'no problem'}`, () => {
    const verdict = withClocks(HEALTHY, nodesOf(offsets), 0);
    assert.equal(
      [verdict.level, verdict.title],
      problems === '' ? ['ok', 'Serving'] : ['warn', `Serving, ${problems}`],
    );
    assert.is(verdict.problems.map(({ what }) => what).join(', '), problems);
    assert.equal(
      [...compareClocks(nodesOf(offsets)).offsetsMs.values()].map((ms) => ms / 1000),
      metrics,
    );
  });

test('a clock does not hide an outage', () => {
  assert.is(withClocks({ ...HEALTHY, level: 'bad' }, nodesOf([0, 90]), 0).level, 'bad');
});

test('the alert has the limit of the summary', () => {
  assert.match(
    ALERTS.find(({ name }) => name === 'SynodClockOff')?.expression ?? '',
    new RegExp(`> ${CLOCK_OFFSET_MS_MAX / 1000}$`),
  );
});

test.run();
