/**
 * Test helpers that explore the states of a scenario on the real Paxos core, and assert that the search found no
 * violation.
 */
import * as assert from 'uvu/assert';
import { Explorer, type Report } from './explorer.ts';
import { openReplicaClass } from './open-core.ts';
import { ALL_REDUCTIONS, type Reductions } from './reductions.ts';
import { type Scope, STATES_MAX } from './scopes.ts';

const replicaClass = await openReplicaClass();

export const explorerOf = (scope: Scope, reductions: Reductions, statesMax = scope.statesMax ?? STATES_MAX): Explorer =>
  new Explorer(replicaClass, scope, { statesMax, depthMax: 1000 }, reductions);

export const explore = (scope: Scope, statesMax?: number): Report => explorerOf(scope, ALL_REDUCTIONS, statesMax).run();

export function holds(report: Report): void {
  assert.is(report.violation, '', `${report.violation}\n${report.trace.join('\n')}`);
  assert.ok(report.chosenStates[1] > 0, 'a value was chosen somewhere');
}
