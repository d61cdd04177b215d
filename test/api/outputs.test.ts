/** The commands still print the fields of the checked-in report, and the metrics still have its labels. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { missingLines } from './breaks.ts';
import { fieldsOf, labelsOf, observeOutputs, storedOutputs, UNOBSERVED } from './outputs.ts';
import { storedReports } from './reports.ts';

const test = suite('api/outputs');

test('the build has every field of --json and every label in the report', async () => {
  assert.equal(missingLines(storedOutputs(), await observeOutputs()), [], 'If that is intended, run `npm run api`.');
});

test('the report covers each command that has --json', () => {
  const commands = Array.from(storedReports().surface.matchAll(/^command synod (.*) --json/gm), ([, name]) => name);
  const outputs = storedOutputs();
  assert.equal(commands.filter((name) => !outputs.includes(`\njson ${name} .`)).sort(), UNOBSERVED.toSorted());
});

test('a renamed field or label is a break, but a new field or metric is not', () => {
  const report = (json: object, metrics: string): string => [...fieldsOf(json), ...labelsOf(metrics)].join('\n');
  const released = report({ logs: [{ ok: true }] }, '# TYPE up gauge\nup{shard="0",error="a=\\"b\\" c"} 1');
  assert.equal(missingLines(released, report({ logs: [{ isOk: true }] }, 'up{group="0",error=""} 1')), [
    '.logs[].ok is gone or has changed',
    'up {error,shard} is gone or has changed',
  ]);
  assert.equal(missingLines(released, report({ logs: [{ ok: true, n: 1 }] }, 'up{error="",shard="1"} 1\ndown 0')), []);
});

test.run();
