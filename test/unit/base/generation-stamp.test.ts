/** Tests which of its own stamps a member recognizes when peers report them. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { remembers } from '../../../src/base/generation-stamp.ts';

const test = suite('base/generation-stamp');

const STARTS = [
  { start: 4, mark: 40, beat: 2 },
  { start: 5, mark: 50, beat: 7 },
  { start: 6, mark: 60, beat: 0 },
];

test('a start is remembered with its nonce, up to its last counter', () => {
  assert.ok(remembers(STARTS, { start: 5, mark: 50, beat: 7 }));
  assert.ok(remembers(STARTS, { start: 6, mark: 60, beat: 0 }));
  assert.not(remembers(STARTS, { start: 5, mark: 50, beat: 8 }), 'it went on working after this state of the disk');
  assert.not(remembers(STARTS, { start: 5, mark: 51, beat: 0 }), 'another start was the fifth');
  assert.not(remembers(STARTS, { start: 7, mark: 70, beat: 0 }));
});

test('a stamp older than the history counts as known, and so does an empty stamp', () => {
  assert.ok(remembers(STARTS, { start: 3, mark: 1, beat: 9 }));
  assert.ok(remembers(STARTS, { start: 0, mark: 0, beat: 0 }));
  assert.ok(remembers([], { start: 3, mark: 1, beat: 9 }));
});

test('a stamp without a nonce, seen by a peer of the first release, is accepted only if no later start is known', () => {
  assert.ok(remembers(STARTS, { start: 6, mark: 0, beat: 0 }));
  assert.not(remembers(STARTS, { start: 7, mark: 0, beat: 0 }));
});

test.run();
