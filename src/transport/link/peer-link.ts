/**
 * The transport worker's link to one peer: the current connection, if any, and the ring buffers through which the group
 * workers send to and receive from that peer.
 *
 *   down ── establish(two sockets, one link number) ──▶ up ── either stream ends ──▶ down
 *             older queued frames are discarded              frames in flight are lost; the other stream and upgrades close
 *
 *   up:  sockets [bulk, control] ── always open; carry the handshake, pings and notes (small control messages)
 *        fast    [bulk, control] ── an optional shared-memory or RDMA pair, which carries the frames while it works
 */

import type { Reason } from '../../api/status/link-reasons.ts';
import { assert } from '../../base/assert.ts';
import { NOTE_BYTES_MAX } from '../../base/limits.ts';
import type { BulkCopy } from '../../platform/memory/bulk-copy.ts';
import type { Channel, ChannelEvents, ChannelPair, ChannelUpgrader, UpgradeSession } from '../channel/channel.ts';
import { SAID_BY_PEER, SocketChannel } from '../channel/socket-channel.ts';
import type { PeerSocket } from '../connection/peer-socket.ts';
import type { LinkStatusWriter } from '../link-status.ts';
import { STREAM_BULK, STREAM_CONTROL, STREAMS } from '../transport.ts';
import { BacklogMeter } from './backlog-meter.ts';
import { FrameRouter, type RouterWorker, UNSOUND } from './frame-router.ts';
import { StreamSender } from './stream-sender.ts';

/**
 * The first byte of a note selects its recipient. This value selects the peer's application thread; values from 0
 * upward select the shared-memory and RDMA negotiators.
 */
const APP_MESSAGE_NOTE = 255;
/**
 * The largest message that can be sent to a peer's application thread. The message travels in a note, of which one byte
 * is needed for the type code.
 */
export const APP_MESSAGE_BYTES_MAX = NOTE_BYTES_MAX - 1;

/** The ring buffers through which one group worker sends frames to this peer and receives frames from it. */
export interface LinkWorker extends RouterWorker {
  outboundBulk: SharedArrayBuffer;
  outboundControl: SharedArrayBuffer;
}

export interface PeerLinkPorts {
  memberIndex: number;
  shards: number;
  workers: readonly LinkWorker[];
  bulk: BulkCopy;
  status: LinkStatusWriter;
  upgraders: readonly ChannelUpgrader[];
  now(): number;
  nextLinkNumber(): number;
  /** Schedules an iteration of the transport worker's event loop, because the link has work or can send again. */
  wake(): void;
  onUp(kind: 'tcp' | 'tls'): void;
  /** Called with a message that the peer has sent to this node's application thread. */
  onPeerMessage?(bytes: Uint8Array): void;
  /** The connection has ended. `isViolation` is true if this node closed it because of invalid data. */
  onDown(reason: Reason, detail: string, isViolation: boolean, address: string): void;
  /**
   * Called when the peer reports a new counter (`beat`) in its generation stamp. The peer increments this counter as it
   * writes, so that a rollback of its disk can be detected.
   */
  onStampCounter(beat: number): void;
}

/** Both sockets of a connection, after their handshakes. */
export interface Established {
  lines: readonly [bulk: PeerSocket, control: PeerSocket];
  linkNumber: number;
  isDialer: boolean;
}

interface Connection {
  sockets: readonly [SocketChannel, SocketChannel];
  linkNumber: number;
  isDialer: boolean;
  kind: 'tcp' | 'tls';
  address: string;
  isAuthenticated: boolean;
}

interface Upgrade {
  session: UpgradeSession;
  kindCode: number;
}

/**
 * The first byte of a note that carries the counter of the sender's generation stamp. The value is far above the codes
 * of the channel upgraders.
 */
const STAMP_COUNTER_NOTE = 254;

export class PeerLink {
  readonly #ports: PeerLinkPorts;
  readonly #senders: readonly [StreamSender, StreamSender];
  readonly #router: FrameRouter;
  readonly #backlog: BacklogMeter;
  #connection: Connection | undefined = undefined;
  #fast: ChannelPair | undefined = undefined;
  #upgrades: Upgrade[] = [];
  /** True while `turn` sends. A send that completes at once then need not wake the loop. */
  #isSending = false;
  /** The channels that are paused because an inbound ring is full. */
  readonly #stalled = new Set<Channel>();

