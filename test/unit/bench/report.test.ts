/** The table of the default run, the comparison with a saved run, and the page. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Row } from '../../../bench/harness/row.ts';
import { spreadPercent } from '../../../bench/harness/statistics.ts';
import { headlineTable } from '../../../bench/report/headline-table.ts';
import { pageOf } from '../../../bench/report/page.ts';
import { plotsOf } from '../../../bench/report/plots.ts';
import { comparisonTable, onePerCase, readRun, saveRun, verdict } from '../../../bench/report/saved-run.ts';

const test = suite('bench report');

const row = (figures = {}): Row => ({
  ...{ name: 'bench', ok: true, suite: 'headline', case: 'put-alone', setup: 'One process', title: 'put' },
  ...{ opsPerSecond: 1000, p50Us: 552, p99Us: 1234, spreadPercent: 4, shards: 4 },
  ...{ floor: 'disk', floorPerSecond: 2000, floorTimes: 0.5 },
  ...figures,
});

test('the spread leaves out the best and the worst of five or more rounds', () => {
  assert.equal([[100], [90, 110], [1, 95, 100, 105, 900]].map(spreadPercent), [undefined, 10, 5]);
});

test('the table has a column for a peer that ran, a note for one that did not, and a line for a failure', () => {
  const peers = { cRaftTimes: 3.456, redisMissing: 'it is not installed' };
  const lines = headlineTable([
    row(peers),
    row({ ...peers, opsPerSecond: 1_412_345 }),
    row({ ok: false, error: 'no disk' }),
  ]);
  assert.equal(lines.slice(1, 6), [
    '       per second  median  99th pct  spread  vs C raft  vs a baseline',
    'One process',
    '  put       1,000  552 µs   1.23 ms   ± 4 %     3.46 ×  0.50 × the bare disk',
    '  put   1,410,000  552 µs   1.23 ms   ± 4 %     3.46 ×  0.50 × the bare disk',
    '  put: FAILED: no disk',
  ]);
  assert.equal(
    lines.filter((line) => line.includes('Redis')),
    ['Redis is optional and was left out, because it is not installed'],
  );
});

test('a difference within the noise is none', () => {
  const against = (opsPerSecond: number, spread: number) =>
    verdict(row(), row({ opsPerSecond, spreadPercent: spread }));
  assert.is(against(1090, 0), 'none (the noise is 10 %)');
  assert.is(against(1200, 20), 'none (the noise is 24 %)');
  assert.is(against(1200, 4), '20 % faster');
  assert.is(against(500, 20), '50 % slower');
  assert.is(verdict(row({ opsPerSecond: null }), row({ opsPerSecond: null, p50Us: 276 })), '100 % faster');
});

test('repeated runs are one row, with the spread between them', () => {
  const [merged, ...rest] = onePerCase([1300, 700, 1000].map((opsPerSecond) => row({ opsPerSecond })));
  assert.equal([merged.opsPerSecond, merged['spreadPercent'], rest], [1000, 30, []]);
  assert.is(onePerCase([row(), row({ ok: false }), row()])[0].ok, false);
});

test('a comparison names new cases, changed settings and a host that changed', () => {
  const now = [row({ opsPerSecond: 500, shards: 8, floorPerSecond: 1000 }), row({ case: 'get' })];
  const text = comparisonTable([row()], now, 'a.jsonl').join('\n');
  assert.match(text, /put-alone: put +1,000\/s +500\/s +50 % slower\nget: put +- +1,000\/s +not in the saved run/);
  assert.match(text, /shards from 4 to 8\.\n.*floors ran at 0\.50 ×/);
});

test('a saved run is read back, also as a shell redirected it, and any other file is refused', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'synod-bench-test-'));
  const file = join(directory, 'run.jsonl');
  try {
    saveRun(file, [row()]);
    assert.equal(await readRun(file), [row()]);
    writeFileSync(file, `\ufeff> synod bench\r\n\r\n${readFileSync(file, 'utf8').trim()}\r\n`, 'utf16le');
    assert.equal(await readRun(file), [row()]);
    writeFileSync(file, '{}');
    assert.match(await readRun(file).then(String, String), /has no results/);
  } finally {
    rmSync(directory, { recursive: true });
  }
});

test('each plot takes its figures from its own cases', () => {
  const curve = row({ suite: 'calls', case: 'latency', at10PerSecond: 70, at10P50Us: 1000, at10P99Us: 3000 });
  const rows = [row({ cRaftPerSecond: 300 }), curve, row({ suite: 'shards', case: 'shards-4', opsPerSecond: 9 })];
  const offered = { at50Offered: 0.5, at200Offered: 1.4, baseAt200Offered: 2 };
  const served = { at50Goodput: 0.5, at200Goodput: 0.9, baseAt200Goodput: 0 };
  rows.push(row({ suite: 'overload', case: 'small-puts', ...offered, ...served }));
  rows.push(row({ suite: 'replicated', case: 'put-3', postgresPerSecond: 40 }));
  rows.push(row({ suite: 'tenants', case: 'memory-4x2', sqlitePerSecond: 50 }));
  const points = plotsOf(rows).map(({ config }) =>
    JSON.parse(JSON.stringify(config)).data.datasets.map(({ data }: { data: unknown }) => data),
  );
  const goodput = [
    [
      { x: 0.5, y: 0.5 },
      { x: 1.4, y: 0.9 },
    ],
    [{ x: 2, y: 0 }],
  ];
  assert.equal(points, [
    [[1000], [300], [2000]],
    [[{ x: 70, y: 1 }], [{ x: 70, y: 3 }]],
    [[9]],
    goodput,
    [[1000], [40]],
    [[1000], [50]],
  ]);
});

test("the page loads nothing else, and a user's text stays text", () => {
  const name = '</script><b>';
  const page = pageOf([row({ setup: name })], [name]);
  assert.not.match(page, /<\/script><b>|<script src|sourceMappingURL/);
  assert.is(page.match(/<canvas id/g)?.length, 1);
  assert.is(page.match(/did not measure/g)?.length, 5);
});

test.run();
