/**
 * Simulates the network between replicas. Frames can be lost, duplicated, delayed and reordered. A link can be cut in
 * one or both directions, or clogged, which holds all of its frames for a while and then delivers them at once.
 *
 * Some frames are delivered again much later, possibly after their sender and receiver have restarted.
 *
 *   send ─▶ cut? lost? duplicated? ─▶ latency and bandwidth (link-ways.ts) ─▶ clogged? ─▶ inbox ─▶ receive
 */

import { ACCEPTOR_WINDOW_SLOTS } from '../../src/base/limits.ts';
import type { Prng } from '../../src/base/prng.ts';
import type { MemberIndex } from '../../src/base/types.ts';
import { RECORD_SIZE_WORD } from '../../src/rings/layout.ts';
import type { FrameHandler, Transport } from '../../src/transport/transport.ts';
import type { FaultCounts } from './fault-counts.ts';
import { LinkCuts } from './fault-links.ts';
import type { FaultMix } from './faults.ts';
import { LinkWays } from './link-ways.ts';

const FRAME_BYTES_MAX = 1 << 19;
/** The capacity of an inbox in frames. Like a real control ring, it holds a complete phase 1 response and some more. */
const ROOM_FRAMES = ACCEPTOR_WINDOW_SLOTS + 256;
/** Frames are allocated from shared buffers ("slabs") of this size, because a buffer per frame would be too slow. */
const SLAB_BYTES = 1 << 20;

interface Frame {
  from: MemberIndex;
  to: MemberIndex;
  /** The shared buffer that contains the frame at `offset`. */
  bytes: Uint8Array;
  words: Int32Array;
  offset: number;
  dueTick: number;
}

/** The maximum number, and the maximum size, of the frames that are kept to be delivered again later. */
const OLD_FRAMES = 64;
const OLD_BYTES_MAX = 1 << 12;

/** One direction of a link that holds back all frames until `untilTick`. */
interface Clog {
  from: MemberIndex;
  to: MemberIndex;
  untilTick: number;
  frames: Frame[];
}

/** Called for every frame that a member sends. The frame begins at `words[start]`. */
export type FrameWatcher = (from: MemberIndex, to: MemberIndex, words: Int32Array, start: number) => void;

export class SimNetwork {
  readonly #prng: Prng;
  readonly #counts: FaultCounts;
  readonly #now: () => number;
  readonly #watch: FrameWatcher;
  faults: FaultMix;
  readonly cuts: LinkCuts;
  readonly ways: LinkWays;
  readonly #inboxes: Frame[][];
  /** The frames in flight, by arrival tick. */
  readonly #onWay = new Map<number, Frame[]>();
  readonly #clogs: Clog[] = [];
  readonly #count: number;
  frames = 0;
  /**
   * The frames that are kept to be delivered again. They are copies, so that one frame does not keep a whole shared
   * buffer alive.
   */
  readonly #old: Frame[] = [];
  readonly #replayPrng: Prng;
  #slabBytes = new Uint8Array(0);
  #slabWords = new Int32Array(0);
  #slabEnd = 0;

  constructor(
    count: number,
    prng: Prng,
    faults: FaultMix,
    counts: FaultCounts,
    now: () => number,
    watch: FrameWatcher,
  ) {
    this.#prng = prng;
    this.#counts = counts;
    this.#now = now;
    this.#watch = watch;
    this.faults = faults;
    this.#count = count;
    this.#replayPrng = prng.fork('replay');
    this.ways = new LinkWays(count, prng.fork('ways'), faults, counts);
    this.cuts = new LinkCuts(count, prng.fork('cuts'), counts);
    this.#inboxes = Array.from({ length: count }, () => []);
  }

