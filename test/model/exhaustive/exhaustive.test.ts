/**
 * Explores the interleavings of small scenarios on the real Paxos core, up to a limit on the number of states. In each
 * state, only chosen values may be applied (rule I10), a slot may have only one chosen value (rule I12), and the checks
 * of invariants.ts must hold. PROTOCOL.md lists the searches that go further.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { popcount } from '../../../src/base/bits.ts';
import { Quorums } from '../../../src/paxos/quorum.ts';
import { effort } from '../../support/effort.ts';
import { STOP_VALUES } from './effects.ts';
import { explore, holds } from './explore-scope.ts';
import { judge } from './oracle.ts';
import { scopeOf } from './scopes.ts';

const test = suite('exhaustive');
/** Defines a test that runs only with the long tests. */
const more = effort(test.skip, test);

test('two proposers in one slot: every state is seen, and none has two chosen values', () => {
  const report = explore(scopeOf('duel'));
  holds(report);
  assert.ok(report.isComplete, `${report.states} states`);
  assert.ok(report.twoLeaders > 0 && report.applied > 0, 'two led at once, values were applied');
});

test('two slots: the first states, breadth first', () => holds(explore(scopeOf('two-slots'), effort(5000, 25_000))));

more('members change behind a stop-sign, and every slot keeps one value: the first states', () => {
  const report = explore(scopeOf('change'), 100_000);
  holds(report);
  assert.ok(report.chosenStates[2] > 0, 'both slots were chosen somewhere');
});

for (const name of ['two-changes', 'change-crash'])
  more(`${name}: the first states, breadth first`, () => holds(explore(scopeOf(name), 20_000)));

test('non-intersecting quorums are detected, with a trace of the steps', () => {
  class Loose extends Quorums {
    override isPrepareQuorum(members: number): boolean {
      return popcount(members) >= 1;
    }
  }
  const report = explore({ ...scopeOf('duel'), quorums: new Loose(3) });
  assert.match(report.violation, 'I12');
  assert.ok(report.trace.includes('0 campaigns') && report.trace.includes('1 proposes'));
});

test('the oracle identifies each kind of disagreement', () => {
  const quorums = new Quorums(3);
  const votes = (...list: [number, number, number][]) => ({ votes: list, applied: [] });
  const none = votes();
  assert.match(judge([votes([1, 0, 5]), votes([1, 0, 6]), none], quorums).violation, 'I3');
  const twice = judge([votes([1, 0, 5], [2, 0, 6]), votes([1, 0, 5]), votes([2, 0, 6])], quorums);
  assert.match(twice.violation, 'I12: two values');
  assert.match(judge([{ votes: [], applied: [5] }, none, none], quorums).violation, 'I10');
  const other = judge([{ votes: [[1, 0, 5]], applied: [6] }, votes([1, 0, 5]), none], quorums);
  assert.match(other.violation, 'I12: member 0');
  assert.equal(judge([votes([1, 0, 5]), votes([1, 0, 5]), none], quorums), { violation: '', chosen: 1 });
  // A stop-sign in slot 0 makes member 2 the only voter, so values that the first epoch chose in later slots are void.
  const stop = STOP_VALUES;
  const old = { votes: [[1, 0, stop, 1] as const, [1, 1, 5, 1] as const], applied: [stop, 5] };
  assert.match(judge([old, { ...old, applied: [] }, none], quorums, [0b100]).violation, 'I10: member 0');
  const next = { votes: [[2, 1, 6, 2] as const], applied: [stop, 6] };
  assert.equal(judge([{ ...old, applied: [] }, { ...old, applied: [] }, next], quorums, [0b100]).violation, '');
});

test.run();
