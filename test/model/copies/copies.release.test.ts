/**
 * Model-checks the rules for data directories that were copied, rolled back or lost. With all rules no acknowledged
 * value is lost, and omitting any one rule causes a violation. The number of states is limited; `npm run verify --
 * copies` searches every scenario completely.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { HOMES, RULES, SCENES } from './rules.ts';
import { search } from './search.ts';

const test = suite('copies model');
const STATES = 30_000;

for (const title of Object.keys(SCENES)) {
  test(`${title}: no violation in the first states`, () => {
    const found = search(title, '', STATES);
    assert.is(found.violation, '', found.trace.join('\n'));
  });
}

for (const rule of Object.keys(RULES)) {
  test(`removing ${rule} causes a violation`, () => {
    const found = search(HOMES[rule], rule, 40 * STATES);
    assert.is.not(found.violation, '');
    assert.ok(found.trace.length > 0 && found.trace.every((line) => line !== ''), 'the way to it can be told');
  });
}

test.run();
