/** The complete searches with a crash and with two slots, which must find the mutations that one slot alone hides. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { explore, holds } from './explore-scope.ts';
import { scopeOf } from './scopes.ts';

const test = suite('exhaustive, long');

test('two proposers in one slot, and any member crashes at any point: every state is seen', () => {
  const report = explore(scopeOf('duel-crash'));
  holds(report);
  assert.ok(report.isComplete, `${report.states} states`);
});

test('two proposers in two slots: every state is seen, and a new leader fills a gap in the log', () => {
  const report = explore(scopeOf('two-slots'));
  holds(report);
  assert.ok(report.isComplete, `${report.states} states`);
  assert.ok(report.filledGaps > 0, 'a no-op was applied, and then the command that was recovered behind it');
});

test.run();
