/**
 * Negotiates two shared-memory or RDMA connections, one for each stream, between nodes that are already connected by
 * sockets. These are called mailbox links, because each end writes into the other's receive buffer. The negotiation
 * messages (notes) travel over the authenticated sockets.
 *
 *   dialer                                       acceptor
 *   open two links ── OFFER ─────────────────▶   same host or provider? open two, connect to the dialer's
 *   connect to the acceptor's ◀────── ANSWER ──  (or REFUSAL)
 *                   ◀───────────────── READY ──  both up
 *   both up: adopt ── READY ─────────────────▶   adopt
 *
 * "Adopt" means switching the frames to the new links. An RDMA link is up only once it has carried data to the peer, so
 * neither node switches before both directions work.
 *
 * Each attempt has a number, a deadline and new links with fresh memory. If the pair fails, frames go over the sockets
 * at once, and the dialer offers again with exponential backoff. Only a pair that has lasted resets the backoff.
 *
 *   Note (byte offsets):  0 KIND   4 ATTEMPT   8 bulk LINK   12 control LINK   16 context   48 bulk and control offers
 */

import { getSystemErrorName } from 'node:util';
import type { Reason } from '../../api/status/link-reasons.ts';
import { assert } from '../../base/assert.ts';
import { UPGRADE_MS_MAX, UPGRADE_RETRY_MS_MAX, UPGRADE_RETRY_MS_MIN } from '../../base/limits.ts';
import { NATIVE_LINK_CLOSED, NATIVE_LINK_UP } from '../../platform/addon/binding.ts';
import { STREAM_BULK, STREAM_CONTROL, STREAMS } from '../transport.ts';
import type { Channel, ChannelPair, UpgradeLink, UpgradeSession } from './channel.ts';
import { MailboxChannel, type MailboxChannelOptions } from './mailbox-channel.ts';

/** The mechanism, shared memory or libfabric, by which a peer writes into this node's mailboxes (receive buffers). */
export interface Mechanism {
  readonly kind: 'shm' | 'rdma';
  /**
   * Returns CONTEXT_BYTES bytes that must be equal on both nodes for this mechanism to work between them. For shared
   * memory, they are a digest of the host's boot id.
   */
  context(): Uint8Array;
  readonly offerBytes: number;
  /** Returns true if the mechanism is available, so that an upgrade can be attempted now. */
  isReady(): boolean;
  /** Returns the name of the libfabric provider, or '' if none is in use. */
  provider(): string;
  /**
   * Opens a shared-memory or RDMA connection for the stream `lane` (bulk or control). Returns its handle, or a negative
   * errno.
   */
  open(lane: number, onWake: () => void): number;
  offerOf(link: number): Uint8Array;
  meet(link: number, offer: Uint8Array, isDialer: boolean, onWake: () => void): number;
  stateOf(link: number): number;
  abandon(link: number): void;
  /** Tells the mechanism whether an attempt to upgrade a link succeeded. */
  onOutcome(isUp: boolean): void;
  /** Reports a failure that deserves the operator's attention. It may be called again for each further attempt. */
  onFailure?(failure: UpgradeFailure): void;
}

export interface UpgradeFailure {
  /** What failed: opening the links here, agreeing with the peer, bringing the links up, or links that were in use. */
  stage: 'open' | 'agree' | 'prove' | 'use';
  /** The negative errno if the links could not be opened, and otherwise 0. */
  error: number;
  detail: string;
  /** True if the links had been in use for STABLE_MS. */
  wasStable: boolean;
}

type ChannelParts = Pick<MailboxChannelOptions, 'binding' | 'regions' | 'now'>;

export const CONTEXT_BYTES = 32;
const HEADER_BYTES = 16;
const NOTE_OFFER = 1;
const NOTE_ANSWER = 2;
const NOTE_READY = 3;
const NOTE_REFUSAL = 4;
/** A pair that was in use for this long resets the backoff. */
export const STABLE_MS = 60_000;
/**
 * The longest pause after a pair has failed in use. It is far longer than that after a failed attempt, which disturbs
 * no traffic, because a failure in use loses the frames in flight.
 */
export const FLAPPING_RETRY_MS_MAX = 15 * 60_000;
/**
 * How long a failure waits before it is reported. If the peer has stopped, its sockets close meanwhile, which ends the
 * session. A peer that does not agree may still be opening its provider.
 */
