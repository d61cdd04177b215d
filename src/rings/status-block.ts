/**
 * The status block of one group on one replica (STATUS_* in rings/layout). The group's worker writes it, and
 * application threads read it without messages. Words and 53-bit numbers are read individually. The applied watermark
 * and its digest are read together under a sequence lock.
 * @hot
 */
import { assert } from '../base/assert.ts';
import { MEMORY_PERCENT_MAX } from '../base/limits.ts';
import { readUtf8 } from '../base/utf8.ts';
import { loadNumber, storeNumber } from './counters.ts';
import { KEY_MARKS_BYTES, KeyMarks } from './key-marks.ts';
import {
  INDEX_PROGRESS_UNITS,
  INDEXES_AWAITED,
  INDEXES_BUILDING,
  INDEXES_FULL,
  LOG_FAILED,
  LOG_HEALTHY,
  ROLE_LEADER,
  ROLE_REMOVED,
  ROLE_STARTING,
  ROLE_STOPPED,
  SHARE_UNITS,
  SNAPSHOT_FIGURES,
  SNAPSHOT_WATERMARK,
  STATUS_APPLIED_WORD,
  STATUS_BALLOT_WORD,
  STATUS_CATCHING_UP_WORD,
  STATUS_CHANGE_WORD,
  STATUS_COLD_FULL_WORD,
  STATUS_COLD_READ_US_WORD,
  STATUS_COLD_READS_WORD,
  STATUS_COMMANDS_WORD,
  STATUS_COMMIT_WORD,
  STATUS_DIGEST_WORD,
  STATUS_DOUBT_WORD,
  STATUS_EARLIER_APPLIED_WORD,
  STATUS_ELECTIONS_WORD,
  STATUS_ERROR_MEMBER_WORD,
  STATUS_ERROR_SLOT_WORD,
  STATUS_ERROR_WORD,
  STATUS_FAILURE_BYTES,
  STATUS_FAILURE_WORD,
  STATUS_FLUSH_US_WORD,
  STATUS_FLUSHES_WORD,
  STATUS_FORKED_WORD,
  STATUS_HEAP_BYTES_WORD,
  STATUS_INDEX_BYTES_WORD,
  STATUS_INDEX_ENTRIES_WORD,
  STATUS_INDEX_FAILURES_WORD,
  STATUS_INDEX_PROGRESS_WORD,
  STATUS_INDEX_UNSORTABLE_WORD,
  STATUS_INDEXES_WORD,
  STATUS_KEYS_WORD,
  STATUS_LEADER_COMMIT_WORD,
  STATUS_LEADER_HINT_WORD,
  STATUS_LEADERSHIP_WORD,
  STATUS_LEFT_BEHIND_WORD,
  STATUS_LOG_BYTES_WORD,
  STATUS_LOG_KEPT_WORD,
  STATUS_LOG_STATE_WORD,
  STATUS_MEMORY_SHARE_WORD,
  STATUS_MESSAGE_US_WORD,
  STATUS_MESSAGES_FAILED_WORD,
  STATUS_MESSAGES_LOST_WORD,
  STATUS_MESSAGES_OLDEST_WORD,
  STATUS_MESSAGES_ORPHANED_WORD,
  STATUS_MESSAGES_PENDING_WORD,
  STATUS_MESSAGES_WORD,
  STATUS_PACED_BY_WORD,
  STATUS_PAYLOADS_WORD,
  STATUS_REASON_BYTES,
  STATUS_REASON_WORD,
  STATUS_REUSES_WORD,
  STATUS_ROLE_WORD,
  STATUS_SHRUNK_WORD,
  STATUS_SNAPSHOT_NEED_WORD,
  STATUS_SNAPSHOT_WORD,
  STATUS_STORE_BYTES_WORD,
  STATUS_STORED_WORD,
  STATUS_STUCK_GROUPS_WORD,
  STATUS_VOTES_END_WORD,
  STATUS_WATCHED_WORD,
  STATUS_WORDS,
} from './layout.ts';

const FULL_UNITS = (MEMORY_PERCENT_MAX * SHARE_UNITS) / 100;

/** `hasMarks` turns read grants on, and appends their table (rings/key-marks). */
export function createStatusBlock(hasMarks = false): SharedArrayBuffer {
  return new SharedArrayBuffer(STATUS_WORDS * 4 + (hasMarks ? KEY_MARKS_BYTES : 0));
}

