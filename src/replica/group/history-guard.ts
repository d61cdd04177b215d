/**
 * Keeps replicas whose logs differ apart (rule T20). Frames carry the sender's log hash at one watermark, and the
 * receiver compares it before the Paxos core sees the frame. Of two replicas, the one that is ahead can compare.
 *
 *   hashes differ ─▶ drop the peer's frames, send it HISTORY_DIFFERS ─▶ the peer drops this replica's frames too
 *   the voters that do not differ are no quorum ─▶ this replica stops
 *
 * A mismatch does not show which side is right, so one peer never stops a member of a majority. Nothing is stored: a
 * replica that restarts with the same log is found out by its first frames.
 *
 *   ACCEPT, LEARNED   AUX2 = origin + 1, AUX = the hash at COMMIT or, in LEARNED, at SLOT
 *   ACCEPTED          AUX2 = origin + 1, VALUE_CRC = the hash at COMMIT
 *   FORWARD           AUX2 = origin + 1, SLOT = the hash at COMMIT
 *   after the header of other requests and responses   | WATERMARK (2) | ORIGIN (2) | HASH | LAST_SUMMAND |
 *
 * @hot
 */
import { fromWords, highWord } from '../../base/bits.ts';
import { ACCEPTOR_WINDOW_SLOTS, MEMBERS_MAX } from '../../base/limits.ts';
import type { GroupId, MemberIndex, Slot } from '../../base/types.ts';
import {
  ACCEPT,
  ACCEPTED,
  FETCH,
  FORWARD,
  HEARTBEAT,
  HEARTBEAT_APPLIED,
  HEARTBEAT_DIGEST,
  HEARTBEAT_REPLY,
  HISTORY,
  HISTORY_COMPARE,
  HISTORY_DIFFERS,
  HISTORY_PURPOSE,
  hasValue,
  LEARNED,
  M_AUX2,
  M_COMMIT,
  M_EPOCH,
  M_FROM,
  M_KIND,
  M_SLOT,
  MESSAGE_FIELDS,
  PREPARE,
  PROMISE,
  READ_INDEX,
  READ_INDEX_REPLY,
  STATUS_QUERY,
  STATUS_REPLY,
  TRANSFER,
} from '../../paxos/message.ts';
import type { Replica } from '../../paxos/replica.ts';
import { RECORD_SIZE_WORD } from '../../rings/layout.ts';
import {
  encodeFrame,
  FRAME_AUX_WORD,
  FRAME_AUX2_WORD,
  FRAME_COMMIT_WORD,
  FRAME_HEADER_BYTES,
  FRAME_SLOT_WORD,
  FRAME_TYPE_WORD,
  FRAME_VALUE_CRC_WORD,
} from '../../transport/frame.ts';
import type { Transport } from '../../transport/transport.ts';
import type { LogChain } from './log-chain.ts';
import type { DriverClock, GroupObserver } from './ports.ts';

const WATERMARK_WORD = FRAME_HEADER_BYTES / 4;
const ORIGIN_WORD = WATERMARK_WORD + 2;
const HASH_WORD = WATERMARK_WORD + 4;
const LAST_SUMMAND_WORD = WATERMARK_WORD + 5;
const TRAILER_BYTES = 24;

/** The mask of the kinds whose frames have the trailer. */
const TRAILER_KINDS = [
  PREPARE,
  PROMISE,
  HEARTBEAT,
  HEARTBEAT_REPLY,
  STATUS_QUERY,
  STATUS_REPLY,
  FETCH,
  READ_INDEX,
  READ_INDEX_REPLY,
  TRANSFER,
  HISTORY,
].reduce((mask, kind) => mask | (1 << kind), 0);

/** A mismatch is forgotten after this long unless it is found again, because the peer may have been rebuilt. */
const MISMATCH_MS = 2000;

/** The error with which a group stops if its log differs from those of the other voters. */
export class ForkError extends Error {
  constructor() {
    super('the histories differ');
  }
}

export interface HistoryGuardPorts {
  groupId: GroupId;
  replica: Replica;
  chain: LogChain;
  transport: Transport;
  clock: DriverClock;
  observer: GroupObserver;
}

export class HistoryGuard {
  readonly #ports: HistoryGuardPorts;
  readonly #chain: LogChain;
  /** The mask of the members whose logs differ from this replica's, and when each was last found to differ. */
  #differing = 0;
  #foundMs: Float64Array | undefined;

