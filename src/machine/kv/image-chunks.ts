/**
 * Finds where the kv chunks end in a snapshot that also contains a user machine's chunks.
 */

import { assert } from '../../base/assert.ts';
import { align, fromWords, wordAt } from '../../base/bits.ts';
import { IMAGE_RECORD_BYTES } from '../../wire/kv/layout.ts';
import { DUMP_VERSION } from './machine.ts';

/**
 * Yields the chunks of the kv machine's snapshot, which come first in `chunks`. It consumes no further chunks, so the
 * caller can continue reading after them.
 */
export function* kvImageChunks(chunks: Iterator<Uint8Array>): Generator<Uint8Array> {
  const next = (): Uint8Array => {
    const { value, done } = chunks.next();
    assert(done !== true, 'a snapshot image must have all its chunks');
    return value as Uint8Array;
  };
  const first = next();
  const head = new Int32Array(first.slice().buffer);
  yield first;
  // The first chunk is a header that gives the size of what follows. In snapshot format 2, a raw memory dump, that is
  // the hash table (8 bytes per slot) and then the entries' memory. In later formats it is the change history and then
  // the keys.
  const isDump = head[0] === DUMP_VERSION;
  for (let left = isDump ? 8 * (head[3] + 1) + 4 * head[5] : head[6]; left > 0;) {
    const chunk = next();
    left -= chunk.length;
    yield chunk;
  }
  for (let left = isDump ? 0 : fromWords(head[8], head[9]); left > 0;) {
    const chunk = next();
    left -= countRecords(chunk);
    yield chunk;
  }
}

/** Returns the size of the key's record at `at`. */
export function imageRecordBytes(chunk: Uint8Array, at: number): number {
  return IMAGE_RECORD_BYTES + align(wordAt(chunk, at), 4) + align(wordAt(chunk, at + 4), 4);
}

function countRecords(chunk: Uint8Array): number {
  let count = 0;
  for (let at = 0; at < chunk.length; at += imageRecordBytes(chunk, at)) count += 1;
  return count;
}