type IndexFigures = Record<'isBuilding' | 'isAwaited' | 'isFull', boolean> &
  Record<'progress' | 'entries' | 'bytes' | 'failures' | 'unsortable', number>;

/** The figures of a shard's messages. `oldestMs` is the date of the oldest pending one. */
interface MessageFigures {
  readonly outbox: { readonly pending: number; readonly oldestMs: number };
  readonly failed: number;
  readonly lost: number;
  readonly orphaned: number;
}

/** Writes a group's status into shared memory. Only the group's worker thread uses it. */
export class StatusWriter {
  private readonly words: Int32Array;

  constructor(block: SharedArrayBuffer) {
    assert(block.byteLength >= STATUS_WORDS * 4, 'a status block must have the expected size');
    this.words = new Int32Array(block);
    // If the previous worker died inside `setApplied`, the seqlock counter is still odd. Make it even, or readers would
    // think that a write is still in progress.
    if ((Atomics.load(this.words, STATUS_CHANGE_WORD) & 1) !== 0) Atomics.add(this.words, STATUS_CHANGE_WORD, 1);
  }

  setRole(role: number): void {
    assert(role >= ROLE_STARTING && role <= ROLE_REMOVED, 'the role must be valid');
    Atomics.store(this.words, STATUS_ROLE_WORD, role);
  }

  get role(): number {
    return this.words[STATUS_ROLE_WORD];
  }

  /**
   * Sets the serial number of the leadership that this replica has just won. The number must increase even across
   * worker restarts, because clients use it to address requests to one particular leadership.
   */
  setLeadership(serial: number): void {
    assert(serial > Atomics.load(this.words, STATUS_LEADERSHIP_WORD), 'the leadership serial must increase');
    Atomics.store(this.words, STATUS_LEADERSHIP_WORD, serial);
  }

  get leaderHint(): number {
    return this.words[STATUS_LEADER_HINT_WORD] - 1;
  }

  /** Sets the member index of the presumed leader, or -1 if it is unknown. */
  setLeaderHint(memberIndex: number): void {
    assert(memberIndex >= -1, 'a leader hint must be a member index or -1');
    Atomics.store(this.words, STATUS_LEADER_HINT_WORD, memberIndex + 1);
  }

  setCommit(watermark: number): void {
    storeNumber(this.words, STATUS_COMMIT_WORD, watermark);
  }

  /**
   * Sets the applied watermark and the digest of all state machine replies below it. It also wakes the clients that are
   * watching keys and waiting for the next applied slot.
   */
  setApplied(watermark: number, digest: number): void {
    const words = this.words;
    const change = words[STATUS_CHANGE_WORD];
    assert((change & 1) === 0, 'only one thread may write the status');
    Atomics.store(words, STATUS_CHANGE_WORD, (change + 1) | 0);
    storeNumber(words, STATUS_APPLIED_WORD, watermark);
    Atomics.store(words, STATUS_DIGEST_WORD, digest);
    Atomics.store(words, STATUS_CHANGE_WORD, (change + 2) | 0);
    if (Atomics.load(words, STATUS_WATCHED_WORD) === 0) return;
    Atomics.store(words, STATUS_WATCHED_WORD, 0);
    Atomics.notify(words, STATUS_WATCHED_WORD);
  }

  /** See `StatusReader.votesEnd`. */
  setVotesEnd(slot: number): void {
    storeNumber(this.words, STATUS_VOTES_END_WORD, slot + 1);
  }

  setStored(watermark: number): void {
    storeNumber(this.words, STATUS_STORED_WORD, watermark);
  }

  setLeaderCommit(watermark: number): void {
    storeNumber(this.words, STATUS_LEADER_COMMIT_WORD, watermark);
  }

  /** Carries `StatusReader.earlierApplied` over from an earlier block of the same replica, before the worker starts. */
  inheritApplied(watermark: number): void {
    storeNumber(this.words, STATUS_EARLIER_APPLIED_WORD, watermark);
  }

  /** Returns the highest applied watermark of the worker's earlier runs. Call it before this run applies anything. */
  rememberApplied(): number {
    const { words } = this;
    const applied = Math.max(loadNumber(words, STATUS_EARLIER_APPLIED_WORD), loadNumber(words, STATUS_APPLIED_WORD));
    storeNumber(words, STATUS_EARLIER_APPLIED_WORD, applied);
    return applied;
  }