  /** Copies a frame of `size` bytes from `source`, and sends it. */
  send(from: MemberIndex, to: MemberIndex, source: Int32Array, size: number, isBulk: boolean): void {
    this.frames += 1;
    const count = (size + 3) >> 2;
    if ((this.#slabEnd + count) * 4 > this.#slabBytes.length) this.#newSlab();
    const words = this.#slabWords;
    const start = this.#slabEnd;
    for (let i = 0; i < count; i++) words[start + i] = source[i];
    this.#slabEnd += count;
    this.#watch(from, to, words, start);
    if (this.#replayPrng.chance(this.faults.replay) && count * 4 <= OLD_BYTES_MAX) this.#keep(from, to, start, count);
    this.#pass(from, to, start * 4, this.ways.pass(from, to, size, isBulk));
  }

  #keep(from: MemberIndex, to: MemberIndex, start: number, count: number): void {
    const words = this.#slabWords.slice(start, start + count);
    const frame = { from, to, words, bytes: new Uint8Array(words.buffer), offset: 0, dueTick: 0 };
    if (this.#old.length < OLD_FRAMES) this.#old.push(frame);
    else this.#old[this.#replayPrng.range(0, OLD_FRAMES)] = frame;
  }

  /** Delivers a random old frame again. */
  replay(): void {
    if (this.#old.length === 0) return;
    const frame = this.#replayPrng.pick(this.#old);
    this.#counts.replay += 1;
    (this.#inboxes[frame.to] as Frame[]).push(frame);
  }

  #newSlab(): void {
    this.#slabBytes = new Uint8Array(SLAB_BYTES);
    this.#slabWords = new Int32Array(this.#slabBytes.buffer);
    this.#slabEnd = 0;
  }

  #pass(from: MemberIndex, to: MemberIndex, offset: number, ticks: number): void {
    if (this.cuts.isCut(from, to)) {
      this.#counts.partitionedFrame += 1;
      return;
    }
    if (this.#prng.chance(this.faults.loss)) {
      this.#counts.loss += 1;
      return;
    }
    this.#deliver(from, to, offset, ticks);
    if (this.#prng.chance(this.faults.duplicate)) {
      this.#counts.duplicate += 1;
      this.#deliver(from, to, offset, ticks);
    }
  }

  #deliver(from: MemberIndex, to: MemberIndex, offset: number, ticks: number): void {
    const wait =
      this.faults.delayTicksMax > 0 && this.#prng.chance(0.2) ? this.#prng.range(0, this.faults.delayTicksMax + 1) : 0;
    if (wait > 0) this.#counts.delay += 1;
    const frame = {
      from,
      to,
      bytes: this.#slabBytes,
      words: this.#slabWords,
      offset,
      dueTick: this.#now() + ticks + wait,
    };
    const clog = this.#clogs.find((candidate) => candidate.from === from && candidate.to === to);
    if (clog === undefined) this.#travel(frame);
    else if (clog.frames.length < ROOM_FRAMES) {
      this.#counts.cloggedFrame += 1;
      clog.frames.push(frame);
    }
  }

  #travel(frame: Frame): void {
    const { dueTick, to } = frame;
    if (dueTick <= this.#now()) {
      (this.#inboxes[to] as Frame[]).push(frame);
      return;
    }
    const others = this.#onWay.get(dueTick);
    if (others === undefined) this.#onWay.set(dueTick, [frame]);
    else others.push(frame);
  }

  /** Makes one direction of a random link hold back all frames for a while. */
  clog(): void {
    const from = this.#prng.range(0, this.#count);
    const to = (from + this.#prng.range(1, this.#count)) % this.#count;
    if (this.#clogs.some((other) => other.from === from && other.to === to)) return;
    this.#counts.clog += 1;
    const untilTick = this.#now() + this.#prng.range(1, 2 * this.faults.clogTicks + 2);
    this.#clogs.push({ from, to, untilTick, frames: [] });
  }

  /**
   * Advances one tick: delivers the frames that are due, updates link cuts, and releases the frames of clogs that have
   * ended.
   */
  tick(): void {
    this.ways.tick();
    for (const frame of this.#onWay.get(this.#now()) ?? NO_FRAMES) (this.#inboxes[frame.to] as Frame[]).push(frame);
    this.#onWay.delete(this.#now());
    this.cuts.tick(this.#now());
    for (let i = this.#clogs.length - 1; i >= 0; i--) {
      const clog = this.#clogs[i] as Clog;
      if (clog.untilTick > this.#now()) continue;
      this.#clogs.splice(i, 1);
      for (const frame of clog.frames) this.#travel(frame);
    }
  }

  /** Takes at most `limit` frames from a member's inbox. */
  receive(to: MemberIndex, limit: number): Frame[] {
    const inbox = this.#inboxes[to] as Frame[];
    return inbox.length === 0 ? NO_FRAMES : inbox.splice(0, limit);
  }

  /**
   * Returns the number of frames in a member's inbox. It is Infinity for an unknown member, so that sending to it
   * fails.
   */
  waiting(to: MemberIndex): number {
    return this.#inboxes[to]?.length ?? Infinity;
  }

  /** Discards all frames in flight to a member that has crashed. */
  drop(to: MemberIndex): void {
    this.#inboxes[to] = [];
    for (const [tick, frames] of this.#onWay)
      this.#onWay.set(
        tick,
        frames.filter((frame) => frame.to !== to),
      );
    for (const clog of this.#clogs) if (clog.to === to) clog.frames = [];
  }

  /** Restores all links, and releases the frames that clogged links were holding. */
  heal(): void {
    this.cuts.heal();
    for (const clog of this.#clogs) clog.untilTick = 0;
    this.tick();
  }
}

const NO_FRAMES: Frame[] = [];

/** A member's endpoint of the simulated network. It is reused across the member's restarts. */
export class SimTransport implements Transport {
  readonly outBytes = new Uint8Array(FRAME_BYTES_MAX);
  readonly outWords = new Int32Array(this.outBytes.buffer);
  /** The round trip that this transport reports for every link, whatever its latency. */
  reportedRoundTripUs = 0;
  readonly #network: SimNetwork;
  readonly #self: MemberIndex;
  readonly #idsByPlace: () => readonly number[];
  #to = -1;
  #size = 0;
  #isBulk = false;

  /** `idsByPlace` returns the id of the node at each member index. This node has links only to those nodes. */
  constructor(network: SimNetwork, self: MemberIndex, idsByPlace: () => readonly number[]) {
    this.#network = network;
    this.#self = self;
    this.#idsByPlace = idsByPlace;
  }

  claim(place: MemberIndex, size: number, isBulk: boolean): number {
    const to = this.#at(place);
    if (isBulk ? !this.hasRoom(place, size) : this.#network.waiting(to) >= ROOM_FRAMES) return -1;
    this.#isBulk = isBulk;
    this.#to = to;
    this.#size = size;
    this.outWords.fill(0, 0, 16);
    this.outWords[RECORD_SIZE_WORD] = size;
    return 0;
  }

  publish(): void {
    this.#network.send(this.#self, this.#to, this.outWords, this.#size, this.#isBulk);
  }

  abandon(): void {}

  roundTripUs(): number {
    return this.reportedRoundTripUs;
  }

  backlogMs(place: MemberIndex): number {
    const to = this.#at(place);
    return this.#network.waiting(to) === Infinity ? 0 : this.#network.ways.backlogMs(this.#self, to);
  }

  hasRoom(place: MemberIndex, size: number): boolean {
    const to = this.#at(place);
    return this.#network.waiting(to) < ROOM_FRAMES && this.#network.ways.hasRoom(this.#self, to, size);
  }

  #at(place: MemberIndex): MemberIndex {
    return (this.#idsByPlace()[place] ?? 0) - 1;
  }

  poll(handler: FrameHandler, limit: number): number {
    const frames = this.#network.receive(this.#self, limit);
    for (const { from, words, bytes, offset } of frames) {
      // Drop frames from a node that is not in this node's member table, because no link to it would exist.
      if (!this.#idsByPlace().includes(from + 1)) continue;
      handler(words, bytes, offset, words[(offset >> 2) + RECORD_SIZE_WORD]);
    }
    return frames.length;
  }

  flush(): void {
    this.#network.ways.flush(this.#self);
  }
}
