import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { WarningLimit } from '../../../src/base/warning-limit.ts';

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

test.run();