  setBallot(ballot: number): void {
    storeNumber(this.words, STATUS_BALLOT_WORD, ballot);
  }

  setElections(count: number): void {
    Atomics.store(this.words, STATUS_ELECTIONS_WORD, count);
  }

  setCommands(count: number): void {
    storeNumber(this.words, STATUS_COMMANDS_WORD, count);
  }

  setMessages(figures: MessageFigures): void {
    const { words } = this;
    const { pending } = figures.outbox;
    words[STATUS_MESSAGES_WORD] = 1;
    storeNumber(words, STATUS_MESSAGES_PENDING_WORD, pending);
    if (pending > 0) storeNumber(words, STATUS_MESSAGES_OLDEST_WORD, storable(figures.outbox.oldestMs));
    storeNumber(words, STATUS_MESSAGES_FAILED_WORD, figures.failed);
    storeNumber(words, STATUS_MESSAGES_LOST_WORD, storable(figures.lost));
    storeNumber(words, STATUS_MESSAGES_ORPHANED_WORD, storable(figures.orphaned));
  }

  setMessageUs(us: number): void {
    this.words[STATUS_MESSAGE_US_WORD] = us;
  }

  setPace(pacedBy: number, leftBehind: number): void {
    this.words[STATUS_PACED_BY_WORD] = pacedBy;
    this.words[STATUS_LEFT_BEHIND_WORD] = leftBehind;
  }

  setCatchingUp(isCatchingUp: boolean): void {
    Atomics.store(this.words, STATUS_CATCHING_UP_WORD, isCatchingUp ? 1 : 0);
  }

  setSnapshotNeed(isNeeded: boolean, lacksSpace: boolean): void {
    const need = lacksSpace ? 2 : isNeeded ? 1 : 0;
    if (this.words[STATUS_SNAPSHOT_NEED_WORD] !== need) Atomics.store(this.words, STATUS_SNAPSHOT_NEED_WORD, need);
  }

  setLog(flushes: number, bytes: number): void {
    storeNumber(this.words, STATUS_FLUSHES_WORD, flushes);
    storeNumber(this.words, STATUS_LOG_BYTES_WORD, bytes);
  }

  /** Sets the health of the group's WAL, as one of the LOG_* constants. */
  setLogState(state: number): void {
    assert(state >= LOG_HEALTHY && state <= LOG_FAILED, 'the log state must be valid');
    Atomics.store(this.words, STATUS_LOG_STATE_WORD, state);
  }

  /** Sets the fraction of a shard's memory that the machine uses. Returns true if that has changed `isStateFull`. */
  setMemoryShare(share: number): boolean {
    const units = Math.ceil(Math.min(share, 1) * SHARE_UNITS);
    return Atomics.exchange(this.words, STATUS_MEMORY_SHARE_WORD, units) > FULL_UNITS !== units > FULL_UNITS;
  }

  setForked(isForked: boolean): void {
    Atomics.store(this.words, STATUS_FORKED_WORD, isForked ? 1 : 0);
  }

  /** Sets one of the DOUBT_* constants. Returns true if the value changed. */
  setDoubt(doubt: number): boolean {
    return Atomics.exchange(this.words, STATUS_DOUBT_WORD, doubt) !== doubt;
  }

  setFlushUs(us: number): void {
    Atomics.store(this.words, STATUS_FLUSH_US_WORD, us);
  }

  /** Sets the current size of the WAL in bytes, excluding the part that has been truncated. */
  setLogKept(bytes: number): void {
    storeNumber(this.words, STATUS_LOG_KEPT_WORD, bytes);
  }

  /**
   * Stores the description of the exception that the state machine threw, truncated to fit. Call it before `setError`.
   */
  setFailureDetails(text: string): void {
    const bytes = new Uint8Array(this.words.buffer, 4 * STATUS_FAILURE_WORD, STATUS_FAILURE_BYTES);
    bytes.fill(0).set(new TextEncoder().encode(text).slice(0, STATUS_FAILURE_BYTES));
  }

  setSnapshots(figures: Float64Array): void {
    for (let i = 0; i < SNAPSHOT_FIGURES; i++) storeNumber(this.words, STATUS_SNAPSHOT_WORD + 2 * i, figures[i]);
  }

