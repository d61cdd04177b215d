/**
 * The sending half of one stream to one peer. It sends from the outbound rings of all group workers, round-robin, onto
 * one channel.
 *
 *   ring of worker 0 ─┐
 *   ring of worker 1 ─┼─ one burst from each in turn ─▶ channel        in flight, oldest first: [ring, bytes] …
 *   ring of worker 2 ─┘                                    └ onReleased ─▶ the ring may reuse the bytes
 *
 * A stream switches channels only when nothing is in flight on the old one, because ring bytes must be released in
 * order.
 */
import { assert } from '../../base/assert.ts';
import { BURST_BYTES_TARGET, FRAME_ALIGNMENT } from '../../base/limits.ts';
import { RangeConsumer } from '../../platform/memory/ring-range.ts';
import type { Channel } from '../channel/channel.ts';

interface Flight {
  ring: RangeConsumer;
  size: number;
}

/** Counts the frames and bytes sent. */
export interface PumpMeter {
  addOut(frames: number, bytes: number): void;
}

export class StreamSender {
  readonly #rings: readonly RangeConsumer[];
  readonly #meter: PumpMeter;
  readonly #flights: Flight[] = [];
  #channel: Channel | undefined = undefined;
  #turn = 0;

  constructor(rings: readonly SharedArrayBuffer[], meter: PumpMeter) {
    this.#rings = rings.map((ring) => new RangeConsumer(ring, FRAME_ALIGNMENT));
    this.#meter = meter;
  }

  /** Sends as many waiting frames as `channel` accepts, and returns the number of bursts. */
  pump(channel: Channel): number {
    if (channel !== this.#channel) {
      if (this.#flights.length > 0) return 0;
      this.#channel = channel;
    }
    let bursts = 0;
    // Stop after a full pass in which no ring had anything to send.
    for (let idle = 0; idle < this.#rings.length && channel.room() > 0; ) {
      const ring = this.#rings[this.#turn] as RangeConsumer;
      this.#turn = (this.#turn + 1) % this.#rings.length;
      if (this.#sendFrom(ring, channel)) {
        bursts += 1;
        idle = 0;
      } else {
        idle += 1;
      }
    }
    if (bursts > 0) channel.flush();
    return bursts;
  }

  #sendFrom(ring: RangeConsumer, channel: Channel): boolean {
    const size = ring.next(Math.min(BURST_BYTES_TARGET, channel.room()));
    if (size === 0) return false;
    this.#flights.push({ ring, size });
    this.#meter.addOut(ring.records, size);
    channel.send(ring.bytes, ring.offset, size);
    return true;
  }

  /** Releases the oldest `size` bytes in flight. Calls from an abandoned channel are ignored. */
  release(channel: Channel, size: number): void {
    if (channel !== this.#channel) return;
    let left = size;
    while (left > 0) {
      const flight = this.#flights[0];
      assert(flight !== undefined, 'only bytes that were sent can be released');
      const part = Math.min(left, flight.size);
      flight.ring.release(part);
      flight.size -= part;
      left -= part;
      if (flight.size === 0) this.#flights.shift();
    }
  }

  /**
   * Releases the ring bytes that were in flight on a closed channel. Their frames are lost, and the Paxos layer
   * retransmits them.
   */
  lose(channel: Channel): void {
    if (channel !== this.#channel) return;
    for (const { ring, size } of this.#flights) ring.release(size);
    this.#flights.length = 0;
    this.#channel = undefined;
  }

  /** Drops all waiting frames and returns their number. Old frames must not be sent when the link comes back (S24). */
  discard(): number {
    assert(this.#flights.length === 0, 'nothing is in flight on a link that is down');
    let frames = 0;
    for (const ring of this.#rings) frames += ring.discard();
    return frames;
  }

  hasWaiting(): boolean {
    for (const ring of this.#rings) if (!ring.isEmpty()) return true;
    return false;
  }

  /** True if frames are waiting and `channel` can accept some. */
  isDue(channel: Channel): boolean {
    if (channel !== this.#channel && this.#flights.length > 0) return false;
    return this.hasWaiting() && channel.room() > 0;
  }
}
