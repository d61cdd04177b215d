/** Positions in a shard's change history, and the cursor strings that hold one position per shard. */

import { SynodError } from '../base/errors.ts';
import type { FilteredChange } from '../wire/kv/decode.ts';

/** The position after the revision `after`, and after the first `skip` changes of the next revision. */
export interface FeedCursor {
  readonly after: number;
  readonly skip: number;
}

export const comparePlaces = (a: FeedCursor, b: FeedCursor): number => a.after - b.after || a.skip - b.skip;
export const laterPlace = (a: FeedCursor, b: FeedCursor): FeedCursor => (comparePlaces(a, b) < 0 ? b : a);

/** True if `change` comes after the position. */
export function follows({ revision, index }: FilteredChange, { after, skip }: FeedCursor): boolean {
  return revision > after + 1 || (revision === after + 1 && index >= skip);
}

/** Returns the position that directly follows `change`. */
export function placeAfter({ revision, index, isLast }: FilteredChange): FeedCursor {
  return isLast ? { after: revision, skip: 0 } : { after: revision - 1, skip: index + 1 };
}

export const BEGIN = 'begin';
const CURSOR_PART = /^(\d{1,5}):(\d{1,16})\.(\d{1,9})$/;

/**
 * Formats a watch's cursor string. It has one `shard:after.skip` position for each watched shard, for example
 * `0:120.0,1:33.2`.
 */
export function writeCursor(positions: ReadonlyMap<number, FeedCursor>): string {
  return [...positions].map(([shard, { after, skip }]) => `${shard}:${after}.${skip}`).join(',');
}

/**
 * Detects a watch cursor that was made for a different set of shards than `shards`, and returns the highest revision in
 * that cursor. Returns undefined if the shards match or the cursor is malformed.
 */
export function foreignRevision(cursor: string, shards: readonly number[]): number | undefined {
  const parts = cursor.split(',').map((part) => CURSOR_PART.exec(part));
  const named = new Set(parts.map((part) => Number(part?.[1])));
  if (parts.includes(null) || (named.size === shards.length && shards.every((shard) => named.has(shard))))
    return undefined;
  return parts.reduce((highest, part) => Math.max(highest, Number(part?.[2])), 0);
}

/**
 * Parses a watch cursor into a position for each shard. Returns undefined for the special cursor BEGIN, which has no
 * positions. Throws if the cursor does not cover exactly the given `shards`.
 */
export function readCursor(cursor: string, shards: readonly number[]): Map<number, FeedCursor> | undefined {
  if (cursor === BEGIN) return undefined;
  const positions = new Map<number, FeedCursor>();
  for (const part of cursor.split(',')) {
    const numbers = CURSOR_PART.exec(part)?.slice(1).map(Number);
    if (numbers === undefined) break;
    const [shard, after, skip] = numbers as [number, number, number];
    positions.set(shard, { after, skip });
  }
  if (positions.size === shards.length && shards.every((shard) => positions.has(shard))) return positions;
  throw new SynodError(
    'ERR_SYNOD_CONFIG',
    `Invalid cursor '${cursor}'. Pass the cursor of a watch of the same keys, or omit it.`,
  );
}
