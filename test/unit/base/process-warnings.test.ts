/** Which warnings reach `process.emitWarning`. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ProcessWarnings } from '../../../src/base/process-warnings.ts';
import { Reporter } from '../../../src/coordinator/reporter.ts';
import { processWarningsOf } from '../../support/process-warnings.ts';

const test = suite('base/process-warnings');

test('a warning is shown once, even if it recurs with other numbers and names', async () => {
  const warnings = new ProcessWarnings();
  const shown = await processWarningsOf(() => {
    for (const [shard, name] of ['a', 'b"c', 'd'].entries())
      warnings.emit(`Shard ${shard} lost ${JSON.stringify(name)}.`);
    warnings.emit('The disk is full.');
  });
  assert.equal(shown, ['Shard 0 lost "a".', 'The disk is full.']);
});

test('a flood of different warnings pauses after a hundred, but hides no problem of a cluster', async () => {
  const flood = (emit: (text: string) => void) =>
    processWarningsOf(() => {
      for (let i = 1; i <= 300; i++) emit('x'.repeat(i));
    });
  const warnings = new ProcessWarnings();
  assert.is((await flood((text) => warnings.emit(text))).length, 100);
  assert.is((await flood(new Reporter(undefined, () => {}).warn)).length, 300);
});

test.run();
