/** The store's history ages by the log alone, because members run different machines while one is added. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { RULES_13 } from '../../../../src/base/rules.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import { Applier } from '../../../../src/replica/apply/applier.ts';
import { SessionTable } from '../../../../src/replica/apply/session-table.ts';
import { AppliedMachine, START_MS } from '../../../support/applied-machine.ts';

const test = suite('replica/apply: the date of the history');
const machine = defineMachine({ state: 'store', apply: () => 1, query: () => 1 });

test("a member with only the store gets a batch's date, as does one that has the added machine", () => {
  const dates = [false, true].map((hasMachine) => {
    const replica = new AppliedMachine(machine, {}, { kind: 'store', beganAsKv: true });
    const kv = new KvMachine();
    if (!hasMachine) replica.applier = new Applier(kv, new SessionTable());
    replica.raiseRules(RULES_13);
    let date = 0;
    Object.assign((hasMachine ? replica.machine : kv).store ?? {}, {
      ageHistory: (_logTimeMs: number, calendarMs: number) => void (date = calendarMs),
    });
    replica.logTimeMs = 7;
    replica.apply();
    return date;
  });
  assert.equal(dates, [START_MS + 7, START_MS + 7]);
});

test.run();
