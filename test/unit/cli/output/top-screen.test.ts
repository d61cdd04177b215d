import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Overview } from '../../../../src/api/status/overview.ts';
import { screenOf } from '../../../../src/cli/output/top-screen.ts';
import { SCENES, watchScene } from '../../../support/monitor-scenes.ts';

const SIZE = { width: 80, height: 30, hasColour: false };

const draw = (name: string, size = SIZE): string[] => {
  const monitor = watchScene(SCENES[name] ?? {}, Date.now());
  return screenOf(monitor.overview as Overview, monitor.past, size).split('\n');
};

const test = suite('cli/output/top-screen');

test('the first line is the health summary, and every line fits the terminal', () => {
  assert.is(draw('healthy')[0], '✓ Serving');
  assert.is(draw('node-down')[0], '! Serving without node 3');
  for (const name of Object.keys(SCENES)) {
    for (const [width, height] of [
      [80, 30],
      [20, 5],
      [1, 1],
    ] as const) {
      const lines = draw(name, { width, height, hasColour: false });
      assert.ok(lines.length <= height && lines.every((line) => line.length <= width), `${name} at ${width}`);
    }
  }
});

test('the summary and the advice are wrapped, and lose no word', () => {
  for (const name of ['no-quorum', 'node-down', 'disk-full']) {
    const { text, problems } = watchScene(SCENES[name], Date.now()).overview as Overview;
    const shown = draw(name).join('').replaceAll('  ', ' ');
    for (const words of [text, ...problems.map(({ why }) => why)]) assert.ok(shown.includes(words), words);
  }
});

test("a removed node's figures are not labelled as another node's", () => {
  const { overview, past } = watchScene({}, Date.now());
  assert.match(screenOf(overview as Overview, past, SIZE), /^at node 1$/m);
  assert.match(screenOf({ ...(overview as Overview), isRemoved: true }, past, SIZE), /^at this node$/m);
});

test('the suggested command has its own line', () => {
  assert.ok(draw('node-down').some((line) => /^ {4}on 10.0.0.3: nc -vz 10.0.0.3 \d+$/.test(line)));
});

test('the screen shows call latency and the latency of each stage', () => {
  const lines = draw('healthy');
  const at = lines.findIndex((one) => one.startsWith('latency'));
  assert.match(lines[at] ?? '', /p50 1\.40 {2}p99 2\.\d\d$/);
  assert.match(lines[at + 1] ?? '', /ring 0\.05 {2}log 0\.42 {2}quorum 0\.18 {2}apply 0\.01 {2}reply 0\.02$/);
});

test('a row has a cell per shard, and many shards share cells', () => {
  const row = draw('healthy').find((line) => line.startsWith('node 1')) as string;
  assert.match(row, /█··█··█··█··█··█$/);
  assert.ok((draw('many-shards').find((line) => line.startsWith('node 4')) as string).length <= 80);
});

test('control characters in a name from another machine are removed', () => {
  const monitor = watchScene({ members: { 1: { name: 'a\x1b[2Jb' } } }, Date.now());
  assert.not.ok(screenOf(monitor.overview as Overview, monitor.past, SIZE).includes('\x1b'));
});

test.run();
