/** A timer with a date never fires before the calendar that its handler sees has reached that date. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { defineMachine } from '../../../src/machine/define-machine.ts';
import { AppliedMachine, START_MS } from '../../support/applied-machine.ts';

const test = suite('machine/timer-dates');
const DAY_MS = 86_400_000;
const nextMidnight = (): Date => new Date((Math.floor(Date.now() / DAY_MS) + 1) * DAY_MS);

const daily = defineMachine({
  init: (): unknown[] => [],
  apply: (_, value: string, { setTimer }) => setTimer('bill', nextMidnight(), value),
  onTimer(billed, { value }, { setTimer }) {
    billed.push([value, Date.now() - START_MS]);
    setTimer('bill', nextMidnight(), value);
  },
  query: (billed) => billed,
});

for (const lagMs of [1, 60_000]) {
  test(`a daily timer fires once, although the calendar has fallen ${lagMs} ms behind log time`, () => {
    const replica = new AppliedMachine(daily);
    replica.propose('ann', 'plan');
    replica.downtimeMs = -lagMs;
    replica.logTimeMs = DAY_MS;
    replica.apply();
    assert.equal(replica.read('ann'), []);
    replica.restart(daily);
    for (const stepMs of [lagMs, 1, 1]) {
      replica.logTimeMs += stepMs;
      replica.apply();
    }
    assert.equal(replica.read('ann'), [['plan', DAY_MS]]);
  });
}

test.run();
