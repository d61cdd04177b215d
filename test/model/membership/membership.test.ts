/**
 * Model-checks the reconfiguration rules for about two seconds. membership.release.test and `npm run verify -- membership`
 * search further.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { HOMES, SCENES } from './rules.ts';
import { search } from './search.ts';

const test = suite('membership');

test('no scenario has a violation in its first states', () => {
  for (const title of Object.keys(SCENES)) {
    const { violation, trace } = search(title, '', 2000);
    assert.is(violation, '', [title, ...trace, violation].join('\n'));
  }
});

test('three members are replaced by three others: no violation in any state', () => {
  const { violation, trace, isWhole, arrived } = search('strangers');
  assert.is(violation, '', trace.join('\n'));
  assert.ok(isWhole && arrived > 0, 'every state was seen, some of them in the last epoch');
});

test('a missing rule is detected if its violation occurs early in the search', () => {
  for (const rule of ['M3', 'M10'])
    assert.is.not(search(HOMES[rule] ?? 'rivals', rule, 20_000).violation, '', `without ${rule}`);
});

test.run();
