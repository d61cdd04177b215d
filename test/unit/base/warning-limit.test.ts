import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { recurringWarnings, WarningLimit } from '../../../src/base/warning-limit.ts';

const test = suite('base/warning-limit');

test('a kind is admitted once, however much time passes', () => {
  const limit = new WarningLimit(2, 10);
  assert.equal(
    [0, 1, 1000].map((nowMs) => limit.admits('a', '', nowMs)),
    [true, false, false],
  );
});

test('a flood holds back only its own source, and only for one period', () => {
  const limit = new WarningLimit(2, 10);
  for (const startMs of [0, 10, 500]) {
    const admitted = ['a', 'b', 'c', 'd'].map((kind) => limit.admits(kind + startMs, 'flooded', startMs));
    assert.equal(admitted, [true, true, false, false]);
    assert.not(limit.admits('bug', 'flooded', startMs + 9));
    assert.ok(limit.admits('bug', `other ${startMs}`, startMs));
  }
  assert.ok(limit.admits('bug', 'flooded', 510));
});

test('a recurring warning is shown again after five seconds, and at most 256 are shown in that time', () => {
  const recent = recurringWarnings();
  const admits = (kind: string, nowMs: number): boolean => recent.admits(kind, '', nowMs);
  assert.equal([admits('a', 0), admits('a', 0), admits('b', 0), admits('a', 4999)], [true, false, true, false]);
  assert.ok(admits('a', 5000));
  assert.is(Array.from({ length: 300 }, (_, index) => admits(`${index}`, 5000)).filter(Boolean).length, 255);
});

test.run();
