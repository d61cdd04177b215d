/**
 * The client sessions of one group, which keep commands exactly-once and in order across failover (S17, S18). The table
 * is a deterministic function of the log, so it is equal on every replica.
 *
 *   session id = serial << 12 | index;  number = last + 1 → apply;  ≤ last → duplicate;  > last + 1 → gap, rejected
 *   open (nonce) ─▶ id ── resume (nonce, attempt) ─▶ a new id with the same numbers and replies; the old id is rejected (S17)
 * @hot
 */
import { assert, CONTRACTS, ensures, requires } from '../../base/assert.ts';
import { doubled } from '../../base/bits.ts';
import { nextChunk } from '../../base/chunks.ts';
import { SESSION_EXPIRY_MS, SESSIONS_MAX } from '../../base/limits.ts';
import { SESSION_INDEX_BITS } from '../../rings/layout.ts';
import { RecentIds } from './recent-ids.ts';
import { ReplyStore } from './reply-store.ts';

const INDEX_MASK = (1 << SESSION_INDEX_BITS) - 1;
const SERIAL_MAX = (1 << (31 - SESSION_INDEX_BITS)) - 1;

/**
 * How a command's request number relates to the last one that its session applied: it is the next number (FRESH), was
 * already applied (DUPLICATE), or skips a number (GAP).
 */
export const FRESH = 1;
export const DUPLICATE = 2;
export const GAP = 3;

/**
 * The initial capacity of a session table. It is small because most groups have few sessions, and a worker may host
 * thousands of groups.
 */
const INITIAL_CAPACITY = 4;

/**
 * The number of recently seen ids of closed or unknown sessions that the table remembers, so that their clients can be
 * told that the session has expired.
 */
const UNKNOWN_KEPT = 64;

/**
 * The number of rejected requests to open a session that the table remembers, so that their clients can be told. It
 * exceeds the number of such requests that fit in one batch.
 */
const REFUSED_KEPT = 1024;

/**
 * The layout of the table in a snapshot: the number of doubles in the header, and the number of doubles per session.
 */
export const IMAGE_HEADER = 5;
export const IMAGE_SESSION = 9;
/**
 * Each request to open or resume a session has a two-word attempt id. A session stores its current and its previous
 * attempt id.
 */
const ATTEMPT_WORDS = 4;

/**
 * The copy-on-write state of the session table while a snapshot is being taken. `isLive` is 1 for each session whose
 * stored replies the snapshot still needs and has not copied. `kept` holds the copies that were made because the
 * replies were about to change.
 */
interface FrozenSessions {
  readonly isLive: Uint8Array;
  readonly kept: Map<number, Uint8Array>;
}

export class SessionTable {
  /**
   * The session id at each index of the table; 0 marks a free index. This array and the other per-session arrays are
   * replaced by larger ones as the table grows.
   */
  ids = new Int32Array(INITIAL_CAPACITY);
  #nonceLow = new Int32Array(INITIAL_CAPACITY);
  #nonceHigh = new Int32Array(INITIAL_CAPACITY);
  /** For each session, the ids of its last two open or resume attempts, newest first, each as a low and a high word. */
  #attempts = new Int32Array(ATTEMPT_WORDS * INITIAL_CAPACITY);
  /** The last request number that each session applied. */
  last = new Float64Array(INITIAL_CAPACITY);
  /** The log time of each session's last use, in milliseconds. */
  #usedMs = new Float64Array(INITIAL_CAPACITY);
  readonly #replies: (ReplyStore | undefined)[] = [];
  /**
   * The nonce (the client's random identifier) of the last request to open a session that was rejected because the
   * table was full. It is included in snapshots.
   */
  #refusedLow = 0;
  #refusedHigh = 0;
  /**
   * Recent failures, remembered so that clients can be told: the nonces of rejected requests to open a session, the
   * session ids that matched no session, and the ids of resume attempts that matched no session. These three sets are
   * local to this replica and are not in snapshots.
   */
  readonly #refused = new RecentIds(REFUSED_KEPT);
  readonly #unknown = new RecentIds(UNKNOWN_KEPT);
  readonly #failedResumes = new RecentIds(UNKNOWN_KEPT);
  #serial = 0;
  /** Every session index in use is lower than this value. */
  #end = 0;
  count = 0;
  #frozen: FrozenSessions | undefined;

