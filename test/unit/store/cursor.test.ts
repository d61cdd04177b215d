/** The cursor strings of watches. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { BEGIN, readCursor, writeCursor } from '../../../src/store/cursor.ts';

const test = suite('store/cursor');

const PLACES = new Map([
  [0, { after: 120, skip: 0 }],
  [3, { after: 2 ** 40, skip: 2 }],
]);

test('a cursor round-trips its positions', () => {
  assert.is(writeCursor(PLACES), `0:120.0,3:${2 ** 40}.2`);
  assert.equal(readCursor(writeCursor(PLACES), [0, 3]), PLACES);
  assert.is(readCursor(BEGIN, [0, 3]), undefined);
});

test('a malformed cursor, or one for other shards, is rejected', () => {
  for (const cursor of ['', '0:1.0', '0:1.0,2:1.0', '0:1.0,3:x.0', '0:1.0,3:1.0,4:1.0', '120'])
    assert.throws(() => readCursor(cursor, [0, 3]), /Invalid cursor/, cursor);
});

test.run();
