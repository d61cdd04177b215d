/**
 * Checks that the reductions lose no outcome and invent none. Without any reduction, two leaders can be searched completely
 * only among two members. Among three, each reduction is left out in turn.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Quorums } from '../../../src/paxos/quorum.ts';
import { effort } from '../../support/effort.ts';
import { explorerOf, holds } from './explore-scope.ts';
import type { Report } from './explorer.ts';
import { ALL_REDUCTIONS, NO_REDUCTIONS, type Reductions } from './reductions.ts';
import { type Scope, scopeOf } from './scopes.ts';

const test = suite('exhaustive: reductions');
const more = effort(test.skip, test);

function search(scope: Scope, reductions: Reductions): { report: Report; outcomes: string[] } {
  const explorer = explorerOf(scope, reductions);
  const report = explorer.run();
  holds(report);
  assert.ok(report.isComplete, `${report.states} states`);
  return { report, outcomes: [...explorer.outcomes()].sort() };
}

/** Returns the report of the reduced search. */
function compare(scope: Scope, ...others: Reductions[]): Report {
  const reduced = search(scope, ALL_REDUCTIONS);
  for (const reductions of others) {
    const { report, outcomes } = search(scope, reductions);
    assert.ok(reduced.report.states < report.states, 'the reductions save states');
    assert.equal(reduced.outcomes, outcomes);
  }
  return reduced.report;
}

const ofTwo = (name: string): Scope => ({ ...scopeOf(name), members: 2 });

test('one leader among three members: the same outcomes as without reductions', () => {
  compare({ ...scopeOf('duel'), campaigns: [1, 0, 0] }, NO_REDUCTIONS);
});

test('two leaders and a crash among two members: the same outcomes as without reductions', () => {
  compare(ofTwo('duel-crash'), NO_REDUCTIONS);
});

for (const name of ['duel-crash-notices', 'two-slots', 'three-ballots'])
  more(`${name} among two members: the same outcomes as without reductions`, () => {
    compare(ofTwo(name), NO_REDUCTIONS);
  });

more('a gap among two members: the same outcomes as without reductions', () => {
  // A member that is a prepare quorum alone can miss the other's vote.
  const scope = { ...ofTwo('two-slots'), proposals: [2, 0], quorums: new Quorums(2, 1, 2) };
  assert.ok(compare(scope, NO_REDUCTIONS).filledGaps > 0);
});

more('two leaders among three members: the same outcomes without any one reduction', () => {
  compare(scopeOf('duel'), ...Object.keys(ALL_REDUCTIONS).map((name) => ({ ...ALL_REDUCTIONS, [name]: false })));
});

test.run();
