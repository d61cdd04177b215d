/**
 * Simulates the latency and bandwidth of each link. They stay the same for the whole run, even after faults are healed.
 *
 *   send ─▶ send buffer ─▶ bandwidth limit ─▶ latency ─▶ receiver        control frames have only the latency
 */
import type { Prng } from '../../src/base/prng.ts';
import type { MemberIndex } from '../../src/base/types.ts';
import { HOLD_MS } from '../../src/transport/link/backlog-meter.ts';
import type { FaultCounts } from './fault-counts.ts';
import type { FaultMix } from './faults.ts';
import { TICK_MS } from './member-clock.ts';

/** The size of the send buffer for one direction of a link. It holds about twenty of the simulator's batches. */
const RING_BYTES = 1 << 16;

export class LinkWays {
  readonly #count: number;
  readonly #ticks: Int32Array;
  readonly #bytesPerTick: number;
  /** The number of bytes in the send buffer of each link direction. */
  readonly #waiting: Float64Array;
  /** The longest recent wait of a bulk frame in each direction, and the tick until which it counts. */
  readonly #peaks: { ticks: number; untilTick: number }[];
  #tick = 0;
  readonly #counts: FaultCounts;

  constructor(count: number, prng: Prng, { distanceTicks, linkBytesPerTick }: FaultMix, counts: FaultCounts) {
    this.#count = count;
    this.#counts = counts;
    this.#bytesPerTick = linkBytesPerTick;
    this.#ticks = Int32Array.from({ length: count * count }, () => prng.range(0, distanceTicks + 1));
    this.#waiting = new Float64Array(count * count);
    this.#peaks = Array.from({ length: count * count }, () => ({ ticks: 0, untilTick: 0 }));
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
    if (this.#bytesPerTick === 0) return ticks;
    const wait = Math.floor(this.#waiting[link] / this.#bytesPerTick);
    if (wait >= this.#peak(link)) this.#peaks[link] = { ticks: wait, untilTick: this.#tick + wait + HOLD_MS / TICK_MS };
    return ticks + wait;
  }

  /** Stands in for the transport's backlog meter, which the node simulator runs. */
  backlogMs(one: MemberIndex, other: MemberIndex): number {
    return TICK_MS * (this.#peak(one * this.#count + other) + this.#peak(other * this.#count + one));
  }

  #peak(link: number): number {
    const { ticks, untilTick } = this.#peaks[link];
    return this.#tick < untilTick ? ticks : Math.floor(this.#waiting[link] / (this.#bytesPerTick || Infinity));
  }

  /** Called when a member flushes its transport. If bandwidth is unlimited, its send buffers are emptied at once. */
  flush(from: MemberIndex): void {
    if (this.#bytesPerTick === 0) this.#waiting.fill(0, from * this.#count, (from + 1) * this.#count);
  }

  tick(): void {
    this.#tick += 1;
    for (let link = 0; link < this.#waiting.length; link++)
      this.#waiting[link] = Math.max(0, this.#waiting[link] - this.#bytesPerTick);
  }

  /** An upper bound on the round-trip latency of any link, in ticks. */
  get ticksMax(): number {
    return 2 * Math.max(...this.#ticks);
  }
}
