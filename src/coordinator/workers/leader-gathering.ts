/**
 * Decides which shards should all be led by the same member ("gathered"). Shards with the same leader share round trips
 * and WAL writes, whereas shards with different leaders each pay for their own. At moderate load, four shards with
 * spread leaders therefore reach half the write rate of a single shard in one process, and a quarter at nodes.
 * Spreading leaders pays off only once a leader is limited by the bytes that it can copy and send, and only if the
 * other leaders get other cores.
 *
 *   idle or heavy ── moderate for ENTER_SAMPLES ──▶ gathered ── idle or heavy for LEAVE_SAMPLES ──▶ spread again
 *
 * Every node applies all commands and so measures the same load, which lets the nodes reach the same decision without
 * messages. If they do disagree, only speed suffers: leadership is transferred a few times, with growing pauses
 * (paxos/preferred-leader).
 */
import type { GroupId } from '../../base/types.ts';

/**
 * The load counts as moderate if there are at least `COMMANDS_MIN` commands per second and at most `BYTES_MAX` bytes
 * per second are written to the WALs. Under moderate load, one node leads all busy shards.
 */
const COMMANDS_MIN = 1000;
const BYTES_MAX = 16e6;
/**
 * While shards share one leader, `COMMANDS_MIN` and `BYTES_MAX` are relaxed by this factor, so that a load near either
 * limit does not move leaders back and forth.
 */
const HYSTERESIS = 2;
/**
 * A shard with fewer commands per second than this is not moved to the node that leads the busy shards. It keeps its
 * leader, so that it can become idle (quiesce).
 */
const SHARD_COMMANDS_MIN = 50;
const ENTER_SAMPLES = 3;
const LEAVE_SAMPLES = 10;

export class LeaderGathering {
  /** The shards that one node should lead together. The set is empty unless the load is moderate. */
  readonly shards = new Set<GroupId>();
  /** The number of consecutive load samples that favor switching between one shared leader and spread leaders. */
  #streak = 0;
  readonly #bytesMax: number;

  /** `sharesCores` is true if the members have no cores of their own, so that no load counts as heavy. */
  constructor(sharesCores = false) {
    this.#bytesMax = sharesCores ? Number.POSITIVE_INFINITY : BYTES_MAX;
  }

  /**
   * Processes one second's load: `rates` is the number of commands per shard, and `bytes` the number of bytes written
   * to the WALs.
   */
  sample(rates: readonly number[], bytes: number): void {
    const isGathered = this.shards.size > 0;
    const margin = isGathered ? HYSTERESIS : 1;
    const commands = rates.reduce((sum, rate) => sum + rate, 0);
    const isModerate = commands * margin >= COMMANDS_MIN && bytes <= this.#bytesMax * margin;
    this.#streak = isModerate === isGathered ? 0 : this.#streak + 1;
    if (isModerate && (isGathered || this.#streak >= ENTER_SAMPLES)) {
      for (const [shard, rate] of rates.entries()) if (rate >= SHARD_COMMANDS_MIN) this.shards.add(shard);
      this.#streak = 0;
    } else if (this.#streak >= LEAVE_SAMPLES) {
      this.shards.clear();
      this.#streak = 0;
    }
  }
}
