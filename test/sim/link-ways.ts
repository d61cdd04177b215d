/**
 * Simulates the latency and bandwidth of each link. They stay the same for the whole run, even after faults are healed.
 *
 *   send ─▶ send buffer ─▶ bandwidth limit ─▶ latency ─▶ receiver        control frames have only the latency
 */
import type { Prng } from '../../src/base/prng.ts';
import type { MemberIndex } from '../../src/base/types.ts';
import type { FaultCounts } from './fault-counts.ts';
import type { FaultMix } from './faults.ts';

/** The size of the send buffer for one direction of a link. It holds about twenty of the simulator's batches. */
const RING_BYTES = 1 << 16;

export class LinkWays {
  readonly #count: number;
  readonly #ticks: Int32Array;
  readonly #bytesPerTick: number;
  /** The number of bytes in the send buffer of each link direction. */
  readonly #waiting: Float64Array;
  readonly #counts: FaultCounts;

  constructor(count: number, prng: Prng, { distanceTicks, linkBytesPerTick }: FaultMix, counts: FaultCounts) {
    this.#count = count;
    this.#counts = counts;
    this.#bytesPerTick = linkBytesPerTick;
    this.#ticks = Int32Array.from({ length: count * count }, () => prng.range(0, distanceTicks + 1));
    this.#waiting = new Float64Array(count * count);
  }

  hasRoom(from: MemberIndex, to: MemberIndex, size: number): boolean {
    // A request for the largest value would take half of a real ring, so it is capped at half of this smaller one.
    const needed = Math.min(size, RING_BYTES / 2);
    const isFree = this.#waiting[from * this.#count + to] + needed <= RING_BYTES;
    if (!isFree) this.#counts.fullRing += 1;
    return isFree;
  }

  /**
   * Returns the number of ticks until a frame that is sent now arrives. A bulk frame queues behind earlier bulk frames.
   */
  pass(from: MemberIndex, to: MemberIndex, size: number, isBulk: boolean): number {
    const link = from * this.#count + to;
    const ticks = this.#ticks[link];
    if (ticks > 0) this.#counts.farFrame += 1;
    if (!isBulk) return ticks;
    this.#waiting[link] += size;
    return this.#bytesPerTick === 0 ? ticks : ticks + Math.floor(this.#waiting[link] / this.#bytesPerTick);
  }

  /** Called when a member flushes its transport. If bandwidth is unlimited, its send buffers are emptied at once. */
  flush(from: MemberIndex): void {
    if (this.#bytesPerTick === 0) this.#waiting.fill(0, from * this.#count, (from + 1) * this.#count);
  }

  tick(): void {
    for (let link = 0; link < this.#waiting.length; link++)
      this.#waiting[link] = Math.max(0, this.#waiting[link] - this.#bytesPerTick);
  }

  /** An upper bound on the round-trip latency of any link, in ticks. */
  get ticksMax(): number {
    return 2 * Math.max(...this.#ticks);
  }
}
