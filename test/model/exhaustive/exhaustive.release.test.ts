/** The exhaustive search over the scenarios that take about a minute. The release check runs them. */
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

test('the same with vote notices, and without crashes: every state is seen', () => {
  const report = explore(scopeOf('duel-notices'));
  holds(report);
  assert.ok(report.isComplete && report.followerAhead > 0, `${report.states} states`);
});

test.run();

// The test runner treats a suite that prints nothing for minutes as hung, so each search is a separate suite.
const WITH_NOTICES = ['duel-crash', 'two-slots', 'change'].map((name) => `${name}-notices`);
for (const name of ['two-slots', 'two-slots-crash', 'again-after-crash', 'retry', ...WITH_NOTICES]) {
  const search = suite(`exhaustive, long: ${name}`);
  search('the first states, breadth first', () => holds(explore(scopeOf(name), 250_000)));
  search.run();
}