const REPORT_DELAY_MS = { open: 0, agree: UPGRADE_RETRY_MS_MAX, prove: 2000, use: 2000 } as const;

interface Attempt {
  number: number;
  links: readonly [number, number];
  linkNumbers: readonly [number, number];
  deadlineMs: number;
  hasMet: boolean;
  /** True once this node's links are up. */
  isUp: boolean;
  isPeerReady: boolean;
  channels: readonly [MailboxChannel, MailboxChannel] | undefined;
  /** When the frames were switched to the links, or undefined before that. */
  adoptedMs: number | undefined;
  /** Why the first of the channels closed. */
  closedDetail: string | undefined;
}

export class MailboxSession implements UpgradeSession {
  readonly #link: UpgradeLink;
  readonly #mechanism: Mechanism;
  readonly #parts: ChannelParts;
  #attempt: Attempt | undefined = undefined;
  #count = 0;
  #retryMs: number;
  #retryAtMs = 0;
  #unreported: { failure: UpgradeFailure; dueMs: number } | undefined = undefined;
  #isClosed = false;

  constructor(link: UpgradeLink, mechanism: Mechanism, parts: ChannelParts) {
    this.#link = link;
    this.#mechanism = mechanism;
    this.#parts = parts;
    this.#retryMs = UPGRADE_RETRY_MS_MIN;
    if (link.isDialer) this.#maybeOffer(parts.now());
    else this.#noteFailure('agree', 'the peer made no offer');
  }

