/** A waiter is woken by applied slots, and misses none that follow its mark. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ApplySignals } from '../../../../src/coordinator/calls/apply-signals.ts';
import { STATUS_WATCHED_WORD, STATUS_WORDS } from '../../../../src/rings/layout.ts';
import { StatusWriter } from '../../../../src/rings/status-block.ts';
import { until } from '../../../support/until.ts';

const test = suite('coordinator/calls/apply-signals');

test('a wait ends when a slot is applied before or during it, or when it is interrupted', async () => {
  const block = new SharedArrayBuffer(4 * STATUS_WORDS);
  const [signals, writer] = [new ApplySignals([[block]]), new StatusWriter(block)];
  const { signal } = new AbortController();
  const mark = signals.mark(0);
  writer.setApplied(1, 0);
  await signals.wait(0, mark, signal);
  for (const cause of [() => writer.setApplied(2, 0), () => signals.interruptAll()]) {
    let isWoken = false;
    void signals.wait(0, signals.mark(0), signal).then(() => (isWoken = true));
    await new Promise(setImmediate);
    assert.equal([isWoken, new Int32Array(block)[STATUS_WATCHED_WORD]], [false, 1]);
    cause();
    await until(() => isWoken);
  }
});

test.run();
