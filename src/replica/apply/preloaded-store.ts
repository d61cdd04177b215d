/**
 * A store that resharding has loaded before its pause. Its shared buffers pass from the builder through the coordinator
 * to a new worker, which adopts them instead of reading the keys of the snapshot that they equal.
 */

import type { StoreParts } from '../../machine/kv/hash-table.ts';
import type { SnapshotName } from '../../storage/snapshot/format.ts';
import { IMAGE_HEAD_BYTES } from '../../wire/kv/layout.ts';
import { isMark } from '../../wire/kv/sidecar-mark.ts';

/** A new shard's image begins with its head and a table without sessions. */
const LEADING_CHUNKS = 2;
const KEY_COUNT_AT = IMAGE_HEAD_BYTES - 8;

/** Only one worker may ever get it, because that worker changes it. */
export interface PreloadedStore extends SnapshotName {
  readonly parts: StoreParts;
}

/** Yields the chunks of a new shard's store. */
export function* storeChunks(image: Iterable<Uint8Array>): Generator<Uint8Array> {
  let index = 0;
  for (const chunk of image) if (index++ >= LEADING_CHUNKS && !isMark(chunk)) yield chunk;
}

/** Returns the image of a new shard as if its store had no keys. */
export function withoutKeys(image: Iterable<Uint8Array>): Uint8Array[] {
  const chunks: Uint8Array[] = [];
  for (const chunk of image) if (chunks.push(chunk.slice()) > LEADING_CHUNKS && !isMark(chunk)) break;
  chunks[chunks.length - 1].fill(0, KEY_COUNT_AT);
  return chunks;
}
