/**
 * Finds the shards that are worth moving to one leader although there are too many to move all. Every node applies all
 * commands, so all measure nearly the same rates. A shard between the two thresholds stays where it is, so that nodes
 * whose measurements differ do not pass it back and forth.
 */
import type { GroupId } from '../../base/types.ts';

/** The commands per second from which a shard counts as used, and as busy. */
const [USED, BUSY] = [10, 50];
const BUSY_SAMPLES = 3;
/** A shard is quiet again after this many samples below USED. */
const QUIET_SAMPLES = 30;

export class BusyShards {
  /** Rises whenever the load of a shard changes its class. */
  changes = 0;
  readonly #used = new Map<GroupId, { busy: number; quiet: number }>();
  #totals: readonly number[] | undefined;

  loadOf(shard: GroupId): 'quiet' | 'used' | 'busy' {
    const samples = this.#used.get(shard);
    return samples === undefined ? 'quiet' : samples.busy < BUSY_SAMPLES ? 'used' : 'busy';
  }

  /** Call it once a second with each shard's total of commands, or with undefined if nothing was logged. */
  sample(totals: readonly number[] | undefined): void {
    for (const [shard, total] of totals?.entries() ?? []) {
      const rate = total - (this.#totals?.[shard] ?? total);
      if (rate < USED) continue;
      const before = this.loadOf(shard);
      this.#used.set(shard, { busy: (this.#used.get(shard)?.busy ?? 0) + (rate >= BUSY ? 1 : 0), quiet: 0 });
      if (this.loadOf(shard) !== before) this.changes += 1;
    }
    this.#totals = totals ?? this.#totals;
    for (const [shard, samples] of this.#used) {
      if (samples.quiet++ < QUIET_SAMPLES) continue;
      this.#used.delete(shard);
      this.changes += 1;
    }
  }
}