  /**
   * Opens a session, or finds the live one with the same nonce, and returns its id. Returns -1 if the table is full,
   * and 0 if the nonce belongs to a closed session whose index has not been reused: a late duplicate opens nothing
   * (S17).
   *
   * requires E1: the nonce is not 0
   * ensures  E2: the same nonce gives the same id as long as the session lives
   */
  open(nonceLow: number, nonceHigh: number, logTimeMs: number): number {
    if (CONTRACTS) requires(nonceLow !== 0 || nonceHigh !== 0, "E1: a session's nonce must not be zero");
    const known = this.#findNonceEntry(nonceLow, nonceHigh);
    if (known >= 0) return this.ids[known];
    const index = this.#freeIndex(logTimeMs);
    if (index < 0) {
      this.#refusedLow = nonceLow;
      this.#refusedHigh = nonceHigh;
      this.#refused.add(nonceLow, nonceHigh);
      return -1;
    }
    this.#assignNewId(index);
    this.#attempts.fill(0, ATTEMPT_WORDS * index, ATTEMPT_WORDS * (index + 1));
    this.#setAttempt(index, nonceLow, nonceHigh);
    this.#nonceLow[index] = nonceLow;
    this.#nonceHigh[index] = nonceHigh;
    this.last[index] = 0;
    this.#usedMs[index] = logTimeMs;
    if (this.#replies[index] === undefined) this.#replies[index] = new ReplyStore();
    this.#keep(index);
    (this.#replies[index] as ReplyStore).reset();
    this.count += 1;
    if (CONTRACTS)
      ensures(
        this.findByNonce(nonceLow, nonceHigh) === this.ids[index],
        'E2: the new session must be found by its nonce',
      );
    return this.ids[index];
  }

  /** The id that the next opened session will get, whatever its nonce; 0 if no index is free. */
  get nextId(): number {
    const index = this.#end < SESSIONS_MAX ? this.#end : this.ids.indexOf(0);
    const serial = this.#serial === SERIAL_MAX ? 1 : this.#serial + 1;
    return index < 0 ? 0 : (serial << SESSION_INDEX_BITS) | index;
  }

  #assignNewId(index: number): void {
    let id = 0;
    do {
      this.#serial = this.#serial === SERIAL_MAX ? 1 : this.#serial + 1;
      id = (this.#serial << SESSION_INDEX_BITS) | index;
    } while (id === this.ids[index]);
    this.ids[index] = id;
    // Remove the new id from the ids known to be dead. It may be listed there from an earlier session, because ids
    // repeat after about half a million sessions.
    this.#unknown.delete(id, 0);
  }

  #setAttempt(index: number, low: number, high: number): void {
    const at = ATTEMPT_WORDS * index;
    this.#attempts.copyWithin(at + 2, at, at + 2);
    this.#attempts[at] = low;
    this.#attempts[at + 1] = high;
  }

  #isAttempt(index: number, which: number, low: number, high: number): boolean {
    const at = ATTEMPT_WORDS * index + 2 * which;
    return this.#attempts[at] === low && this.#attempts[at + 1] === high;
  }

