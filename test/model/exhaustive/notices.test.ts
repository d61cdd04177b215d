/**
 * Explores learning from two votes on the real Paxos core. In each state, only chosen values may be applied, and a leader
 * that can still confirm a read must wait for every slot that any member has committed (rules I27 and S29).
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { effort } from '../../support/effort.ts';
import { explore, holds } from './explore-scope.ts';
import { scopeOf } from './scopes.ts';

const test = suite('exhaustive: vote notices');

test('one leader and one slot: every state is seen', () => {
  const report = explore({ ...scopeOf('duel-notices'), campaigns: [1, 0, 0] });
  holds(report);
  assert.ok(report.isComplete && report.followerAhead > 0, `${report.states} states`);
});

test('two proposers in one slot: the first states, or all with long effort', () => {
  const report = explore(scopeOf('duel-notices'), effort(10_000, undefined));
  holds(report);
  assert.ok(effort(true, report.isComplete), `${report.states} states`);
  assert.ok(report.followerAhead > 0 && report.twoLeaders > 0);
});

test.run();
