/** Tests how the tail cache assigns segments to chunks, and when it may evict them. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LOG_SEGMENT_BYTES } from '../../../../src/base/limits.ts';
import { TailCache } from '../../../../src/storage/wal/tail-cache.ts';
import { chunks } from '../../../support/log-fixture.ts';

const test = suite('storage/wal/tail-cache');

const S = LOG_SEGMENT_BYTES;

test('segments take chunks in turn, also beyond 2^32', () => {
  const store = new TailCache(chunks());
  const first = 2 ** 40;
  for (let segment = 0; segment < 9; segment++) {
    const base = first + segment * S;
    assert.is(store.enter(base, base), segment % 4);
    assert.is(store.chunkOf(base + 64), segment % 4);
    assert.ok(store.isResident(base + S - 64));
    assert.not(store.isResident(base + S), 'the next one is not there yet');
    assert.not(store.isResident(base - 4 * S), 'the one before in the same chunk is gone');
  }
});

test('a chunk is reused only when its last byte is durable', () => {
  const store = new TailCache(chunks());
  for (let segment = 0; segment < 4; segment++) {
    store.enter(segment * S, 0);
    store.extend(segment, 8192);
  }
  assert.not(store.canEnter(4 * S, 8191));
  assert.throws(() => store.enter(4 * S, 8191), /durable/);
  assert.ok(store.canEnter(4 * S, 8192));
  assert.is(store.enter(4 * S, 8192), 0);
  assert.not(store.canEnter(5 * S, S + 8191));
});

test('refuses chunks that hold no segment, and a tail of one chunk', () => {
  assert.throws(() => new TailCache([new SharedArrayBuffer(S), new SharedArrayBuffer(S - 1)]), /one segment/);
  assert.throws(() => new TailCache(chunks().slice(0, 1)), /two chunks/);
});

test.run();
