/**
 * The rules for changing members, in small worlds: with all of them nothing goes wrong, and without any one something does. The largest
 * worlds are bounded; `npm run verify -- membership` searches them to their end too.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { HOMES, RULES, SCENES } from './rules.ts';
import { search } from './search.ts';

const test = suite('membership, long');
const STATES = 50_000;
/** Half a million to seven million states each: minutes together. */
const LARGE = ['rivals', 'replace', 'pipeline', 'wiped'];

for (const title of LARGE) {
  test(`${title}: no violation in the first states`, () => {
    const found = search(title, '', STATES);
    assert.is(found.violation, '', found.trace.join('\n'));
  });
}

// M2 saves work only; the lack of M5 shows after three million states.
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

// The runner takes a suite that is silent for minutes for hung, so each search is a suite of its own.
for (const title of Object.keys(SCENES).filter((each) => !LARGE.includes(each))) {
  const whole = suite(`membership, whole: ${title}`);
  whole('no violation in any state', () => {
    const { violation, trace, isWhole, arrived } = search(title);
    assert.is(violation, '', trace.join('\n'));
    assert.ok(isWhole && arrived > 0, 'every state was seen, some of them in the last epoch');
  });
  whole.run();
}