  onNote(bytes: Uint8Array): void {
    if (this.#isClosed || bytes.length < HEADER_BYTES) return;
    const words = new Int32Array(Uint8Array.from(bytes.subarray(0, HEADER_BYTES)).buffer);
    const kind = words[0];
    const number = words[1];
    const isDialer = this.#link.isDialer;
    if (kind === NOTE_OFFER && !isDialer) this.#onOffer(number, words, bytes);
    if (number !== this.#attempt?.number) return;
    if (kind === NOTE_ANSWER && isDialer) this.#onAnswer(this.#attempt, bytes);
    else if (kind === NOTE_READY) this.#attempt.isPeerReady = true;
    else if (kind === NOTE_REFUSAL)
      this.#giveUp('closed', this.#attempt.hasMet ? 'the peer gave up' : 'the peer refused');
    this.#link.wake();
  }

  poll(): number {
    const attempt = this.#attempt;
    if (attempt === undefined) return 0;
    this.#maybeAdopt(attempt);
    if (attempt.channels === undefined) return 0;
    let work = 0;
    for (let lane = STREAM_CONTROL; lane >= STREAM_BULK && this.#attempt === attempt; lane--) {
      work += (attempt.channels[lane] as MailboxChannel).poll();
    }
    // Abandon the attempt if one of its new channels has closed. Before the link has switched to these channels, no
    // other code would notice.
    if (this.#attempt === attempt && attempt.channels.some((channel) => channel.isClosed))
      this.#giveUp('closed', attempt.closedDetail ?? 'lost');
    return work;
  }

  onDowngraded(_reason: Reason, _detail: string): void {
    // The link reports a failure to the sessions of all mechanisms (shared memory and RDMA), so check that the failed
    // channel belongs to this session.
    const detail = this.#attempt?.closedDetail;
    if (detail !== undefined) this.#giveUp('closed', detail);
  }

  onTick(nowMs: number): void {
    if (this.#unreported !== undefined && nowMs >= this.#unreported.dueMs) {
      const { failure } = this.#unreported;
      this.#unreported = undefined;
      if (this.#mechanism.isReady()) this.#mechanism.onFailure?.(failure);
    }
    const attempt = this.#attempt;
    if (attempt === undefined) {
      if (this.#link.isDialer && nowMs >= this.#retryAtMs) this.#maybeOffer(nowMs);
      return;
    }
    if (attempt.adoptedMs === undefined && nowMs > attempt.deadlineMs) this.#giveUp('slow', 'the peer did not answer');
    for (const channel of attempt.channels ?? []) channel.check(nowMs);
  }

  close(): void {
    this.#isClosed = true;
    this.#unreported = undefined;
    this.#drop('stopping', 'the connection ended');
  }

  #maybeOffer(nowMs: number): void {
    if (!this.#mechanism.isReady()) {
      this.#retryAtMs = nowMs + UPGRADE_RETRY_MS_MIN;
      return;
    }
    this.#count += 1;
    const numbers = [this.#link.nextLinkNumber(), this.#link.nextLinkNumber()] as const;
    const attempt = this.#open(this.#count, numbers);
    if (attempt === undefined) this.#backOff(UPGRADE_RETRY_MS_MAX);
    else this.#send(NOTE_OFFER, attempt);
  }

  #onOffer(number: number, words: Int32Array, bytes: Uint8Array): void {
    // A new offer means that the dialer has abandoned the previous attempt.
    this.#drop('replaced', 'by a new offer');
    const isAcceptable = this.#isAcceptable(bytes);
    if (!isAcceptable) this.#noteFailure('agree', 'the nodes share no usable transport');
    const attempt = isAcceptable ? this.#open(number, [words[2] >>> 0, words[3] >>> 0]) : undefined;
    if (attempt === undefined || !this.#meet(attempt, bytes, false)) {
      this.#drop('closed', 'the nodes share no usable transport');
      this.#sendWords(NOTE_REFUSAL, number, [0, 0], []);
      return;
    }
    this.#send(NOTE_ANSWER, attempt);
    this.#makeChannels(attempt);
  }

  #onAnswer(attempt: Attempt, bytes: Uint8Array): void {
    if (attempt.hasMet) return;
    if (!this.#isAcceptable(bytes) || !this.#meet(attempt, bytes, true))
      this.#giveUp('closed', 'the nodes share no usable transport');
    else this.#makeChannels(attempt);
  }

  #isAcceptable(bytes: Uint8Array): boolean {
    const { offerBytes } = this.#mechanism;
    if (!this.#mechanism.isReady() || bytes.length !== HEADER_BYTES + CONTEXT_BYTES + STREAMS * offerBytes)
      return false;
    return this.#mechanism.context().every((byte, index) => bytes[HEADER_BYTES + index] === byte);
  }

  #open(number: number, linkNumbers: readonly [number, number]): Attempt | undefined {
    const wake = (): void => this.#link.wake();
    const bulk = this.#mechanism.open(STREAM_BULK, wake);
    const control = bulk < 0 ? bulk : this.#mechanism.open(STREAM_CONTROL, wake);
    if (control < 0) {
      if (bulk >= 0) this.#mechanism.abandon(bulk);
      this.#noteFailure('open', getSystemErrorName(control), control);
      return undefined;
    }
    this.#attempt = {
      number,
      links: [bulk, control],
      linkNumbers,
      deadlineMs: this.#parts.now() + UPGRADE_MS_MAX,
      hasMet: false,
      isUp: false,
      isPeerReady: false,
      channels: undefined,
      adoptedMs: undefined,
      closedDetail: undefined,
    };
    return this.#attempt;
  }

  #meet(attempt: Attempt, bytes: Uint8Array, isDialer: boolean): boolean {
    const { offerBytes } = this.#mechanism;
    const wake = (): void => this.#link.wake();
    attempt.hasMet = true;
    return attempt.links.every((link, lane) => {
      const at = HEADER_BYTES + CONTEXT_BYTES + lane * offerBytes;
      return this.#mechanism.meet(link, Uint8Array.from(bytes.subarray(at, at + offerBytes)), isDialer, wake) === 0;
    });
  }

  /** Switches the link from its sockets to the new channels, once they are up at both ends. */
  #maybeAdopt(attempt: Attempt): void {
    if (attempt.adoptedMs !== undefined || !attempt.hasMet) return;
    const states = attempt.links.map((link) => this.#mechanism.stateOf(link));
    const closed = states.indexOf(NATIVE_LINK_CLOSED);
    if (closed >= 0) {
      const error = this.#parts.binding.linkReason(attempt.links[closed]);
      this.#giveUp('unreachable', error < 0 ? getSystemErrorName(error) : 'the links did not come up');
      return;
    }
    if (!states.every((state) => state === NATIVE_LINK_UP)) return;
    if (!attempt.isUp && !this.#link.isDialer) this.#send(NOTE_READY, attempt);
    attempt.isUp = true;
    if (!attempt.isPeerReady) return;
    attempt.adoptedMs = this.#parts.now();
    if (this.#unreported?.failure.stage !== 'use') this.#unreported = undefined;
    if (this.#link.isDialer) this.#send(NOTE_READY, attempt);
    this.#mechanism.onOutcome(true);
    this.#link.adopt(attempt.channels as unknown as ChannelPair);
  }

  /**
   * Creates the bulk and control channels for an upgrade attempt. Both nodes poll them before they send frames on
   * them, because polling acknowledges the peer's proof, and the dialer's first frames may overtake its READY message.
   */
  #makeChannels(attempt: Attempt): void {
    const make = (lane: number): MailboxChannel => {
      const channel: { it: Channel | undefined } = { it: undefined };
      const events = this.#link.eventsOf(lane, () => channel.it as Channel);
      const made = new MailboxChannel({
        ...this.#parts,
        kind: this.#mechanism.kind,
        provider: this.#mechanism.provider(),
        link: attempt.links[lane],
        linkNumber: attempt.linkNumbers[lane],
        lane,
        events: {
          ...events,
          onClosed: (reason, detail) => {
            attempt.closedDetail ??= detail;
            events.onClosed(reason, detail);
          },
        },
      });
      channel.it = made;
      return made;
    };
    attempt.channels = [make(STREAM_BULK), make(STREAM_CONTROL)];
  }

  /** Ends the current attempt, and tells the peer, whose provider may not notice. */
  #giveUp(reason: Reason, detail: string): void {
    const attempt = this.#attempt as Attempt;
    const { adoptedMs } = attempt;
    this.#drop(reason, detail);
    this.#send(NOTE_REFUSAL, attempt);
    if (adoptedMs === undefined) {
      this.#noteFailure(attempt.channels === undefined ? 'agree' : 'prove', detail);
      this.#mechanism.onOutcome(false);
      this.#backOff(UPGRADE_RETRY_MS_MAX);
      return;
    }
    const wasStable = this.#parts.now() - adoptedMs >= STABLE_MS;
    if (wasStable) this.#retryMs = UPGRADE_RETRY_MS_MIN;
    this.#noteFailure('use', detail, 0, wasStable);
    this.#backOff(FLAPPING_RETRY_MS_MAX);
  }

  /** Schedules the next offer, and doubles the pause after it unless that has reached `msMax`. */
  #backOff(msMax: number): void {
    this.#retryAtMs = this.#parts.now() + this.#retryMs;
    this.#retryMs = Math.max(this.#retryMs, Math.min(2 * this.#retryMs, msMax));
  }

  /** Keeps a failure for `onTick` to report. Of several, the one that is due first is kept. */
  #noteFailure(stage: UpgradeFailure['stage'], detail: string, error = 0, wasStable = false): void {
    const dueMs = this.#parts.now() + REPORT_DELAY_MS[stage];
    if (this.#unreported === undefined || dueMs < this.#unreported.dueMs)
      this.#unreported = { failure: { stage, error, detail, wasStable }, dueMs };
  }

  #drop(reason: Reason, detail: string): void {
    const attempt = this.#attempt;
    this.#attempt = undefined;
    if (attempt === undefined) return;
    if (attempt.channels === undefined) for (const link of attempt.links) this.#mechanism.abandon(link);
    else for (const channel of attempt.channels) channel.close(reason, detail);
  }

  #send(kind: number, attempt: Attempt): void {
    const offers =
      kind === NOTE_OFFER || kind === NOTE_ANSWER ? attempt.links.map((link) => this.#mechanism.offerOf(link)) : [];
    this.#sendWords(kind, attempt.number, attempt.linkNumbers, offers);
  }

  #sendWords(kind: number, number: number, linkNumbers: readonly [number, number], offers: Uint8Array[]): void {
    const words = new Int32Array([kind, number, linkNumbers[0], linkNumbers[1]]);
    const context = offers.length > 0 ? [this.#mechanism.context()] : [];
    assert(
      context.every((bytes) => bytes.length === CONTEXT_BYTES),
      'a context must have the expected length',
    );
    this.#link.sendNote(Buffer.concat([new Uint8Array(words.buffer), ...context, ...offers]));
  }
}
