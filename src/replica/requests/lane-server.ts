/**
 * The worker's side of one lane, which is a client's shared-memory channel to a group. The lane's route names the
 * replica that serves it. This class acknowledges each route change with a route mark, and copies the session's stored
 * replies to the completion ring. A slow client never stalls its group: replies that do not fit the ring stay in the
 * session table.
 *
 *   route adopted ─▶ route mark ─▶ (session opened) ─▶ runs of replies for routedNumber, +1, +2, … ≤ last applied
 * @hot
 */
import { assert } from '../../base/assert.ts';
import { fromWords, highWord } from '../../base/bits.ts';
import type { MemberIndex, Slot } from '../../base/types.ts';
import type { Doorbell } from '../../rings/doorbell.ts';
import { LaneReader } from '../../rings/lane-reader.ts';
import {
  COMMAND_NUMBER_HIGH_MASK,
  LANE_ATTEMPT_WORD,
  LANE_NONCE_WORD,
  LANE_WRITES,
  RECORD_ALIGNMENT,
  RECORD_TYPE_SHIFT,
  RECORD_TYPE_WORD,
  REPLY_HEADER_BYTES,
  REPLY_SESSION_EXPIRED,
  REPLY_SESSION_OPENED,
  REPLY_SESSIONS_FULL,
  REPLY_SIZE_WORD,
  REPLY_STATUS_WORD,
  ROUTE_MARK_BYTES,
  ROUTE_MARK_CHANGE_WORD,
  RUN_COUNT_WORD,
  RUN_FIRST_LOW_WORD,
  RUN_HEADER_BYTES,
  RUN_WATERMARK_WORD,
  TYPE_REPLIES,
  TYPE_ROUTE,
} from '../../rings/layout.ts';
import { RingProducer } from '../../rings/ring.ts';
import type { ReplyOwner, ReplyStore } from '../apply/reply-store.ts';
import type { SessionTable } from '../apply/session-table.ts';
import { LaneWindow, type WindowSurroundings } from './lane-window.ts';
import { ReplyOverflow } from './reply-overflow.ts';

/**
 * The maximum total size of the replies that are delivered to a client in one record of its completion ring. A record
 * is also limited to a quarter of the ring.
 */
const RUN_BYTES_MAX = 1 << 16;
/**
 * The payload size of the reply to opening a session: the session id (4 bytes), 4 zero bytes, and the last applied
 * request number (8 bytes).
 */
const OPENED_BYTES = 16;

export class LaneServer implements ReplyOwner {
  readonly laneId: number;
  readonly reader: LaneReader;
  readonly completions: RingProducer;
  readonly isReads: boolean;
  /**
   * Wakes the client thread that owns this lane. It is undefined if the client is the thread that opened the engine,
   * which the event loop wakes separately.
   */
  doorbell: Doorbell | undefined;
  readonly workMs: Float64Array;
  readonly #window: LaneWindow;
  readonly #doneEnd = new Float64Array(1);
  readonly #runBytesMax: number;
  readonly #next = new Float64Array(1);
  /** The group's applied watermark. It is sent to the client along with its replies. */
  readonly #applied = new Float64Array(1);
  readonly #canRewind: boolean;
  readonly #held = new ReplyOverflow();
  #markedChange = -1;
  #isAnnounced = false;
  #hasEnded = false;
  /** The last request for a review for which the client was woken. */
  #reportedTicket = 0;

  /**
   * `canRewind` is true if this replica forwards commands to a remote leader. Forwarded commands can be lost, so the
   * lane's reader must then track which have completed, in order to resend the others.
   */
  constructor(laneId: number, lane: SharedArrayBuffer, completions: SharedArrayBuffer, canRewind = false) {
    this.laneId = laneId;
    this.#canRewind = canRewind;
    this.reader = new LaneReader(lane);
    this.#window = new LaneWindow(this.reader);
    this.workMs = this.#window.workMs;
    this.completions = new RingProducer(completions, RECORD_ALIGNMENT, true);
    this.#runBytesMax = Math.min(RUN_BYTES_MAX, this.completions.capacity >>> 2);
    this.isReads = this.reader.kind !== LANE_WRITES;
  }

