/** Tests the suggestions for misspelled names. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { suggestName } from '../../../src/base/suggest.ts';

const test = suite('base/suggest');

test('the closest name is suggested despite case, dashes, transpositions or a few typos, but not many', () => {
  const names = ['windowSlots', 'shards', 'heartbeatTicks'];
  for (const near of ['WindowSlots', 'window-slots', 'window_slot', 'wnidowSlots', 'windwSltos']) {
    assert.is(suggestName(near, names), 'windowSlots', near);
  }
  for (const far of ['colour', '', 'id', 'x'.repeat(1000)]) assert.is(suggestName(far, names), undefined, far);
});

test.run();