  constructor(ports: HistoryGuardPorts) {
    this.#ports = ports;
    this.#chain = ports.chain;
  }

  /**
   * Returns true while some member's log is known to differ. Call it once per tick. It keeps the group from quiescing
   * meanwhile, so that the end of the mismatch is reported too.
   */
  checkMismatch(): boolean {
    if (this.#differing === 0) return false;
    this.#ports.replica.quiescence.recordActivity();
    this.#expire();
    return this.#differing !== 0;
  }

  /** The mask of the members whose logs are known to differ. */
  get differing(): number {
    return this.#differing;
  }

  /** Returns the space that a frame of this kind needs after its header for `stamp`. */
  trailerBytes(kind: number): number {
    return ((TRAILER_KINDS >>> kind) & 1) === 1 && this.#chain.end > 0 ? TRAILER_BYTES : 0;
  }

  /** Adds this replica's log hash to the encoded frame at index `word`. */
  stamp(words: Int32Array, word: number): void {
    const chain = this.#chain;
    const kind = (words[word + FRAME_TYPE_WORD] >>> 8) & 0xff;
    if (kind === FORWARD) writeSlot(words, word + FRAME_COMMIT_WORD, chain.end);
    if (hasHashInHeader(kind)) {
      const at = word + (kind === LEARNED ? FRAME_SLOT_WORD : FRAME_COMMIT_WORD);
      const watermark = fromWords(words[at], words[at + 1]);
      if (!chain.knows(watermark)) return;
      words[word + hashWordOf(kind)] = chain.hashAt(watermark);
      writeSlot(words, word + FRAME_AUX2_WORD, chain.origin + 1);
    } else if (this.trailerBytes(kind) > 0) {
      writeSlot(words, word + WATERMARK_WORD, chain.end);
      writeSlot(words, word + ORIGIN_WORD, chain.origin);
      words[word + HASH_WORD] = chain.hashAt(chain.end);
      words[word + LAST_SUMMAND_WORD] = chain.lastSummandAt(chain.end);
    }
  }

  /**
   * Returns true if the frame at index `word`, decoded as `message`, may be handled. Throws ForkError if this replica
   * must stop.
   */
  admits(message: Float64Array, words: Int32Array, word: number): boolean {
    const kind = message[M_KIND];
    const from = message[M_FROM] as MemberIndex;
    if (from >= MEMBERS_MAX || from === this.#ports.replica.state.configuration.self) return kind !== HISTORY;
    if (this.#differing !== 0) this.#expire();
    const wasDiffering = ((this.#differing >>> from) & 1) === 1;
    const hasTrailer = words[word + RECORD_SIZE_WORD] === FRAME_HEADER_BYTES + TRAILER_BYTES && !hasValue(kind);
    if (kind === HISTORY && message[HISTORY_PURPOSE] === HISTORY_DIFFERS) this.#onMismatch(message);
    else if (
      hasTrailer ? this.#trailerDiffers(words, word, !wasDiffering) : this.#headerDiffers(message, words, word)
    ) {
      this.send(from, HISTORY_DIFFERS);
      this.#onMismatch(message);
    } else if (!wasDiffering) {
      if (kind === HISTORY) return message[HISTORY_PURPOSE] !== HISTORY_COMPARE;
      return !(kind === FORWARD && this.#isUnconfirmed(message, words, word));
    }
    // The peer is probably ahead, so only it can tell whether the logs still differ.
    else if (hasTrailer && kind !== HISTORY) this.send(from, HISTORY_COMPARE);
    return false;
  }

  /**
   * True if the sender of a FORWARD frame has chosen values that this replica has not even accepted. That proves no
   * fork, but the session ids of the commands may name other sessions in this log. The sender will repeat the frame.
   */
  #isUnconfirmed(message: Float64Array, words: Int32Array, word: number): boolean {
    const ahead = message[M_COMMIT] - this.#chain.end;
    if (ahead <= 0) return false;
    return (
      ahead > ACCEPTOR_WINDOW_SLOTS || this.#chain.expectedHashAt(message[M_COMMIT]) !== words[word + FRAME_SLOT_WORD]
    );
  }

  #headerDiffers(message: Float64Array, words: Int32Array, word: number): boolean {
    const kind = message[M_KIND];
    if (!hasHashInHeader(kind) || message[M_AUX2] !== this.#chain.origin + 1) return false;
    const watermark = message[kind === LEARNED ? M_SLOT : M_COMMIT];
    return this.#chain.knows(watermark) && this.#chain.hashAt(watermark) !== words[word + hashWordOf(kind)];
  }

  /**
   * Compares as many slots as both hashes cover. If the chains start at different slots, that may be only the last one.
   * The later chain then continues the earlier one, so that all members end up with the same origin.
   */
  #trailerDiffers(words: Int32Array, word: number, mayJoin: boolean): boolean {
    const chain = this.#chain;
    const watermark = fromWords(words[word + WATERMARK_WORD], words[word + WATERMARK_WORD + 1]);
    if (!chain.knows(watermark)) return false;
    const origin = fromWords(words[word + ORIGIN_WORD], words[word + ORIGIN_WORD + 1]);
    const hash = words[word + HASH_WORD];
    if (origin === chain.origin) return hash !== chain.hashAt(watermark);
    if (chain.knows(origin)) return hash !== ((chain.hashAt(watermark) - chain.hashAt(origin)) | 0);
    const theirs = words[word + LAST_SUMMAND_WORD];
    const own = chain.lastSummandAt(watermark);
    if (theirs !== 0 && own !== 0 && theirs !== own) return true;
    if (mayJoin && origin >= 0 && origin < chain.origin) chain.join(watermark, origin, hash);
    return false;
  }

  #onMismatch(message: Float64Array): void {
    const { replica, clock, observer } = this.#ports;
    const { configuration, isQuorumAlone } = replica.state;
    const from = message[M_FROM] as MemberIndex;
    clock.read();
    this.#foundMs ??= new Float64Array(MEMBERS_MAX);
    this.#foundMs[from] = clock.ms[0];
    if (((this.#differing >>> from) & 1) === 0) observer.onFork?.(configuration.nodeIds[from] ?? 0);
    this.#differing |= 1 << from;
    replica.quiescence.recordActivity();
    const { quorums } = configuration;
    const agreeing = quorums.voters & ~this.#differing;
    if (agreeing !== quorums.voters && !quorums.isPrepareQuorum(agreeing)) throw new ForkError();
    // A sole voter is the first to reach each epoch, unless it runs on a copy from before members were added.
    if (isQuorumAlone && message[M_EPOCH] > configuration.epoch) throw new ForkError();
  }

  #expire(): void {
    const { clock } = this.#ports;
    clock.read();
    for (let m = 0; m < MEMBERS_MAX; m++)
      if (clock.ms[0] - (this.#foundMs as Float64Array)[m] > MISMATCH_MS) this.#differing &= ~(1 << m);
  }

  /** Sends a HISTORY frame. `watermark` and `digest` belong to the purposes that carry a reply digest. */
  send(to: MemberIndex, purpose: number, watermark: Slot = 0, digest = 0): void {
    const { transport, groupId, replica } = this.#ports;
    const offset = transport.claim(to, FRAME_HEADER_BYTES + this.trailerBytes(HISTORY), false);
    if (offset < 0) return;
    const message = new Float64Array(MESSAGE_FIELDS); // reason: only replicas that differ get here
    message[M_KIND] = HISTORY;
    message[M_FROM] = replica.state.configuration.self;
    message[M_EPOCH] = replica.state.configuration.epoch;
    message[HISTORY_PURPOSE] = purpose;
    message[HEARTBEAT_APPLIED] = watermark;
    message[HEARTBEAT_DIGEST] = digest;
    encodeFrame(transport.outWords, offset >> 2, groupId, message);
    this.stamp(transport.outWords, offset >> 2);
    transport.publish(false);
  }
}

function hasHashInHeader(kind: number): boolean {
  return kind === ACCEPT || kind === ACCEPTED || kind === LEARNED || kind === FORWARD;
}

function hashWordOf(kind: number): number {
  if (kind === FORWARD) return FRAME_SLOT_WORD;
  return kind === ACCEPTED ? FRAME_VALUE_CRC_WORD : FRAME_AUX_WORD;
}

function writeSlot(words: Int32Array, word: number, slot: Slot): void {
  words[word] = slot;
  words[word + 1] = highWord(slot);
}

export function forkWarning(groupId: GroupId, nodeId: number): string {
  return (
    `The histories differ: ${nodeId === 0 ? 'another node' : `node ${nodeId}`} has other commands in the log of ` +
    `shard ${groupId} than this replica, so the two ignore each other. Follow "The histories differ" in recovery.md.`
  );
}
