/**
 * Negotiates two shared-memory or RDMA connections, one for each stream, between nodes that are already connected by
 * sockets. These are called mailbox links, because each end writes into the other's receive buffer. The negotiation
 * messages (notes) travel over the authenticated sockets.
 *
 *   dialer                                       acceptor
 *   open two links ── OFFER ─────────────────▶   same host or provider? open two, connect to the dialer's
 *   connect to the acceptor's ◀────── ANSWER ──  (or REFUSAL)
 *   both up: adopt ── READY ─────────────────▶   both up: adopt
 *
 * "Adopt" means switching the frames to the new links. Each attempt has a number, a deadline and new links with fresh
 * memory. If the pair fails, frames go over the sockets at once, and the dialer offers again with exponential backoff.
 *
 *   Note (byte offsets):  0 KIND   4 ATTEMPT   8 bulk LINK   12 control LINK   16 context   48 bulk and control offers
 */

import type { Reason } from '../../api/link-reasons.ts';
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
}

type ChannelParts = Pick<MailboxChannelOptions, 'binding' | 'regions' | 'now'>;

export const CONTEXT_BYTES = 32;
const HEADER_BYTES = 16;
const NOTE_OFFER = 1;
const NOTE_ANSWER = 2;
const NOTE_READY = 3;
const NOTE_REFUSAL = 4;

interface Attempt {
  number: number;
  links: readonly [number, number];
  linkNumbers: readonly [number, number];
  deadlineMs: number;
  hasMet: boolean;
  isPeerReady: boolean;
  channels: readonly [MailboxChannel, MailboxChannel] | undefined;
  isAdopted: boolean;
}

export class MailboxSession implements UpgradeSession {
  readonly #link: UpgradeLink;
  readonly #mechanism: Mechanism;
  readonly #parts: ChannelParts;
  #attempt: Attempt | undefined = undefined;
  #count = 0;
  #retryMs: number;
  #retryAtMs = 0;
  #isClosed = false;

  constructor(link: UpgradeLink, mechanism: Mechanism, parts: ChannelParts) {
    this.#link = link;
    this.#mechanism = mechanism;
    this.#parts = parts;
    this.#retryMs = UPGRADE_RETRY_MS_MIN;
    if (link.isDialer) this.#maybeOffer(parts.now());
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
    if (kind === NOTE_READY && !isDialer) this.#attempt.isPeerReady = true;
    if (kind === NOTE_REFUSAL) this.#giveUp('closed', 'the peer refused');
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
      this.#giveUp('closed', 'lost');
    return work;
  }

  onDowngraded(_reason: Reason, _detail: string): void {
    // The link reports a failure to the sessions of all mechanisms (shared memory and RDMA), so check that the failed
    // channel belongs to this session.
    if (this.#attempt?.channels?.some((channel) => channel.isClosed) === true) this.#giveUp('closed', 'downgraded');
  }

  onTick(nowMs: number): void {
    const attempt = this.#attempt;
    if (attempt === undefined) {
      if (this.#link.isDialer && nowMs >= this.#retryAtMs) this.#maybeOffer(nowMs);
      return;
    }
    if (!attempt.isAdopted && nowMs > attempt.deadlineMs) this.#giveUp('slow', 'the negotiation timed out');
    for (const channel of attempt.channels ?? []) channel.check(nowMs);
  }

  close(): void {
    this.#isClosed = true;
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
    if (attempt === undefined) this.#backOff();
    else this.#send(NOTE_OFFER, attempt);
  }

  #onOffer(number: number, words: Int32Array, bytes: Uint8Array): void {
    // A new offer means that the dialer has abandoned the previous attempt.
    this.#drop('replaced', 'by a new offer');
    const attempt = this.#isAcceptable(bytes) ? this.#open(number, [words[2] >>> 0, words[3] >>> 0]) : undefined;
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
    if (bulk < 0) return undefined;
    const control = this.#mechanism.open(STREAM_CONTROL, wake);
    if (control < 0) {
      this.#mechanism.abandon(bulk);
      return undefined;
    }
    this.#attempt = {
      number,
      links: [bulk, control],
      linkNumbers,
      deadlineMs: this.#parts.now() + UPGRADE_MS_MAX,
      hasMet: false,
      isPeerReady: false,
      channels: undefined,
      isAdopted: false,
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

  /**
   * Switches the link from its sockets to the new shared-memory or RDMA channels, if they are ready. The dialing node
   * switches once both new connections are up, and then sends a READY message. The accepting node also waits for that
   * message.
   */
  #maybeAdopt(attempt: Attempt): void {
    if (attempt.isAdopted || !attempt.hasMet) return;
    const states = attempt.links.map((link) => this.#mechanism.stateOf(link));
    if (states.includes(NATIVE_LINK_CLOSED)) {
      this.#giveUp('unreachable', 'the links did not come up');
      return;
    }
    if (!states.every((state) => state === NATIVE_LINK_UP)) return;
    if (!this.#link.isDialer && !attempt.isPeerReady) return;
    attempt.isAdopted = true;
    this.#makeChannels(attempt);
    if (this.#link.isDialer) this.#send(NOTE_READY, attempt);
    this.#mechanism.onOutcome(true);
    this.#link.adopt(attempt.channels as unknown as ChannelPair);
  }

  /**
   * Creates the bulk and control channels for an upgrade attempt. The accepting node creates them before it starts
   * sending on them, because the dialing node's first frames may arrive at the same time as its READY message.
   */
  #makeChannels(attempt: Attempt): void {
    if (attempt.channels !== undefined) return;
    const make = (lane: number): MailboxChannel => {
      const channel: { it: Channel | undefined } = { it: undefined };
      const made = new MailboxChannel({
        ...this.#parts,
        kind: this.#mechanism.kind,
        provider: this.#mechanism.provider(),
        link: attempt.links[lane],
        linkNumber: attempt.linkNumbers[lane],
        lane,
        events: this.#link.eventsOf(lane, () => channel.it as Channel),
      });
      channel.it = made;
      return made;
    };
    attempt.channels = [make(STREAM_BULK), make(STREAM_CONTROL)];
  }

  #giveUp(reason: Reason, detail: string): void {
    const wasUp = this.#attempt?.isAdopted === true;
    this.#drop(reason, detail);
    if (wasUp) this.#retryMs = UPGRADE_RETRY_MS_MIN;
    else this.#mechanism.onOutcome(false);
    this.#backOff();
  }

  #backOff(): void {
    this.#retryAtMs = this.#parts.now() + this.#retryMs;
    this.#retryMs = Math.min(2 * this.#retryMs, UPGRADE_RETRY_MS_MAX);
  }

  #drop(reason: Reason, detail: string): void {
    const attempt = this.#attempt;
    this.#attempt = undefined;
    if (attempt === undefined) return;
    if (attempt.channels === undefined) for (const link of attempt.links) this.#mechanism.abandon(link);
    else for (const channel of attempt.channels) channel.close(reason, detail);
  }

  #send(kind: number, attempt: Attempt): void {
    const offers = kind === NOTE_READY ? [] : attempt.links.map((link) => this.#mechanism.offerOf(link));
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
