import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ChunkStore } from '../../../../src/resharding/build/chunk-store.ts';

const test = suite('resharding: the store of old chunks');

test('many chunks keep their bytes in two buffers, at aligned offsets', () => {
  const store = new ChunkStore();
  const chunks = Array.from({ length: 40 }, (_, i) => new Uint8Array(70_000 + i).fill(i));
  const copies = chunks.map((chunk) => store.keep(chunk));
  assert.ok(copies.every((copy, i) => Buffer.compare(copy, chunks[i]) === 0 && copy.byteOffset % 4 === 0));
  assert.is(new Set(copies.map(({ buffer }) => buffer)).size, 2);
});

test('a chunk that exceeds the next buffer is kept whole', () => {
  const chunk = new Uint8Array(2 ** 20 + 1).fill(7);
  assert.is(Buffer.compare(new ChunkStore().keep(chunk), chunk), 0);
});

test.run();