  /** Sets the reason why the last snapshot failed, truncated to fit. */
  setSnapshotFailure(reason: string): void {
    const bytes = new Uint8Array(this.words.buffer, 4 * STATUS_REASON_WORD, STATUS_REASON_BYTES);
    const encoded = new TextEncoder().encode(reason);
    bytes.fill(0);
    bytes.set(encoded.subarray(0, STATUS_REASON_BYTES)); // reason: snapshot failures are not on the hot path
  }

  /**
   * Stores, for each member, the application-defined number that the member last sent to this leader with a promise or
   * heartbeat response.
   */
  setPayloads(payloads: ArrayLike<number>): void {
    for (let m = 0; m < payloads.length; m++) this.words[STATUS_PAYLOADS_WORD + m] = payloads[m];
  }

  /**
   * Records that the group stopped on this replica with the error code `error`. `errorMember` is the member that
   * diverged, or -1. The error code is written last, so a reader that sees it also sees the other fields.
   */
  setError(error: number, slot: number, errorMember: number): void {
    assert(error > 0, 'an error code must be positive');
    storeNumber(this.words, STATUS_ERROR_SLOT_WORD, slot);
    Atomics.store(this.words, STATUS_ERROR_MEMBER_WORD, errorMember);
    KeyMarks.of(this.words.buffer)?.setFigures(false, 0, 0);
    Atomics.store(this.words, STATUS_ROLE_WORD, ROLE_STOPPED);
    Atomics.store(this.words, STATUS_ERROR_WORD, error);
  }

  /**
   * Resets the error, the WAL health, the leader and the role when a worker starts or restarts. The statistics and the
   * leadership serial number are kept.
   */
  clear(): void {
    Atomics.store(this.words, STATUS_LOG_STATE_WORD, LOG_HEALTHY);
    Atomics.store(this.words, STATUS_ERROR_WORD, 0);
    Atomics.store(this.words, STATUS_FORKED_WORD, 0);
    this.setVotesEnd(-1);
    this.setStored(0);
    Atomics.store(this.words, STATUS_LEADER_HINT_WORD, 0);
    KeyMarks.of(this.words.buffer)?.setFigures(false, 0, 0);
    Atomics.store(this.words, STATUS_ROLE_WORD, ROLE_STARTING);
  }
}

/** Reads a group's status from shared memory, on an application thread. */
export class StatusReader {
  /** The digest of state machine replies that belongs to the watermark returned by the last call of `sampleApplied`. */
  sampledDigest = 0;
  private readonly words: Int32Array;

  constructor(block: SharedArrayBuffer) {
    assert(block.byteLength >= STATUS_WORDS * 4, 'a status block must have the expected size');
    this.words = new Int32Array(block);
  }

  get role(): number {
    return Atomics.load(this.words, STATUS_ROLE_WORD);
  }

  /** One of the DOUBT_* constants. */
  get doubt(): number {
    return Atomics.load(this.words, STATUS_DOUBT_WORD);
  }

  get memoryShare(): number {
    return Atomics.load(this.words, STATUS_MEMORY_SHARE_WORD) / SHARE_UNITS;
  }

  get isStateFull(): boolean {
    return Atomics.load(this.words, STATUS_MEMORY_SHARE_WORD) > FULL_UNITS;
  }

  /** True while the replica runs, and ignores a member whose log differs from its own. */
  get isForked(): boolean {
    return Atomics.load(this.words, STATUS_FORKED_WORD) === 1 && this.error === 0;
  }

  /** Undefined unless the machine can send messages. */
  get messages(): MessageFigures | undefined {
    if (this.words[STATUS_MESSAGES_WORD] === 0) return undefined;
    const load = (word: number): number => loadNumber(this.words, word); // reason: only `status()` reads this
    const outbox = { pending: load(STATUS_MESSAGES_PENDING_WORD), oldestMs: load(STATUS_MESSAGES_OLDEST_WORD) }; // reason: as above
    const failed = load(STATUS_MESSAGES_FAILED_WORD);
    return { outbox, failed, lost: load(STATUS_MESSAGES_LOST_WORD), orphaned: load(STATUS_MESSAGES_ORPHANED_WORD) }; // reason: as above
  }

