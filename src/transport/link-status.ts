/**
 * The link status block is shared memory in which the transport worker publishes the state of its links, one cache line
 * per member. The layout is LINK_* in rings/layout.
 *
 *   transport worker ─ LinkStatusWriter ─▶ line per member ─ readLinkStatus ─▶ application thread
 *                                                          └ state word ─▶ the group workers' RingTransport
 */

import { REASONS, type Reason, reasonOf } from '../api/status/link-reasons.ts';
import type { ChannelKind, LinkSnapshot } from '../api/status/status.ts';
import { assert } from '../base/assert.ts';
import { MEMBERS_MAX } from '../base/limits.ts';
import { loadNumber, storeNumber } from '../rings/counters.ts';
import {
  LINE_BYTES,
  LINE_WORDS,
  LINK_BACKLOG_WORD,
  LINK_BULK_RTT_WORD,
  LINK_BURSTS_IN_WORD,
  LINK_BURSTS_OUT_WORD,
  LINK_BYTES_IN_WORD,
  LINK_BYTES_OUT_WORD,
  LINK_CONNECTING,
  LINK_CONNECTS_WORD,
  LINK_DOWN,
  LINK_DROPS_IN_WORD,
  LINK_DROPS_OUT_WORD,
  LINK_FRAMES_IN_WORD,
  LINK_FRAMES_OUT_WORD,
  LINK_KIND_NONE,
  LINK_KIND_RDMA,
  LINK_KIND_SHM,
  LINK_KIND_TCP,
  LINK_KIND_TLS,
  LINK_KIND_WORD,
  LINK_LEAST_RTT_WORD,
  LINK_NUMBER_WORD,
  LINK_PROVIDER_WORD,
  LINK_PROVIDERS,
  LINK_REASON_WORD,
  LINK_REFUSALS_WORD,
  LINK_RTT_WORD,
  LINK_STATE_WORD,
  LINK_UP,
} from '../rings/layout.ts';

/** The index of the status entry that counts connections from peers that did not authenticate as a member. */
export const STRANGERS_LINE = MEMBERS_MAX;
const LINES = MEMBERS_MAX + 1;
/** A link's distance is the least of this many pings, so that a busy host does not look far away. */
export const ROUND_TRIP_SAMPLES = 32;
const UNMEASURED_US = 2 ** 31 - 1;

const KIND_CODES: Record<ChannelKind, number> = {
  tcp: LINK_KIND_TCP,
  tls: LINK_KIND_TLS,
  shm: LINK_KIND_SHM,
  rdma: LINK_KIND_RDMA,
};
const KIND_NAMES: readonly (ChannelKind | 'none')[] = ['none', 'tcp', 'tls', 'shm', 'rdma'];
const STATE_NAMES = ['down', 'connecting', 'up'] as const;

export function createLinkStatus(): SharedArrayBuffer {
  return new SharedArrayBuffer(LINES * LINE_BYTES);
}

/**
 * Marks the link to member index `line` as up or down. This is used for links between replicas in one process, which
 * have no transport worker to maintain their status.
 */
export function setLinkUp(block: SharedArrayBuffer, line: number, isUp: boolean): void {
  Atomics.store(new Int32Array(block), line * LINE_WORDS + LINK_STATE_WORD, isUp ? LINK_UP : LINK_DOWN);
}

export function isLinkUp(block: SharedArrayBuffer, line: number): boolean {
  return Atomics.load(new Int32Array(block), line * LINE_WORDS + LINK_STATE_WORD) === LINK_UP;
}

/** Returns the least recent round trip to a member in microseconds, or 0 while the link is down or unmeasured. */
export function leastRoundTripUs(block: SharedArrayBuffer, line: number): number {
  return Atomics.load(new Int32Array(block), line * LINE_WORDS + LINK_LEAST_RTT_WORD);
}

/**
 * Writes one member's entry in the shared link status memory. A new writer, such as one created after a worker restart,
 * keeps the existing counters and marks the link as down.
 */
export class LinkStatusWriter {
  readonly #words: Int32Array;
  readonly #line: number;
  readonly #counts = new Float64Array(LINE_WORDS);
  readonly #roundTripsUs = new Int32Array(ROUND_TRIP_SAMPLES);
  #nextSample = 0;

  constructor(block: SharedArrayBuffer, line: number) {
    assert(line >= 0 && line < LINES, 'the member index must be inside the link status block');
    assert(block.byteLength === LINES * LINE_BYTES, 'a link status block must have the expected size');
    this.#words = new Int32Array(block);
    this.#line = line * LINE_WORDS;
    for (let word = LINK_FRAMES_OUT_WORD; word <= LINK_DROPS_IN_WORD; word += 2) {
      this.#counts[word] = loadNumber(this.#words, this.#line + word);
    }
    this.setDown();
  }

  setDown(): void {
    this.#store(LINK_STATE_WORD, LINK_DOWN);
    this.#store(LINK_KIND_WORD, LINK_KIND_NONE);
    this.#store(LINK_LEAST_RTT_WORD, 0);
    this.setBacklog(0);
    this.#roundTripsUs.fill(UNMEASURED_US);
  }

