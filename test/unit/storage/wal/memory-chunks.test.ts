/** Tests how an in-memory log assigns segments to chunks, across truncation and worker restarts. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LOG_SEGMENT_BYTES } from '../../../../src/base/limits.ts';
import { makeVolatileControl } from '../../../../src/platform/memory/volatile-memory.ts';
import { MemoryChunks } from '../../../../src/storage/wal/memory-chunks.ts';

const test = suite('storage/wal/memory-chunks');

const S = LOG_SEGMENT_BYTES;
const MEMORY = Array.from({ length: 3 }, () => new SharedArrayBuffer(S));

test('a released chunk is reused first, so that the others stay untouched', () => {
  const chunks = new MemoryChunks(MEMORY, makeVolatileControl(3));
  const taken = [chunks.chunkOf(0)];
  for (let segment = 1; segment < 9; segment++) {
    taken.push(chunks.enterNext());
    chunks.retireFirst();
  }
  assert.equal(taken, [0, 1, 0, 1, 0, 1, 0, 1, 0]);
  assert.is(chunks.first, 8 * S);
  assert.is(chunks.last, 8 * S);
  assert.throws(() => chunks.retireFirst(), /current segment/);
});

test('a restarted worker finds the segments in place, and takes only free chunks', () => {
  const control = makeVolatileControl(3);
  const chunks = new MemoryChunks(MEMORY, control);
  chunks.enterNext();
  chunks.enterNext();
  assert.not(chunks.hasFree);
  chunks.retireFirst();
  chunks.end = 2 * S + 64;
  const places = [chunks.chunkOf(S), chunks.chunkOf(2 * S)];
  const next = new MemoryChunks(MEMORY, control);
  assert.equal([next.first, next.last, next.end], [S, 2 * S, 2 * S + 64]);
  assert.equal([next.chunkOf(S), next.chunkOf(2 * S)], places);
  assert.not(places.includes(next.enterNext()));
  assert.not(next.hasFree);
});

test('a segment that was entered but is still empty does not count as lost', () => {
  const control = makeVolatileControl(2);
  const chunks = new MemoryChunks(MEMORY.slice(0, 2), control);
  chunks.end = S;
  chunks.enterNext();
  const next = new MemoryChunks(MEMORY.slice(0, 2), control);
  assert.is(next.last, 0);
  assert.ok(next.hasFree);
  assert.is(next.enterNext(), 1);
});

test('refuses chunks that hold no segment, and a control block without an entry for each', () => {
  assert.throws(() => new MemoryChunks([new SharedArrayBuffer(S - 1)], makeVolatileControl(1)), /one segment/);
  assert.throws(() => new MemoryChunks(MEMORY, makeVolatileControl(2)), /an entry for each/);
});

test.run();