  /** Undefined unless the machine declares indexes. */
  get indexes(): IndexFigures | undefined {
    const { words } = this;
    const flags = Atomics.load(words, STATUS_INDEXES_WORD);
    if (flags === 0) return undefined;
    return {
      isBuilding: (flags & INDEXES_BUILDING) !== 0,
      progress: words[STATUS_INDEX_PROGRESS_WORD] / INDEX_PROGRESS_UNITS,
      isAwaited: (flags & INDEXES_AWAITED) !== 0,
      isFull: (flags & INDEXES_FULL) !== 0,
      entries: loadNumber(words, STATUS_INDEX_ENTRIES_WORD),
      bytes: loadNumber(words, STATUS_INDEX_BYTES_WORD),
      failures: loadNumber(words, STATUS_INDEX_FAILURES_WORD),
      unsortable: loadNumber(words, STATUS_INDEX_UNSORTABLE_WORD),
    };
  }

  /** The replica has sent no vote from this slot on. It is -1 if the replica may have lost votes, or has not started. */
  get votesEnd(): number {
    return loadNumber(this.words, STATUS_VOTES_END_WORD) - 1;
  }

  /** The slots below this one are applied, and durable in this replica's own files. */
  get stored(): number {
    return loadNumber(this.words, STATUS_STORED_WORD);
  }

  get pacedBy(): number {
    return this.words[STATUS_PACED_BY_WORD];
  }

  get leftBehind(): number {
    return this.words[STATUS_LEFT_BEHIND_WORD];
  }

  /** False from the start of a node's replica until it has caught up with a leader, or has given up on that. */
  get hasCaughtUp(): boolean {
    return Atomics.load(this.words, STATUS_CATCHING_UP_WORD) === 0;
  }

  /** True if the replica knows a leader, and has not caught up with one since its start. */
  get isCatchingUp(): boolean {
    return !this.hasCaughtUp && this.leaderHint >= 0 && this.error === 0;
  }

  /** True while the replica can apply nothing until it has restored a peer's snapshot. */
  get needsSnapshot(): boolean {
    return Atomics.load(this.words, STATUS_SNAPSHOT_NEED_WORD) !== 0;
  }

  get lacksSnapshotSpace(): boolean {
    return this.words[STATUS_SNAPSHOT_NEED_WORD] === 2;
  }

  get messageUs(): number {
    return this.words[STATUS_MESSAGE_US_WORD];
  }

  /** Undefined unless read grants are on. */
  get marks(): KeyMarks | undefined {
    return KeyMarks.of(this.words.buffer);
  }

  get keys(): number {
    return Atomics.load(this.words, STATUS_KEYS_WORD);
  }

  /** The figures of a worker's pager. They are 0 unless this is its first group. */
  get cold(): { reads: number; readUs: number; isFull: boolean } {
    const { words } = this;
    const isFull = words[STATUS_COLD_FULL_WORD] === 1;
    return {
      reads: loadNumber(words, STATUS_COLD_READS_WORD),
      readUs: loadNumber(words, STATUS_COLD_READ_US_WORD),
      isFull,
    };
  }

  get stuckGroups(): number {
    return Atomics.load(this.words, STATUS_STUCK_GROUPS_WORD);
  }

  get storeBytes(): number {
    return loadNumber(this.words, STATUS_STORE_BYTES_WORD);
  }

  /** Which commands can grow into memory that deleted keys have left: REUSES_ALWAYS, REUSES_FOR_KEYS, or 0 for none. */
  get reuses(): number {
    return Atomics.load(this.words, STATUS_REUSES_WORD);
  }

  get heapBytes(): number {
    return loadNumber(this.words, STATUS_HEAP_BYTES_WORD);
  }

  /** True if the kv store has shrunk to half, and a restart would still load or replay the deleted keys. */
  get isShrunk(): boolean {
    return loadNumber(this.words, STATUS_SHRUNK_WORD) > this.snapshot(SNAPSHOT_WATERMARK);
  }

  get leadership(): number {
    return Atomics.load(this.words, STATUS_LEADERSHIP_WORD);
  }

  /** The member index of the presumed leader, or -1 if it is unknown. */
  get leaderHint(): number {
    return Atomics.load(this.words, STATUS_LEADER_HINT_WORD) - 1;
  }

  get commit(): number {
    return loadNumber(this.words, STATUS_COMMIT_WORD);
  }