  /** The lowest request number whose reply has not yet been written to the client's completion ring. */
  get nextNumber(): number {
    return this.#next[0];
  }

  /**
   * True if this replica currently serves the lane: as of the last `refresh`, the client had selected this replica, and
   * this replica had acknowledged the selection.
   */
  get isActive(): boolean {
    return this.reader.active && this.#markedChange === this.reader.adoptedChange;
  }

  /**
   * Reads the lane's route, which is the client's choice of the replica that serves it, and acknowledges a new route
   * with a record in the completion ring. Returns true if the route names replica `self` and `leadershipSerial`, and
   * has been acknowledged.
   */
  refresh(self: MemberIndex, leadershipSerial: number): boolean {
    if (!this.reader.refresh(self, leadershipSerial)) return false;
    if (this.#markedChange === this.reader.adoptedChange) return true;
    const at = this.completions.claim(ROUTE_MARK_BYTES, TYPE_ROUTE);
    if (at < 0) return false;
    this.completions.words[(at >> 2) + ROUTE_MARK_CHANGE_WORD] = this.reader.adoptedChange;
    this.completions.publish();
    this.#markedChange = this.reader.adoptedChange;
    this.#next[0] = this.reader.routedNumber;
    this.#window.restart();
    this.#isAnnounced = false;
    this.#hasEnded = false;
    this.#pauseForHeld();
    return true;
  }

  /**
   * Sets how much may be taken from the lane in this iteration. A command leaves the window once it is applied, so a
   * client that is slow to take its replies does not shrink it. `sessions` is undefined in the middle of a slot.
   *
   * Returns true if the lane is idle: it has nothing to take, to send again or to answer.
   */
  updateWindow(sessions: SessionTable | undefined, around: WindowSurroundings, isShut: boolean): boolean {
    if (!this.isActive) return false;
    if (this.#window.skipIfIdle()) return this.#owesNothing();
    this.#doneEnd[0] = this.#next[0];
    const index = sessions === undefined || this.isReads ? -1 : sessions.lookup(this.reader.session);
    if (index >= 0) this.#doneEnd[0] = (sessions as SessionTable).last[index] + 1;
    this.#window.update(this.#doneEnd, around, isShut && !this.isReads);
    return false;
  }

  #owesNothing(): boolean {
    const { reader } = this;
    if (this.isReads) return true;
    if (reader.isFencing || reader.reviewTicket !== this.#reportedTicket || this.#held.end !== 0) return false;
    return reader.session !== 0 && this.#next[0] >= this.#doneEnd[0] && !(this.#canRewind && reader.outstanding !== 0);
  }

  /** Notes the answers to queries in the record at `offset` of the completion ring. */
  noteAnswers(offset: number): void {
    const { words } = this.completions;
    const word = offset >> 2;
    const first = fromWords(
      words[word + RUN_FIRST_LOW_WORD],
      words[word + RECORD_TYPE_WORD] & COMMAND_NUMBER_HIGH_MASK,
    );
    this.#next[0] = first + words[word + RUN_COUNT_WORD];
  }

  /**
   * Writes the replies to the client's applied commands into its completion ring, and returns their number. A new
   * request for a review counts as one, so that the client is woken. It may be called only while `refresh` returns true.
   *
   * @param mayJudge True if this replica has applied every acknowledged command, so that a session that it does not
   * know must have ended.
   * @param applied The applied watermark.
   */
  complete(sessions: SessionTable, mayJudge: boolean, applied: Slot): number {
    if (this.#hasEnded || this.isReads) return 0;
    this.#applied[0] = applied;
    const { session, isFencing, reviewTicket } = this.reader;
    let completed = reviewTicket === this.#reportedTicket ? 0 : 1;
    this.#reportedTicket = reviewTicket;
    if (session === 0 || isFencing) return completed + this.#announce(sessions);
    if (this.reader.isPaused) completed += this.#copyHeld();
    if (this.reader.isPaused) return completed;
    const index = sessions.lookup(session);
    if (index < 0) {
      if (!(mayJudge && sessions.wasIssued(session)) && !sessions.isKnownGone(session)) return completed;
      return completed + this.#end(this.#next[0], REPLY_SESSION_EXPIRED);
    }
    while (this.#next[0] <= sessions.lastApplied(index)) {
      const count = this.#copyRun(sessions, index);
      if (count === 0) break;
      completed += count;
    }
    return completed;
  }

  /**
   * True if the lane has requests that have not been read or may need resending, or replies that did not fit its
   * completion ring.
   */
  isBusy(sessions: SessionTable): boolean {
    if (this.#held.end !== 0) return true;
    if (!this.isActive || this.#hasEnded) return false;
    if (this.reader.available() !== 0 || this.reader.isPaused) return true;
    // For a lane of reads, the ReadQueue tracks the queries that have been read from the lane but not answered.
    if (this.isReads) return false;
    if (this.#canRewind && this.reader.outstanding !== 0) return true;
    const index = sessions.lookup(this.reader.session);
    return index >= 0 && this.#next[0] <= sessions.lastApplied(index);
  }

  /**
   * False if the lane cannot progress until its client rings or a slot is applied. Nothing announces free space in a
   * ring, in a link or in the WAL, so a lane that waits for it has work.
   */
  hasWork(sessions: SessionTable): boolean {
    const { reader } = this;
    if (!reader.active) return false;
    if (!this.isActive || reader.available() !== 0) return true;
    if (this.isReads || this.#hasEnded) return false;
    if (reader.isFencing || reader.isPaused || reader.reviewTicket !== this.#reportedTicket) return true;
    const index = sessions.lookup(reader.session);
    return index < 0 || this.#next[0] <= sessions.last[index];
  }

  /** Copies the next contiguous replies to the completion ring. Returns their number, or 0 if the ring is full. */
  #copyRun(sessions: SessionTable, index: number): number {
    const ring = this.completions;
    const bytes = sessions.measureRun(index, this.#next[0], this.#runBytesMax);
    const at = ring.claim(RUN_HEADER_BYTES + bytes, TYPE_REPLIES);
    if (at < 0) return 0;
    const count = sessions.copyRun(index, this.#next[0], ring.bytes, ring.words, at + RUN_HEADER_BYTES, bytes);
    assert(count > 0, 'an applied command must have a reply or an eviction marker');
    this.#publishRun(at, count);
    return count;
  }

  #publishRun(at: number, count: number): void {
    this.#writeRunHeader(at >> 2, this.#next[0], count);
    this.#pass(this.#next[0] + count);
    this.completions.publish();
    this.#next[0] = this.#next[0] + count;
  }

  /**
   * Registers this client channel (lane) with its session's reply store, so that undelivered replies can be saved
   * before the store evicts them. This must run in every iteration of the event loop, before slots are applied. It runs
   * even if another replica serves the client, because this replica may take over.
   */
  maintain(sessions: SessionTable): void {
    if (this.#held.end !== 0) this.#held.settle(this.wantedNumber);
    const index = sessions.lookup(this.reader.session);
    if (index >= 0) sessions.replies(index).owner = this;
  }

  /**
   * Unregisters a closed client channel (lane) from its session's reply store. The session may live on, and its
   * reference would otherwise keep the lane's memory from being freed.
   */
  leave(sessions: SessionTable): void {
    this.#held.clear();
    const index = sessions.lookup(this.reader.session);
    if (index >= 0 && sessions.replies(index).owner === this) sessions.replies(index).owner = undefined;
  }

  /**
   * Saves replies that the session's store is about to evict and that the client has not received. `complete` delivers
   * them later. They cannot be delivered now, because their slot is only partly applied, so a read that follows the
   * reply might not see the command's effect.
   */
  keep(store: ReplyStore): void {
    this.#held.settle(this.wantedNumber);
    this.#held.take(store, this.#runBytesMax, this.isActive);
    this.#pauseForHeld();
  }

  get wantedNumber(): number {
    return this.reader.oldestNumber;
  }

  #pauseForHeld(): void {
    this.reader.isPaused = this.#held.end > this.#next[0];
  }

  /**
   * Delivers the replies that were saved before the session's store evicted them, as far as they fit the completion
   * ring. Once all are delivered, the worker resumes reading this client's commands.
   */
  #copyHeld(): number {
    const ring = this.completions;
    let completed = 0;
    for (let run = this.#held.from(this.#next[0]); run !== undefined; run = this.#held.from(this.#next[0])) {
      const at = ring.claim(RUN_HEADER_BYTES + run.words.byteLength, TYPE_REPLIES);
      if (at < 0) return completed;
      ring.words.set(run.words, (at + RUN_HEADER_BYTES) >> 2);
      this.#publishRun(at, run.count);
      completed += run.count;
    }
    this.reader.isPaused = false;
    return completed;
  }

  /**
   * Moves the lane's reader past the requests whose numbers are below `number`. This must happen before their replies
   * are made visible, because the client then overwrites those requests in the ring.
   */
  #pass(number: number): void {
    this.reader.skipBelow(number);
    if (this.#canRewind) this.reader.settleBelow(number);
  }

  /**
   * Sends the client its session id and last applied request number, once the session has been opened or resumed. The
   * reply is sent again if the client selects a replica anew before it has received the id.
   */
  #announce(sessions: SessionTable): number {
    if (this.#isAnnounced) return 0;
    const words = this.reader.words;
    const id = sessions.findByAttempt(
      words[LANE_NONCE_WORD],
      words[LANE_NONCE_WORD + 1],
      words[LANE_ATTEMPT_WORD],
      words[LANE_ATTEMPT_WORD + 1],
    );
    if (id === 0) return 0;
    const at = this.completions.claim(RUN_HEADER_BYTES + REPLY_HEADER_BYTES + OPENED_BYTES, TYPE_REPLIES);
    if (at < 0) return 0;
    const word = at >> 2;
    this.#writeRunHeader(word, 0, 1);
    const status = id > 0 ? REPLY_SESSION_OPENED : id === -1 ? REPLY_SESSIONS_FULL : REPLY_SESSION_EXPIRED;
    this.#writeReply(word + RUN_HEADER_BYTES / 4, REPLY_HEADER_BYTES + OPENED_BYTES, status);
    const payload = word + (RUN_HEADER_BYTES + REPLY_HEADER_BYTES) / 4;
    const index = id > 0 ? sessions.lookup(id) : -1;
    const last = index >= 0 ? sessions.lastApplied(index) : 0;
    this.completions.words[payload] = id;
    this.completions.words[payload + 1] = 0;
    this.completions.words[payload + 2] = last;
    this.completions.words[payload + 3] = highWord(last);
    if (!this.reader.isFencing) this.#pass(1);
    this.completions.publish();
    this.#isAnnounced = true;
    return 1;
  }

  /**
   * Writes one reply that tells the client that its session has ended. The client then fails all of the session's later
   * commands.
   */
  #end(number: number, status: number): number {
    const at = this.completions.claim(RUN_HEADER_BYTES + REPLY_HEADER_BYTES, TYPE_REPLIES);
    if (at < 0) return 0;
    this.#writeRunHeader(at >> 2, number, 1);
    this.#writeReply((at + RUN_HEADER_BYTES) >> 2, REPLY_HEADER_BYTES, status);
    this.completions.publish();
    this.#hasEnded = true;
    return 1;
  }

  #writeReply(word: number, size: number, status: number): void {
    this.completions.words[word + REPLY_SIZE_WORD] = size;
    this.completions.words[word + REPLY_STATUS_WORD] = status;
  }

  #writeRunHeader(word: number, first: number, count: number): void {
    const words = this.completions.words;
    words[word + RECORD_TYPE_WORD] = (TYPE_REPLIES << RECORD_TYPE_SHIFT) | (highWord(first) & COMMAND_NUMBER_HIGH_MASK);
    words[word + RUN_FIRST_LOW_WORD] = first;
    words[word + RUN_COUNT_WORD] = count;
    words[word + RUN_WATERMARK_WORD] = this.#applied[0];
    words[word + RUN_WATERMARK_WORD + 1] = highWord(this.#applied[0]);
    assert(
      fromWords(words[word + RUN_FIRST_LOW_WORD], highWord(first)) === first,
      'a request number must fit in 53 bits',
    );
  }
}
