/**
 * Test helpers that explore the states of a scenario on the real Paxos core, and assert that the search found no
 * violation.
 */
import * as assert from 'uvu/assert';
import { Explorer, type Report } from './explorer.ts';
import { openReplicaClass } from './open-core.ts';
import type { Scope } from './scopes.ts';

const STATES_MAX = 1_000_000;
const replicaClass = await openReplicaClass();

export const explore = (scope: Scope, statesMax = STATES_MAX): Report =>
  new Explorer(replicaClass, scope, { statesMax, depthMax: 1000 }).run();

export function holds(report: Report): void {
  assert.is(report.violation, '', `${report.violation}\n${report.trace.join('\n')}`);
  assert.ok(report.chosenStates[1] > 0, 'a value was chosen somewhere');
}