  constructor(ports: PeerLinkPorts) {
    this.#ports = ports;
    const { workers, status } = ports;
    this.#senders = [
      new StreamSender(
        workers.map((worker) => worker.outboundBulk),
        status,
      ),
      new StreamSender(
        workers.map((worker) => worker.outboundControl),
        status,
      ),
    ];
    const bulk = this.#senders[STREAM_BULK];
    this.#backlog = new BacklogMeter({
      now: ports.now,
      mark: () => bulk.mark(),
      ping: () => bulk.hasSentMarked && this.#connection?.sockets[STREAM_BULK].pingNow() === true,
      silentMs: (nowMs) => Math.min(...(this.#connection?.sockets ?? []).map((socket) => socket.silentMs(nowMs))),
      leastRoundTripMs: () => status.leastRoundTripUs / 1000,
      publish: (ms) => status.setBacklog(ms),
    });
    this.#router = new FrameRouter(workers, {
      peer: ports.memberIndex,
      shards: ports.shards,
      bulk: ports.bulk,
      now: ports.now,
      addIn: (frames, bytes) => status.addIn(frames, bytes),
      addDropsIn: (frames) => status.addDropsIn(frames),
    });
  }

  get isUp(): boolean {
    return this.#connection !== undefined;
  }

  get linkNumber(): number {
    return this.#connection?.linkNumber ?? 0;
  }

  get isStalled(): boolean {
    return this.#stalled.size > 0;
  }

  /** Takes over a new connection, and closes any previous one. */
  establish(established: Established): void {
    this.disconnect('replaced', 'by a new connection');
    const { lines, linkNumber, isDialer } = established;
    const [line] = lines;
    this.#discard();
    const connection: Connection = {
      sockets: [this.#open(lines, STREAM_BULK, linkNumber), this.#open(lines, STREAM_CONTROL, linkNumber)],
      linkNumber,
      isDialer,
      kind: line.kind,
      address: line.address,
      isAuthenticated: line.kind === 'tls',
    };
    this.#connection = connection;
    this.#ports.status.setUp(line.kind, linkNumber);
    this.#ports.onUp(line.kind);
    // The first retry timeouts need the round trip.
    connection.sockets[STREAM_CONTROL].pingNow();
    this.#beginUpgrades(connection);
    this.#ports.wake();
  }

  /** Closes the current connection, if there is one. */
  disconnect(reason: Reason, detail: string): void {
    this.#connection?.sockets[STREAM_CONTROL].close(reason, detail);
  }

  /** Sends waiting frames, and returns the amount of work done. */
  turn(): number {
    const connection = this.#connection;
    if (connection === undefined) {
      this.#discard();
      return 0;
    }
    let work = 0;
    for (const { session } of this.#upgrades) work += session.poll();
    this.#isSending = true;
    for (let lane = STREAM_CONTROL; lane >= STREAM_BULK && this.#connection === connection; lane--) {
      work += this.#sender(lane).pump((this.#fast ?? connection.sockets)[lane] as Channel);
    }
    this.#isSending = false;
    return work;
  }

  /** Retries the frames that are waiting for space in the inbound rings. */
  retryStalled(): void {
    for (const channel of [...this.#stalled]) {
      this.#stalled.delete(channel);
      channel.resume();
    }
  }

  /** Sends a message to the peer's application thread. It is dropped if the link is down. */
  sendAppMessage(bytes: Uint8Array): void {
    if (this.#connection !== undefined && bytes.length <= APP_MESSAGE_BYTES_MAX)
      this.#sendNote(this.#connection, APP_MESSAGE_NOTE, bytes);
  }

  /** Pings the peer on both sockets, bulk and control. */
  ping(): void {
    if (this.#connection !== undefined) for (const socket of this.#connection.sockets) socket.ping();
  }

  /**
   * Restarts the idle timeout of both sockets. Call it if the silence has a harmless cause: this thread has stalled, or
   * the peer has sent a sign of life.
   */
  forgive(): void {
    for (const socket of this.#connection?.sockets ?? []) socket.forgive();
  }

  /**
   * Closes the connection if the peer has been silent for too long. It also lets the shared-memory and RDMA
   * negotiations check their deadlines.
   */
  check(nowMs: number, silentMsMax: number): void {
    for (const socket of this.#connection?.sockets ?? []) {
      const silentMs = socket.silentMs(nowMs);
      if (silentMs > silentMsMax) this.disconnect('silent', `for ${Math.round(silentMs)} ms`);
    }
    for (const { session } of this.#upgrades) session.onTick(nowMs);
  }

  /**
   * Returns true if outbound frames are waiting and can be handled now: either a channel can accept them, or the link
   * is down and they must be dropped.
   */
  isDue(): boolean {
    const channels = this.#fast ?? this.#connection?.sockets;
    if (channels === undefined) return this.#senders.some((sender) => sender.hasWaiting());
    return this.#senders.some((sender, lane) => sender.isDue(channels[lane] as Channel));
  }

  #sender(lane: number): StreamSender {
    return this.#senders[lane] as StreamSender;
  }

  #open(lines: readonly PeerSocket[], lane: number, linkNumber: number): SocketChannel {
    const line = lines[lane] as PeerSocket;
    const channel: { it: SocketChannel | undefined } = { it: undefined };
    const events = this.#eventsOf(lane, () => channel.it as SocketChannel);
    channel.it = new SocketChannel({
      stream: line.stream,
      kind: line.kind,
      linkNumber,
      lane,
      bulk: this.#ports.bulk,
      now: this.#ports.now,
      events: {
        ...events,
        onNote: (bytes) => this.#onNote(bytes),
        onRoundTrip: (microseconds) => {
          this.#ports.status.setRoundTrip(lane === STREAM_CONTROL, microseconds);
          if (lane === STREAM_BULK) this.#backlog.onRoundTrip(microseconds);
        },
        onTraffic: lane === STREAM_BULK ? (bytes) => this.#backlog.onTraffic(bytes) : undefined,
        onRoom: () => this.#ports.wake(),
        onClosed: (reason, detail) => this.#onSocketClosed(channel.it as SocketChannel, reason, detail),
      },
    });
    return channel.it;
  }

  /**
   * Returns the handlers for received frames and completed sends that all channels of this link use, whether over
   * sockets, shared memory or RDMA.
   */
  #eventsOf(lane: number, channelOf: () => Channel): ChannelEvents {
    return {
      onRecords: (words, bytes, offset, size) => {
        const taken = this.#router.route(lane, words, bytes, offset, size);
        if (taken === UNSOUND) {
          this.disconnect('malformed', 'invalid frame');
          return size;
        }
        if (taken < size) {
          this.#stalled.add(channelOf());
          this.#ports.wake();
        }
        return taken;
      },
      onReleased: (size) => {
        this.#sender(lane).release(channelOf(), size);
        // Wake the loop if frames can be sent now. A stream switches to a new channel only once all sends on the old
        // channel have completed, so frames may have been waiting for this completion.
        if (!this.#isSending && this.isDue()) this.#ports.wake();
      },
      onClosed: () => {},
    };
  }

  #onSocketClosed(socket: SocketChannel, reason: Reason, detail: string): void {
    const connection = this.#connection;
    if (connection === undefined || !connection.sockets.includes(socket)) return;
    this.#connection = undefined;
    this.#ports.status.setDown();
    this.#ports.status.setReason(reason);
    this.#endUpgrades();
    for (const [lane, other] of connection.sockets.entries()) {
      other.close(reason, detail);
      this.#sender(lane).lose(other);
    }
    this.#stalled.clear();
    this.#backlog.reset();
    this.#discard();
    const isViolation = detail !== SAID_BY_PEER && isHostileBurst(reason);
    this.#ports.onDown(reason, detail, isViolation, connection.address);
  }

  #discard(): void {
    for (const sender of this.#senders) {
      const frames = sender.discard();
      if (frames > 0) this.#ports.status.addDropsOut(frames);
    }
  }

  #beginUpgrades(connection: Connection): void {
    const { upgraders, memberIndex } = this.#ports;
    upgraders.forEach((upgrader, kindCode) => {
      const session = upgrader.begin({
        memberIndex,
        linkNumber: connection.linkNumber,
        isDialer: connection.isDialer,
        isAuthenticated: connection.isAuthenticated,
        remoteAddress: connection.address,
        sourcesOf: (lane) => this.#sender(lane).sources,
        nextLinkNumber: () => this.#ports.nextLinkNumber(),
        sendNote: (bytes) => this.#sendNote(connection, kindCode, bytes),
        eventsOf: (lane, channelOf) => this.#fastEvents(connection, lane, channelOf),
        adopt: (pair) => this.#adopt(connection, pair),
        wake: () => this.#ports.wake(),
      });
      if (session !== undefined) this.#upgrades.push({ session, kindCode });
    });
  }

  /**
   * Sends a note over the control socket. `kindCode` becomes the note's first byte, and tells the peer which handler
   * the note is for.
   */
  #sendNote(connection: Connection, kindCode: number, bytes: Uint8Array): void {
    if (connection !== this.#connection) return;
    const note = new Uint8Array(bytes.length + 1);
    note[0] = kindCode;
    note.set(bytes, 1);
    connection.sockets[STREAM_CONTROL].sendNote(note);
  }

  /**
   * Sends the peer the new counter of this node's generation stamp, which the peer remembers in order to detect a later
   * rollback of this node's disk. Call it only for peers that support generation stamps.
   */
  sendStampCounter(beat: number): void {
    const note = new DataView(new ArrayBuffer(5));
    note.setUint8(0, STAMP_COUNTER_NOTE);
    note.setUint32(1, beat, true);
    this.#connection?.sockets[STREAM_CONTROL].sendNote(new Uint8Array(note.buffer));
  }

  #onNote(bytes: Uint8Array): void {
    if (bytes[0] === STAMP_COUNTER_NOTE && bytes.length === 5) {
      this.#ports.onStampCounter(new DataView(bytes.buffer, bytes.byteOffset).getUint32(1, true));
      return;
    }
    if (bytes[0] === APP_MESSAGE_NOTE) {
      this.#ports.onPeerMessage?.(bytes.subarray(1));
      return;
    }
    const upgrade = this.#upgrades.find(({ kindCode }) => kindCode === bytes[0]);
    upgrade?.session.onNote(bytes.subarray(1));
  }

  #fastEvents(connection: Connection, lane: number, channelOf: () => Channel): ChannelEvents {
    const events = this.#eventsOf(lane, channelOf);
    return {
      onRecords: (words, bytes, offset, size) =>
        this.#connection === connection ? events.onRecords(words, bytes, offset, size) : size,
      onReleased: events.onReleased,
      onClosed: (reason, detail) => {
        this.#stalled.delete(channelOf());
        if (this.#fast?.includes(channelOf()) === true) this.#downgrade(connection, reason, detail);
      },
    };
  }

  #adopt(connection: Connection, pair: ChannelPair): void {
    if (connection !== this.#connection) return;
    assert(pair.length === STREAMS, 'an upgrade must replace both streams');
    this.#fast = pair;
    this.#ports.status.setKind(pair[STREAM_BULK].kind, pair[STREAM_BULK].provider);
    this.#ports.wake();
  }

  /** Closes the shared-memory or RDMA channels after a failure, and sends frames over the sockets again. */
  #downgrade(connection: Connection, reason: Reason, detail: string): void {
    const fast = this.#fast;
    if (fast === undefined || connection !== this.#connection) return;
    this.#dropFast();
    this.#ports.status.setKind(connection.kind);
    for (const { session } of this.#upgrades) session.onDowngraded(reason, detail);
    this.#ports.wake();
  }

  #dropFast(): void {
    const fast = this.#fast;
    this.#fast = undefined;
    for (const [lane, channel] of (fast ?? []).entries()) {
      channel.close('closed', 'the link fell back to sockets');
      this.#stalled.delete(channel);
      this.#sender(lane).lose(channel);
    }
  }

  #endUpgrades(): void {
    this.#dropFast();
    for (const { session } of this.#upgrades) session.close();
    this.#upgrades = [];
  }
}

/** True for the reasons that mean the peer sent invalid data. */
function isHostileBurst(reason: Reason): boolean {
  return ['notSynod', 'malformed', 'tooLong', 'checksum', 'wrongLink', 'wrongSequence', 'wireVersion'].includes(reason);
}
