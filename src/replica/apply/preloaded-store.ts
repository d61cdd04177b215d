/**
 * A native kv store that resharding has loaded before its pause. The builder offers it under the name of the snapshot
 * that it equals, and the worker that starts from that snapshot adopts it instead of reading the keys.
 */
import { resolve } from 'node:path';
import { IMAGE_HEAD_BYTES } from '../../machine/kv/protocol/layout.ts';
import { isMark } from '../../machine/kv/protocol/sidecar-mark.ts';
import type { SnapshotName } from '../../storage/snapshot/format.ts';

/** A new shard's image begins with its head and a table without sessions. */
const LEADING_CHUNKS = 2;
const KEY_COUNT_AT = IMAGE_HEAD_BYTES - 8;

/** `snapshots` is the replica's directory of snapshots. */
export function preloadName(snapshots: string, { clusterId, group, watermark }: SnapshotName): string {
  return `${resolve(snapshots)} ${clusterId} ${group} ${watermark}`;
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
