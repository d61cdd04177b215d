/**
 * Runs the replays of a WAL's groups side by side, one cached block of the WAL at a time. Their records are interleaved,
 * so replaying one group after another would read the whole WAL once per group.
 */
import type { LogPosition } from '../../base/types.ts';
import { CACHE_BLOCK_BYTES } from '../../storage/wal/block-cache.ts';

export interface Replay<Result> {
  /** Each step applies at most one slot. The first one also restores the snapshot. */
  readonly steps: Generator<void, Result>;
  /** Returns the position of the record that the next step reads, or 0 if it reads none. */
  nextPosition(): LogPosition;
}

/** Returns the results in the order of `replays`. It yields between steps. */
export function* inLogOrder<Result>(replays: readonly Replay<Result>[]): Generator<void, Result[]> {
  const results: IteratorResult<void, Result>[] = [];
  for (let end = 0; end < Number.POSITIVE_INFINITY;) {
    let lowest = Number.POSITIVE_INFINITY;
    for (let i = 0; i < replays.length; i++) {
      const { steps, nextPosition } = replays[i];
      results[i] ??= steps.next();
      while (results[i].done !== true && nextPosition() < end) {
        yield;
        results[i] = steps.next();
      }
      if (results[i].done !== true) lowest = Math.min(lowest, nextPosition());
    }
    end = (Math.floor(lowest / CACHE_BLOCK_BYTES) + 1) * CACHE_BLOCK_BYTES;
  }
  return results.map(({ value }) => value as Result);
}
