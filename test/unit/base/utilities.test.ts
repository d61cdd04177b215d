/** Tests the small utilities of `base`, with one suite for each. */

import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { remembers } from '../../../src/base/generation-stamp.ts';
import { RetryTimeout } from '../../../src/base/retry-timeout.ts';
import { suggestName } from '../../../src/base/suggest.ts';
import { encodeUtf8, SHORT_LENGTH } from '../../../src/base/utf8.ts';

const test = suite('base/retry-timeout');

test('the timeout is twice the last round-trip time, within its bounds', () => {
  const wait = new RetryTimeout(5, 128);
  assert.is(wait.time, 5);
  wait.answered(13);
  assert.equal([wait.time, wait.answerTime], [26, 13]);
  wait.answered(1);
  assert.is(wait.time, 5);
  wait.answered(90);
  assert.is(wait.time, 128);
});

test('the timeout grows with each retry, until a response arrives or a new request starts', () => {
  const wait = new RetryTimeout(5, 128);
  wait.lost();
  wait.lost();
  assert.is(wait.time, 20);
  wait.begin();
  assert.is(wait.time, 5);
  for (let n = 0; n < 2000; n++) wait.lost();
  assert.is(wait.time, 128);
  wait.answered(2);
  assert.is(wait.time, 5);
});

test('a negative round-trip time and inverted bounds are rejected', () => {
  assert.throws(() => new RetryTimeout(5, 128).answered(-1), /must not be negative/);
  assert.throws(() => new RetryTimeout(9, 5), /must not exceed the maximum/);
});

test.run();

// Tests the suggestions for misspelled names.
const suggestTest = suite('base/suggest');

suggestTest('the closest name is suggested despite case, dashes, transpositions or a few typos, but not many', () => {
  const names = ['windowSlots', 'shards', 'heartbeatTicks'];
  for (const near of ['WindowSlots', 'window-slots', 'window_slot', 'wnidowSlots', 'windwSltos']) {
    assert.is(suggestName(near, names), 'windowSlots', near);
  }
  for (const far of ['colour', '', 'id', 'x'.repeat(1000)]) assert.is(suggestName(far, names), undefined, far);
});

suggestTest.run();

const utf8Test = suite('base/utf8');

utf8Test('every string is encoded to the same bytes as by TextEncoder', async () => {
  const lengths = { maxLength: 2 * SHORT_LENGTH, size: 'max' } as const;
  const texts = fc.oneof(fc.string({ ...lengths, unit: 'binary-ascii' }), fc.string({ unit: 'binary' }));
  await fc.assert(
    fc.property(texts, (text) => assert.equal(encodeUtf8(text), new TextEncoder().encode(text))),
    { examples: [['\x7f'], ['\x80'], ['a\ud800']] },
  );
});

utf8Test.run();

// Tests which of its own stamps a member recognizes when peers report them.
const generationStampTest = suite('base/generation-stamp');

const STARTS = [
  { start: 4, mark: 40, beat: 2 },
  { start: 5, mark: 50, beat: 7 },
  { start: 6, mark: 60, beat: 0 },
];

generationStampTest('a start is remembered with its nonce, up to its last counter', () => {
  assert.ok(remembers(STARTS, { start: 5, mark: 50, beat: 7 }));
  assert.ok(remembers(STARTS, { start: 6, mark: 60, beat: 0 }));
  assert.not(remembers(STARTS, { start: 5, mark: 50, beat: 8 }), 'it went on working after this state of the disk');
  assert.not(remembers(STARTS, { start: 5, mark: 51, beat: 0 }), 'another start was the fifth');
  assert.not(remembers(STARTS, { start: 7, mark: 70, beat: 0 }));
});

generationStampTest('a stamp older than the history counts as known, and so does an empty stamp', () => {
  assert.ok(remembers(STARTS, { start: 3, mark: 1, beat: 9 }));
  assert.ok(remembers(STARTS, { start: 0, mark: 0, beat: 0 }));
  assert.ok(remembers([], { start: 3, mark: 1, beat: 9 }));
});

generationStampTest(
  'a stamp without a nonce, seen by a peer of the first release, is accepted only if no later start is known',
  () => {
    assert.ok(remembers(STARTS, { start: 6, mark: 0, beat: 0 }));
    assert.not(remembers(STARTS, { start: 7, mark: 0, beat: 0 }));
  },
);

generationStampTest.run();
