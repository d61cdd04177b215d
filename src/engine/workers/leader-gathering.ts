/**
 * Decides which shards one node should lead together. Shards with the same leader share its network round trips and WAL
 * writes. With leaders on different nodes, each shard pays for its own, so at moderate load four shards carry a quarter
 * of the writes of one. Spreading pays off only when the bytes that a leader sends become its limit.
 *
 *   idle or heavy ── moderate for ENTER_SAMPLES ──▶ gathered ── idle or heavy for LEAVE_SAMPLES ──▶ spread again
 *
 * Every node applies all commands, so all nodes reach the same decision without messages. A disagreement costs a few
 * transfers, with growing pauses (paxos/preferred-leader), and affects only speed.
 */
import type { GroupId } from '../../base/types.ts';

/** The load is moderate from this many commands per second, up to this many logged bytes per second. */
const COMMANDS_MIN = 1000;
const BYTES_MAX = 16e6;
/**
 * While shards share one leader, `COMMANDS_MIN` and `BYTES_MAX` are relaxed by this factor, so that a load near either
 * limit does not move leaders back and forth.
 */
const HYSTERESIS = 2;
/** A shard with fewer commands per second than this keeps its current leader, so that it can quiesce. */
const SHARD_COMMANDS_MIN = 50;
const ENTER_SAMPLES = 3;
const LEAVE_SAMPLES = 10;

export class LeaderGathering {
  /** The shards that one node should lead together. The set is empty unless the load is moderate. */
  readonly shards = new Set<GroupId>();
  /** The number of consecutive load samples that favor switching between one shared leader and spread leaders. */
  #streak = 0;

  /**
   * Processes one second's load: `rates` is the number of commands per shard, and `bytes` the number of bytes written
   * to the WALs.
   */
  sample(rates: readonly number[], bytes: number): void {
    const isGathered = this.shards.size > 0;
    const margin = isGathered ? HYSTERESIS : 1;
    const commands = rates.reduce((sum, rate) => sum + rate, 0);
    const isModerate = commands * margin >= COMMANDS_MIN && bytes <= BYTES_MAX * margin;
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