  get applied(): number {
    return loadNumber(this.words, STATUS_APPLIED_WORD);
  }

  /** The highest applied watermark of the replica's earlier runs in this process. Reads may have seen it. */
  get earlierApplied(): number {
    return loadNumber(this.words, STATUS_EARLIER_APPLIED_WORD);
  }

  /**
   * Reads the applied watermark and its reply digest as a consistent pair. Returns the watermark and stores the digest
   * in `sampledDigest`. Returns -1 if the worker was updating them.
   */
  sampleApplied(): number {
    const change = Atomics.load(this.words, STATUS_CHANGE_WORD);
    const applied = this.applied;
    this.sampledDigest = Atomics.load(this.words, STATUS_DIGEST_WORD);
    if ((change & 1) !== 0) return -1;
    return Atomics.load(this.words, STATUS_CHANGE_WORD) === change ? applied : -1;
  }

  /** The number of slots that this replica knows to be chosen, from its log or its leader, but has not applied. */
  get slotsBehind(): number {
    const announced = this.role === ROLE_LEADER ? 0 : loadNumber(this.words, STATUS_LEADER_COMMIT_WORD);
    return Math.max(0, Math.max(announced, this.commit) - this.applied);
  }

  get ballot(): number {
    return loadNumber(this.words, STATUS_BALLOT_WORD);
  }

  get elections(): number {
    return Atomics.load(this.words, STATUS_ELECTIONS_WORD);
  }

  get commands(): number {
    return loadNumber(this.words, STATUS_COMMANDS_WORD);
  }

  get flushes(): number {
    return loadNumber(this.words, STATUS_FLUSHES_WORD);
  }

  get logBytes(): number {
    return loadNumber(this.words, STATUS_LOG_BYTES_WORD);
  }

  /** The health of the group's WAL, as one of the LOG_* constants. */
  get logState(): number {
    return Atomics.load(this.words, STATUS_LOG_STATE_WORD);
  }

  get flushMs(): number {
    return Atomics.load(this.words, STATUS_FLUSH_US_WORD) / 1000;
  }

  get logKept(): number {
    return loadNumber(this.words, STATUS_LOG_KEPT_WORD);
  }

  /** Returns one of the group's snapshot statistics. `figure` is its SNAPSHOT_* index. */
  snapshot(figure: number): number {
    assert(figure >= 0 && figure < SNAPSHOT_FIGURES, 'the index of a snapshot statistic must be valid');
    return loadNumber(this.words, STATUS_SNAPSHOT_WORD + 2 * figure);
  }

  /** The reason why the last snapshot failed, or '' if none has. */
  get snapshotFailure(): string {
    if (this.words[STATUS_REASON_WORD] === 0) return '';
    const bytes = new Uint8Array(this.words.buffer, 4 * STATUS_REASON_WORD, STATUS_REASON_BYTES).slice();
    const end = bytes.indexOf(0);
    // reason: status requests are not on the hot path
    return readUtf8(end < 0 ? bytes : bytes.subarray(0, end));
  }

  /**
   * Returns the application-defined number that `member` last sent to this replica, as leader, with a promise or
   * heartbeat response.
   */
  payloadOf(member: number): number {
    return Atomics.load(this.words, STATUS_PAYLOADS_WORD + member);
  }

  /**
   * The GROUP_ERROR_* code with which the group stopped on this replica, or 0 if it has not stopped. If the code is not
   * 0, `errorSlot` and `errorMember` are set.
   */
  get error(): number {
    return Atomics.load(this.words, STATUS_ERROR_WORD);
  }

  get failureDetails(): string {
    const bytes = new Uint8Array(this.words.buffer, 4 * STATUS_FAILURE_WORD, STATUS_FAILURE_BYTES).slice();
    return readUtf8(bytes).replace(/\0+$/, '');
  }

  get errorSlot(): number {
    return loadNumber(this.words, STATUS_ERROR_SLOT_WORD);
  }

  /** The member index of the replica that diverged, or -1. */
  get errorMember(): number {
    return Atomics.load(this.words, STATUS_ERROR_MEMBER_WORD);
  }
}

/** These figures come from stored records, which a caller may once have overwritten. */
function storable(figure: number): number {
  return figure >= 0 && figure <= Number.MAX_SAFE_INTEGER ? figure : 0;
}
