/**
 * The sending half of one stream (bulk or control) to one peer. It takes frames from the outbound ring buffers of all
 * group workers, round-robin, and sends them over one channel in bursts.
 *
 *   ring of worker 0 ─┐
 *   ring of worker 1 ─┼─ one burst from each in turn ─▶ channel        in flight, oldest first: [ring, bytes] …
 *   ring of worker 2 ─┘                                    └ onReleased ─▶ the ring may reuse the bytes
 *
 * A stream switches to a new channel only when nothing is in flight on the old one, because a ring's bytes must be
 * released in the order in which they were sent.
 */
import { assert } from '../../base/assert.ts';
import { BURST_BYTES_TARGET, FRAME_ALIGNMENT } from '../../base/limits.ts';
import { RING_HEAD_WORD, RING_TAIL_WORD } from '../../rings/layout.ts';
import { RangeConsumer } from '../../rings/ring-range.ts';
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
  /** The control words of each ring, and its tail at the last `mark`. */
  readonly #marks: readonly { words: Int32Array; tail: number }[];
  readonly #flights: Flight[] = [];
  #channel: Channel | undefined = undefined;
  #turn = 0;

  constructor(rings: readonly SharedArrayBuffer[], meter: PumpMeter) {
    this.#rings = rings.map((ring) => new RangeConsumer(ring, FRAME_ALIGNMENT));
    this.#meter = meter;
    this.#marks = rings.map((ring) => ({ words: new Int32Array(ring), tail: 0 }));
  }

  /** The memory of the rings from which frames are sent. */
  get sources(): readonly Uint8Array[] {
    return this.#rings.map((ring) => ring.bytes);
  }

  /** Sends as many waiting frames as `channel` accepts, and returns the number of bursts that were sent. */
  pump(channel: Channel): number {
    if (channel !== this.#channel) {
      if (this.#flights.length > 0) return 0;
      this.#channel = channel;
    }
    let bursts = 0;
    // Visit the workers' ring buffers round-robin. Stop when the channel is full, or after a full pass in which no ring
    // had anything to send.
    for (let idle = 0; idle < this.#rings.length && channel.room() > 0;) {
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

  /**
   * Lets the outbound ring buffers reuse the oldest `size` bytes that were in flight, because `channel` has finished
   * sending them. The call is ignored if `channel` is no longer the one in use.
   */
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
   * Call this when `channel` has closed. It lets the outbound ring buffers reuse the bytes that were still in flight on
   * it. Those frames are lost, and the Paxos layer retransmits them.
   */
  lose(channel: Channel): void {
    if (channel !== this.#channel) return;
    for (const { ring, size } of this.#flights) ring.release(size);
    this.#flights.length = 0;
    this.#channel = undefined;
  }

  /**
   * Drops all frames that are waiting to be sent, and returns their number. This is done while the link is down, so
   * that stale frames are not sent when it reconnects (rule S24).
   */
  discard(): number {
    assert(this.#flights.length === 0, 'a link that is down must have nothing in flight');
    let frames = 0;
    for (const ring of this.#rings) frames += ring.discard();
    return frames;
  }

  /** Notes the frames that are in the rings now. */
  mark(): void {
    for (const mark of this.#marks) mark.tail = Atomics.load(mark.words, RING_TAIL_WORD);
  }

  /** True if a channel has taken all frames that were in the rings at the last `mark`. */
  get hasSentMarked(): boolean {
    return this.#marks.every(
      ({ words, tail }, i) => this.#rings[i].isEmpty() || ((Atomics.load(words, RING_HEAD_WORD) - tail) | 0) >= 0,
    );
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
