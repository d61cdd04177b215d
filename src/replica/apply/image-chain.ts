/**
 * Helpers that join a header, the session table and the machine's state into one snapshot. `Begun` is an iterator over
 * one of those parts whose first chunk has already been read. The early read is needed because `return` runs a
 * generator's cleanup only if the generator has started.
 */
import { inspect } from 'node:util';

export interface Begun {
  readonly first: IteratorResult<Uint8Array>;
  readonly rest: Iterator<Uint8Array>;
}

/**
 * Yields the chunks of a snapshot: `head`, and then the chunks of each part. If the consumer stops early, every part's
 * iterator is closed, which frees the copy-on-write memory that the part holds.
 */
export function* chainParts(head: Uint8Array, parts: readonly Begun[]): Generator<Uint8Array> {
  try {
    yield head;
    for (const { first, rest } of parts) {
      for (let part = first; part.done !== true; part = rest.next()) yield checkedChunk(part.value);
    }
  } finally {
    for (const { rest } of parts) rest.return?.();
  }
}

/** Throws unless a chunk consists of bytes. A snapshot would keep only the lowest byte of each wider element. */
export function checkedChunk(chunk: Uint8Array): Uint8Array {
  if (ArrayBuffer.isView(chunk) && chunk.BYTES_PER_ELEMENT === 1) return chunk;
  const shown = inspect(chunk, {
    depth: 0,
    maxArrayLength: 0,
    maxStringLength: 20,
    breakLength: Number.POSITIVE_INFINITY,
  });
  throw new TypeError(`the machine's snapshot() must return a list of Uint8Array chunks, but one chunk is ${shown}`);
}
