/** Memory of volatile logs: addresses for every image, memory for none that is not there. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { GROUPS_MAX, IMAGE_BYTES_MAX, IMAGE_PLACES, IMAGE_RESERVE_BYTES } from '../../../../src/base/limits.ts';
import { makeImageMemory, makeVolatileControl } from '../../../../src/platform/memory/volatile-memory.ts';

const test = suite('platform/memory/volatile-memory');

test('an image begins without memory and may grow as far as one buffer can', () => {
  const { places } = makeImageMemory(1);
  assert.is(places.length, IMAGE_PLACES);
  for (const place of places) assert.equal([place.byteLength, place.maxByteLength], [0, IMAGE_BYTES_MAX]);
});

test('the images of as many groups as there can be stay within what a replica may reserve', () => {
  const { places } = makeImageMemory(GROUPS_MAX);
  const bytes = places.reduce((sum, { maxByteLength }) => sum + maxByteLength, 0);
  // The system gives whole pages.
  assert.ok(bytes * GROUPS_MAX < 1.01 * IMAGE_RESERVE_BYTES);
  assert.ok((places[0]?.maxByteLength ?? 0) > 2 ** 26);
});

test('a control block has a place for each chunk', () => {
  assert.is(makeVolatileControl(3).byteLength, 8 * (2 + 3));
});

test.run();