  /**
   * Resumes the session with this nonce under a new id and returns that id, or 0 if there is no such session. Repeating
   * the current or the previous attempt changes nothing.
   *
   * requires E3: the attempt is not 0
   * ensures  E4: request numbers continue after the last one applied, and the previous id is unknown (S17)
   */
  resume(nonceLow: number, nonceHigh: number, attemptLow: number, attemptHigh: number, logTimeMs: number): number {
    if (CONTRACTS) requires(attemptLow !== 0 || attemptHigh !== 0, 'E3: an attempt id must not be zero');
    const index = this.#indexOfNonce(nonceLow, nonceHigh);
    if (index < 0) {
      this.#failedResumes.add(attemptLow, attemptHigh);
      return 0;
    }
    if (this.#isAttempt(index, 0, attemptLow, attemptHigh) || this.#isAttempt(index, 1, attemptLow, attemptHigh))
      return this.ids[index];
    const before = this.ids[index];
    this.noteUnknown(before);
    this.#assignNewId(index);
    // Disconnect the stored replies from the client that used this session before the resume. Request numbers continue
    // after a resume, so that client would mistake the new client's replies for its own.
    this.replies(index).owner = undefined;
    this.#setAttempt(index, attemptLow, attemptHigh);
    this.#usedMs[index] = logTimeMs;
    if (CONTRACTS) ensures(this.lookup(before) < 0, 'E4: the previous session id must no longer be known');
    return this.ids[index];
  }

  /**
   * Returns the session id that the given open or resume attempt received. Returns 0 if the attempt has not been
   * applied yet, -1 if the table was full, and -2 if the session is closed or was resumed by another attempt.
   */
  findByAttempt(nonceLow: number, nonceHigh: number, attemptLow: number, attemptHigh: number): number {
    const index = this.#indexOfNonce(nonceLow, nonceHigh);
    const isFirst = nonceLow === attemptLow && nonceHigh === attemptHigh;
    if (index >= 0) {
      if (this.#isAttempt(index, 0, attemptLow, attemptHigh)) return this.ids[index];
      return isFirst || this.#isAttempt(index, 1, attemptLow, attemptHigh) ? -2 : 0;
    }
    if (isFirst) return this.#findNonceEntry(nonceLow, nonceHigh) >= 0 ? -2 : this.findByNonce(nonceLow, nonceHigh);
    return this.#failedResumes.has(attemptLow, attemptHigh) ? -2 : 0;
  }

  /**
   * Returns the index for a new session, or -1 if the table is full. Once every index has been used, the lowest free
   * index is reused, or else that of the least recently used session if it has expired. The index is part of the
   * session id, so replaying a log depends on this policy.
   */
  #freeIndex(logTimeMs: number): number {
    if (this.#end < SESSIONS_MAX) {
      this.#extend(this.#end + 1);
      return this.#end - 1;
    }
    let oldest = -1;
    for (let i = 0; i < SESSIONS_MAX; i++) {
      if (this.ids[i] === 0) return i;
      if (oldest < 0 || this.#usedMs[i] < this.#usedMs[oldest]) oldest = i;
    }
    if (logTimeMs - this.#usedMs[oldest] < SESSION_EXPIRY_MS) return -1;
    this.close(this.ids[oldest]);
    return oldest;
  }

  /** Extends the range of session indices in use to [0, end), and grows the per-session arrays to fit. */
  #extend(end: number): void {
    assert(end <= SESSIONS_MAX, 'the session table must not exceed SESSIONS_MAX entries');
    this.#end = end;
    while (this.ids.length < end) {
      this.ids = doubled(this.ids);
      this.#nonceLow = doubled(this.#nonceLow);
      this.#nonceHigh = doubled(this.#nonceHigh);
      this.#attempts = doubled(this.#attempts);
      this.last = doubled(this.last);
      this.#usedMs = doubled(this.#usedMs);
    }
  }

  close(id: number): void {
    const index = this.lookup(id);
    if (index < 0) return;
    this.noteUnknown(id);
    this.#keep(index);
    this.ids[index] = 0;
    // Free the session's stored replies (up to 4 MiB), and their reference to the client's channel, now, because this
    // table index may stay unused for a long time.
    this.#replies[index] = undefined;
    this.count -= 1;
  }

  /** Returns the index of a live session, or -1. */
  lookup(id: number): number {
    const index = id & INDEX_MASK;
    return id > 0 && index < this.ids.length && this.ids[index] === id ? index : -1;
  }

  /**
   * Remembers that session `id` does not exist, so that a client that still uses the id can be told that its session
   * has expired.
   */
  noteUnknown(id: number): void {
    if (!this.isKnownGone(id)) this.#unknown.add(id, 0);
  }

  /**
   * True if this replica recently learned from the log that session `id` no longer exists. It becomes false again if
   * the id is reused for a new session.
   */
  isKnownGone(id: number): boolean {
    return id !== 0 && this.#unknown.has(id, 0);
  }

  /**
   * Returns false if session `id` seems to have been opened in a slot that this replica has not applied yet. A leader
   * that was deposed without noticing must not report such a session as expired. The serial numbers in session ids wrap
   * around, so the half of their range after the current serial number counts as not yet issued.
   */
  wasIssued(id: number): boolean {
    const behind = this.#serial - (id >> SESSION_INDEX_BITS);
    return (behind < 0 ? behind + SERIAL_MAX : behind) < SERIAL_MAX / 2;
  }

  /**
   * Returns the id of the live session with this nonce, 0 if there is none, or -1 if opening it was recently rejected.
   */
  findByNonce(nonceLow: number, nonceHigh: number): number {
    const index = this.#indexOfNonce(nonceLow, nonceHigh);
    if (index >= 0) return this.ids[index];
    return this.#wasRefused(nonceLow, nonceHigh) ? -1 : 0;
  }

  #wasRefused(nonceLow: number, nonceHigh: number): boolean {
    if (nonceLow === this.#refusedLow && nonceHigh === this.#refusedHigh) return true;
    return this.#refused.has(nonceLow, nonceHigh);
  }

  /** Returns the index of the live session with this nonce, or -1. */
  #indexOfNonce(nonceLow: number, nonceHigh: number): number {
    const place = this.#findNonceEntry(nonceLow, nonceHigh);
    return place >= 0 && this.ids[place] !== 0 ? place : -1;
  }

  /**
   * Returns the index of the live or closed session with this nonce, or -1. A closed session keeps its nonce, with id
   * 0, until its index is reused, so a nonce appears at most once.
   */
  #findNonceEntry(nonceLow: number, nonceHigh: number): number {
    for (let i = 0; i < this.#end; i++)
      if (this.#nonceLow[i] === nonceLow && this.#nonceHigh[i] === nonceHigh) return i;
    return -1;
  }

  /**
   * Serializes the table for a snapshot. The first chunk lists the sessions (72 bytes each) and is copied at once. One
   * chunk with the replies of each live session follows, in index order. Replies are copied when their chunk is read,
   * or earlier if their session changes. Calling this again invalidates an unfinished iterator.
   */
  image(): Iterator<Uint8Array> {
    const table = new Float64Array(IMAGE_HEADER + this.#end * IMAGE_SESSION);
    table.set([this.#serial, this.#end, this.count, this.#refusedLow, this.#refusedHigh]);
    const frozen: FrozenSessions = { isLive: new Uint8Array(this.#end), kept: new Map() };
    for (let i = 0; i < this.#end; i++) {
      const session = [this.ids[i], this.#nonceLow[i], this.#nonceHigh[i], this.last[i], this.#usedMs[i]];
      table.set(session as number[], IMAGE_HEADER + i * IMAGE_SESSION);
      for (let n = 0; n < ATTEMPT_WORDS; n++)
        table[IMAGE_HEADER + i * IMAGE_SESSION + 5 + n] = this.#attempts[ATTEMPT_WORDS * i + n];
      frozen.isLive[i] = this.ids[i] === 0 ? 0 : 1;
    }
    this.#frozen = frozen;
    return this.#chunks(new Uint8Array(table.buffer), frozen);
  }

  /** The serial number of the newest session. */
  get serial(): number {
    return this.#serial;
  }

  *#chunks(table: Uint8Array, frozen: FrozenSessions): Generator<Uint8Array> {
    try {
      yield table;
      for (let i = 0; i < frozen.isLive.length; i++) {
        assert(this.#frozen === frozen, 'a snapshot image must be read completely before the next one begins');
        this.#keep(i);
        const chunk = frozen.kept.get(i);
        frozen.kept.delete(i);
        if (chunk !== undefined) yield chunk;
      }
    } finally {
      if (this.#frozen === frozen) this.#frozen = undefined;
    }
  }

  /** Copies the replies of the session at `index` before they change, if a snapshot in progress still needs them. */
  #keep(index: number): void {
    const frozen = this.#frozen;
    if (frozen === undefined || frozen.isLive[index] !== 1) return;
    frozen.isLive[index] = 0;
    frozen.kept.set(index, new Uint8Array(this.replies(index).image().buffer));
  }

  /**
   * Restores the session table from the snapshot chunks that `image()` produced, one session per step. The chunks that
   * follow the table are left unread in the iterator.
   */
  *restore(chunks: Iterator<Uint8Array>): Generator<void> {
    const table = new Float64Array(nextChunk(chunks).slice().buffer);
    this.#serial = table[0];
    this.#extend(table[1]);
    this.count = table[2];
    this.#refusedLow = table[3];
    this.#refusedHigh = table[4];
    this.#frozen = undefined;
    const before = this.ids.slice();
    this.ids.fill(0);
    for (let i = 0; i < this.#end; i++) {
      const at = IMAGE_HEADER + i * IMAGE_SESSION;
      this.ids[i] = table[at];
      this.#nonceLow[i] = table[at + 1];
      this.#nonceHigh[i] = table[at + 2];
      this.last[i] = table[at + 3];
      this.#usedMs[i] = table[at + 4];
      for (let n = 0; n < ATTEMPT_WORDS; n++) this.#attempts[ATTEMPT_WORDS * i + n] = table[at + 5 + n];
      if (this.ids[i] !== before[i]) this.#replies[i] = undefined;
      if (this.ids[i] === 0) continue;
      this.#replies[i] ??= new ReplyStore();
      this.replies(i).restore(new Int32Array(nextChunk(chunks).slice().buffer));
      yield;
    }
  }

  lastApplied(index: number): number {
    return this.last[index];
  }

  /**
   * Compares the request number in `numbers[at]` with the last one that the session at `index` applied. Returns FRESH,
   * DUPLICATE or GAP.
   */
  judge(index: number, numbers: Float64Array, at: number): number {
    const expected = this.last[index] + 1;
    if (numbers[at] === expected) return FRESH;
    return numbers[at] < expected ? DUPLICATE : GAP;
  }

  replies(index: number): ReplyStore {
    const store = this.#replies[index];
    assert(store !== undefined, 'an open session must have a reply store');
    return store;
  }

  /** Stores the reply to the session's next command: the first `length` bytes of `reply`. */
  remember(index: number, reply: Int32Array, length: number, status: number): void {
    if (this.#frozen !== undefined) this.#keep(index);
    this.replies(index).append(reply, length, status);
  }

  /**
   * Stores the replies to the session's next `count` commands. They occupy `length` 32-bit words from index `word` of
   * `replies`, and already have the format that ReplyStore uses.
   */
  rememberRun(index: number, replies: Int32Array, word: number, length: number, count: number): void {
    if (this.#frozen !== undefined) this.#keep(index);
    this.replies(index).appendRun(replies, word, length, count);
  }

  /** Records that the session's next `count` commands are applied at `logTimeMs`. */
  advance(index: number, count: number, logTimeMs: Float64Array): void {
    if (count === 0) return;
    this.last[index] = this.last[index] + count;
    this.#usedMs[index] = logTimeMs[0];
  }

  /**
   * Returns the size in bytes of a session's contiguous replies from request number `first` on, limited to about
   * `bytesMax`.
   */
  measureRun(index: number, first: number, bytesMax: number): number {
    return this.replies(index).measure(first, bytesMax);
  }

  /**
   * Copies `bytes` bytes of a session's stored replies, from request number `first` on, to `target`. `bytes` must be
   * the result of `measureRun`. Returns the number of replies copied.
   */
  copyRun(index: number, first: number, target: Uint8Array, words: Int32Array, offset: number, bytes: number): number {
    return this.replies(index).copy(first, target, words, offset, bytes);
  }
}