  setConnecting(): void {
    this.#store(LINK_STATE_WORD, LINK_CONNECTING);
  }

  /**
   * Marks the link as up in shared memory. The state is stored last, so a reader that sees the link as up also sees its
   * new link number and channel kind.
   */
  setUp(kind: ChannelKind, linkNumber: number): void {
    this.#store(LINK_NUMBER_WORD, linkNumber);
    this.setKind(kind);
    Atomics.add(this.#words, this.#line + LINK_CONNECTS_WORD, 1);
    this.#store(LINK_STATE_WORD, LINK_UP);
  }

  /** Records which kind of channel (tcp, tls, shm or rdma) now carries the link's frames. */
  setKind(kind: ChannelKind, provider = ''): void {
    this.#store(LINK_PROVIDER_WORD, Math.max(LINK_PROVIDERS.indexOf(provider), 0));
    this.#store(LINK_KIND_WORD, KIND_CODES[kind]);
  }

  setReason(reason: Reason): void {
    this.#store(LINK_REASON_WORD, REASONS[reason].code);
  }

  addRefusal(reason: Reason): void {
    this.setReason(reason);
    Atomics.add(this.#words, this.#line + LINK_REFUSALS_WORD, 1);
  }

  setRoundTrip(isControl: boolean, microseconds: number): void {
    this.#store(isControl ? LINK_RTT_WORD : LINK_BULK_RTT_WORD, Math.round(microseconds));
    if (!isControl) return;
    this.#roundTripsUs[this.#nextSample] = Math.min(Math.max(Math.round(microseconds), 1), UNMEASURED_US);
    this.#nextSample = (this.#nextSample + 1) % ROUND_TRIP_SAMPLES;
    this.#store(LINK_LEAST_RTT_WORD, Math.min(...this.#roundTripsUs));
  }

  get leastRoundTripUs(): number {
    return Atomics.load(this.#words, this.#line + LINK_LEAST_RTT_WORD);
  }

  setBacklog(ms: number): void {
    this.#store(LINK_BACKLOG_WORD, ms);
  }

  addOut(frames: number, bytes: number): void {
    this.#add(LINK_FRAMES_OUT_WORD, frames);
    this.#add(LINK_BYTES_OUT_WORD, bytes);
    this.#add(LINK_BURSTS_OUT_WORD, 1);
  }

  addIn(frames: number, bytes: number): void {
    this.#add(LINK_FRAMES_IN_WORD, frames);
    this.#add(LINK_BYTES_IN_WORD, bytes);
    this.#add(LINK_BURSTS_IN_WORD, 1);
  }

  addDropsOut(frames: number): void {
    this.#add(LINK_DROPS_OUT_WORD, frames);
  }

  addDropsIn(frames: number): void {
    this.#add(LINK_DROPS_IN_WORD, frames);
  }

  #store(word: number, value: number): void {
    Atomics.store(this.#words, this.#line + word, value);
  }

  #add(word: number, delta: number): void {
    const count = this.#counts[word] + delta;
    this.#counts[word] = count;
    storeNumber(this.#words, this.#line + word, count);
  }
}

/**
 * Reads the status of one link from shared memory. `line` is a member index, or STRANGERS_LINE for unidentified peers.
 */
export function readLinkStatus(block: SharedArrayBuffer, line: number): LinkSnapshot {
  assert(line >= 0 && line < LINES, 'the member index must be inside the link status block');
  const words = new Int32Array(block, line * LINE_BYTES, LINE_WORDS);
  const code = Atomics.load(words, LINK_REASON_WORD);
  return {
    state: STATE_NAMES[Atomics.load(words, LINK_STATE_WORD)] ?? 'down',
    transport: KIND_NAMES[Atomics.load(words, LINK_KIND_WORD)] ?? 'none',
    provider: LINK_PROVIDERS[Atomics.load(words, LINK_PROVIDER_WORD)] ?? '',
    linkNumber: Atomics.load(words, LINK_NUMBER_WORD) >>> 0,
    reason: code === 0 ? '' : reasonOf(code),
    rttUs: Atomics.load(words, LINK_RTT_WORD),
    bulkRttUs: Atomics.load(words, LINK_BULK_RTT_WORD),
    connects: Atomics.load(words, LINK_CONNECTS_WORD),
    refusals: Atomics.load(words, LINK_REFUSALS_WORD),
    framesOut: loadNumber(words, LINK_FRAMES_OUT_WORD),
    bytesOut: loadNumber(words, LINK_BYTES_OUT_WORD),
    burstsOut: loadNumber(words, LINK_BURSTS_OUT_WORD),
    dropsOut: loadNumber(words, LINK_DROPS_OUT_WORD),
    framesIn: loadNumber(words, LINK_FRAMES_IN_WORD),
    bytesIn: loadNumber(words, LINK_BYTES_IN_WORD),
    burstsIn: loadNumber(words, LINK_BURSTS_IN_WORD),
    dropsIn: loadNumber(words, LINK_DROPS_IN_WORD),
  };
}
