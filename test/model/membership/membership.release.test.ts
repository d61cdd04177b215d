/**
 * Model-checks the reconfiguration rules in small scenarios. With all rules there is no violation, and omitting a
 * safety rule causes one. The largest scenarios are searched only in part; `npm run verify -- membership` searches them
 * completely.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { HOMES, RULES, SCENES } from './rules.ts';
import { search } from './search.ts';

const test = suite('membership, long');
const STATES = 50_000;
/** These scenarios have half a million to seven million states each, and would take minutes to search completely. */
const LARGE = ['rivals', 'replace', 'pipeline', 'wiped'];

for (const title of LARGE) {
  test(`${title}: no violation in the first states`, () => {
    const found = search(title, '', STATES);
    assert.is(found.violation, '', found.trace.join('\n'));
  });
}

// Two rules are skipped: M2 only saves work, and omitting M5 causes a violation only after three million states.
for (const rule of Object.keys(RULES).filter((each) => each !== 'M2' && each !== 'M5')) {
  test(`removing ${rule} causes a violation`, () => {
    const found = search(HOMES[rule] ?? 'rivals', rule);
    assert.is.not(found.violation, '');
    assert.ok(found.trace.length > 0 && found.trace.every((line) => line !== ''), 'the way to it can be told');
  });
}

test('this rule alone is not enough: a member that voted for a stop-sign grants no lease and confirms no read', () => {
  assert.match(search('reads', 'S10').violation, 'acknowledged');
});

test.run();

// The test runner treats a suite that prints nothing for minutes as hung, so each search is a separate suite.
for (const title of Object.keys(SCENES).filter((each) => !LARGE.includes(each))) {
  const whole = suite(`membership, whole: ${title}`);
  whole('no violation in any state', () => {
    const { violation, trace, isWhole, arrived } = search(title);
    assert.is(violation, '', trace.join('\n'));
    assert.ok(isWhole && arrived > 0, 'every state was seen, some of them in the last epoch');
  });
  whole.run();
}
