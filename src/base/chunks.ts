/** Reads the chunks of a snapshot's image. */
import { assert } from './assert.ts';

/** Takes a chunk that the image must have. */
export function nextChunk(chunks: Iterator<Uint8Array>): Uint8Array {
  const { value, done } = chunks.next();
  assert(done !== true, 'a snapshot image must have all its chunks');
  return value as Uint8Array;
}

/** Returns a view of a chunk's words, or a copy if the chunk is not aligned. */
export function wordsOf(chunk: Uint8Array): Int32Array {
  const aligned = (chunk.byteOffset & 3) === 0 ? chunk : new Uint8Array(chunk);
  return new Int32Array(aligned.buffer, aligned.byteOffset, aligned.length >> 2);
}
