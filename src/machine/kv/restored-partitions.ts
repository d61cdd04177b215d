/**
 * Keeps the pieces of the partitions that are being restored (wire/kv/restore-format), and turns them into records in
 * steps. All of that is in reserved keys, so snapshots, backups and resharding carry a restore along.
 *
 *   begin ─▶ LOADING ─ switch, with a drop ─▶ UNPACKING ─ a step before each batch ─▶ FIRING, if timers are overdue ─▶ done
 *               └─ cancel, a drop, another restore or silence ─▶ DISCARDING ◀─ a drop ─┘
 *
 * The switch decides the outcome. Until its last piece is unpacked, nothing may see the partition (machine/hosting/
 * unpacking-guard), and none of its timers fires. What ends is unpacked in the order of its end, so a value is held for the
 * timers before it just as after an outage (timer-order.ts). Overdue timers then fire at the usual pace, and only the
 * partition's own callers wait for them. Before PACED_RESTORES_FROM, they all fire in one slot.
 */

import { CONTRACTS, ensures } from '../../base/assert.ts';
import { heartbeat } from '../../base/heartbeat.ts';
import { KEY_BYTES_MAX, PAYLOAD_BYTES_MAX } from '../../base/limits.ts';
import { OWNED_JOBS_FROM, PACED_RESTORES_FROM } from '../../base/rules.ts';
import { calendar } from '../../wire/kv/expiry.ts';
import {
  CHANGE_DELETE,
  IMAGE_RECORD_BYTES,
  ONCE_ID_BYTES,
  PARKED_TIMER,
  RESERVED_BYTES,
} from '../../wire/kv/layout.ts';
import { encodeNumbers } from '../../wire/kv/message-format.ts';
import { hasPrefix, partitionKey } from '../../wire/kv/partition-format.ts';
import { dueKey, parkedKey, readRoutedKey, reservedKey } from '../../wire/kv/reserved-keys.ts';
import {
  RESERVED_CATCH_UP,
  RESERVED_LOADING,
  RESERVED_PARTITION_ID,
  RESERVED_PIECE,
  RESERVED_RESTORE,
  RESERVED_TIMER,
} from '../../wire/kv/reserved-kinds.ts';
import {
  AT_DATE,
  ENTRY_ID,
  ENTRY_JOB,
  ENTRY_TIMER,
  ENTRY_VALUE,
  type Entry,
  encodeState,
  LOADING_KEPT_MS,
  ORDER_OF_SWITCH,
  PHASE_DISCARDING,
  PHASE_FIRING,
  PHASE_LOADING,
  PHASE_UNPACKING,
  PieceJoiner,
  PLACE_BYTES,
  type RestoreState,
  readEntries,
  readPieces,
  readState,
} from '../../wire/kv/restore-format.ts';
import type { RunningCall } from '../paging-port.ts';
import { beginCatchUp, CLOCK_ERROR_MS } from './downtime.ts';
import { SWEPT_PER_STEP } from './dropped-partitions.ts';
import { blocksWith, countWith, findKey, keyOfBlock, reserveKey, valueOfBlock, wordsOfKey } from './key-walk.ts';
import { beginPreload, preloadKey, preloadPrefix } from './preload.ts';
import type { KvRecords } from './records.ts';
import { Region } from './region.ts';
import { JITTER_MS } from './timer-order.ts';

/** An entry counts as one more key of a step for each this many bytes. A replayed log must take the same steps. */
const BYTES_PER_KEY = 1024;
/** What a record takes in the store beyond its entry. A piece reserves it, so that the memory limit stops the load. */
const RESERVED_PER_ENTRY = IMAGE_RECORD_BYTES + 8;
const PIECE_BYTES_MAX = 1 << 16;
/** Only a damaged entry has a later time. */
const TIME_MS_MAX = 2 ** 51;
/**
 * While the outbox has no room for jobs, a step is still taken at this interval. Their channel may be blocked by a message
 * that waits for the unpacking.
 */
const JOB_PAUSE_MS = 1000;
const NOTHING = new Uint8Array(0);
const RESTORES = reservedKey(RESERVED_RESTORE, 0);
/** The value that is being stored. */
let staged = new Region(new Int32Array(256));

export interface Restore extends RestoreState {
  readonly tag: Uint8Array;
}

/** Sends the jobs of a backup to their queues (machine/messages/job-restores). */
export interface JobSender {
  readonly hasRoom: boolean;
  send(tag: Uint8Array, job: Entry, delayMs: number, calendarMs: number): void;
}

export class RestoredPartitions {
  /** The machine sets it. One of 0.14 does not, but neither does it reach OWNED_JOBS_FROM. */
  jobs: JobSender | undefined;
  /** The partitions that are being unpacked, in braces. */
  unpacking: readonly Uint8Array[] = [];
  /** Those in PHASE_FIRING, which ends in the batch after their last overdue timer. */
  #firing: readonly Uint8Array[] = [];
  #hasPieces = false;
  #all: Restore[] = [];
  readonly #owner: { readonly records: KvRecords };

  constructor(owner: { readonly records: KvRecords }) {
    this.#owner = owner;
  }

  get count(): number {
    return this.#all.length;
  }

  /** True if the next batch has a step to take. */
  get isBusy(): boolean {
    return this.#hasPieces || this.firing.length < this.#firing.length;
  }

  /** The partitions whose overdue timers have yet to fire, in braces. An engine of 0.14 lacks it. */
  get firing(): readonly Uint8Array[] {
    return this.#firing.length === 0 ? this.#firing : this.#stillFiring();
  }

  /** This is apart from `firing`, whose every call would otherwise allocate a closure's context. */
  #stillFiring(): Uint8Array[] {
    return this.#firing.filter((tag) => this.#hasCatchUp(tag));
  }

  #hasCatchUp(tag: Uint8Array): boolean {
    return this.#find(partitionKey(RESERVED_CATCH_UP, tag)) !== 0;
  }

  /** Must be called when the store has been restored. */
  rebuild(): void {
    const { store } = this.#owner.records;
    this.#all = Array.from(blocksWith(store, RESTORES), (block) => ({
      ...readState(this.#valueOf(block)),
      tag: keyOfBlock(store, block).subarray(RESERVED_BYTES),
    }));
    this.unpacking = this.#all.filter(({ phase }) => phase === PHASE_UNPACKING).map(({ tag }) => tag);
    this.#firing = this.#all.filter(({ phase }) => phase === PHASE_FIRING).map(({ tag }) => tag);
    this.#hasPieces = this.#all.some(({ phase }) => phase === PHASE_UNPACKING || phase === PHASE_DISCARDING);
  }

  of(tag: Uint8Array): Restore | undefined {
    return this.#all.find((restore) => Buffer.compare(restore.tag, tag) === 0);
  }

  /** True if the key in `bytes[from, to)` belongs to a partition that is being unpacked. */
  covers(bytes: Uint8Array, from = 0, to = bytes.length): boolean {
    return this.unpacking.length > 0 && this.unpacking.some((tag) => hasPrefix(bytes, tag, from, to));
  }

  begin(tag: Uint8Array, id: number, logTimeMs: number): void {
    this.load({ ...readState(NOTHING), tag, id, phase: PHASE_LOADING }, NOTHING, logTimeMs);
  }

  /** Stores the pieces of a step. They may arrive in any order, and twice. */
  load(restore: Restore, body: Uint8Array, logTimeMs: number): void {
    const { store } = this.#owner.records;
    const prefix = partitionKey(RESERVED_PIECE, restore.tag);
    const key = new Uint8Array(prefix.length + PLACE_BYTES);
    key.set(prefix);
    for (const { place, entries, bytes } of readPieces(body)) {
      key.set(place, prefix.length);
      if (bytes.length > PIECE_BYTES_MAX || this.#find(key) !== 0) continue;
      const block = reserveKey(this.#owner.records, key, 4 + bytes.length + RESERVED_PER_ENTRY * entries);
      store.page(block)[store.valueAt(block)] = bytes.length;
      this.#valueOf(block).set(bytes, 4);
      restore.pieces += 1;
    }
    reserveKey(this.#owner.records, partitionKey(RESERVED_LOADING, restore.tag), 0, logTimeMs + LOADING_KEPT_MS);
    this.#save(restore);
  }

  discard(restore: Restore): void {
    this.#leaveLoading(restore, PHASE_DISCARDING);
  }

  /**
   * Must follow the drop of the partition. Yields the entries that are not for the store, and takes the first step.
   * It yields undefined when `call` has been interrupted.
   */
  *switchTo(
    restore: Restore,
    momentMs: number,
    logTimeMs: number,
    rules: number,
    call?: RunningCall,
  ): Generator<Entry | undefined> {
    restore.rules = rules >= OWNED_JOBS_FROM ? rules : 0;
    const leastMs = rules >= PACED_RESTORES_FROM ? -CLOCK_ERROR_MS : 0;
    restore.aheadMs = Math.max(leastMs, momentMs - logTimeMs - this.#owner.records.calendarOffset);
    const order = Uint8Array.of(...new Uint8Array(7), ORDER_OF_SWITCH);
    for (let bytes = this.#take(restore, order); bytes !== undefined; bytes = this.#take(restore, order))
      yield* readEntries(bytes);
    while (call?.tries(() => this.#preloadPieces(restore)) === false) yield;
    this.#leaveLoading(restore, PHASE_UNPACKING);
    this.#unpack(restore, logTimeMs);
    // Overdue timers fire before the next batch, because the rest of this one would have to be refused.
    if (restore.pieces > 0 || this.#hasOverdueTimer(restore, logTimeMs)) this.#save(restore);
    else this.#end(restore);
  }

  /** Loads the cold records that the next `advance` will need. */
  preload(): void {
    for (const restore of this.#all) {
      const pieces = partitionKey(RESERVED_PIECE, restore.tag);
      if (restore.phase === PHASE_UNPACKING) this.#preloadPieces(restore);
      else if (restore.phase === PHASE_DISCARDING)
        preloadPrefix(this.#owner.records.store, pieces, pieces, SWEPT_PER_STEP);
    }
  }

  /** Loads the pieces of the next `#unpack`, and the dropped values that they replace. */
  #preloadPieces({ tag }: Restore): void {
    const { store } = this.#owner.records;
    const entries: Entry[] = [];
    let [joiner, joinedBytes] = [new PieceJoiner(), 0];
    for (const block of blocksWith(store, partitionKey(RESERVED_PIECE, tag))) {
      const bytes = joiner.add(this.#valueOf(block));
      if (bytes === undefined) continue;
      joiner = new PieceJoiner();
      joinedBytes += bytes.length;
      for (const entry of readEntries(bytes)) entries.push(entry);
      if (entries.length + joinedBytes / BYTES_PER_KEY >= SWEPT_PER_STEP) break;
    }
    beginPreload();
    for (const { key } of entries) preloadKey(store, key, 0, key.length);
  }

  /** Takes one step of each restore. It must precede the expiries of each batch. */
  advance(logTimeMs: number): void {
    const { records } = this.#owner;
    for (const restore of this.#all) {
      if (restore.phase === PHASE_LOADING) {
        const loading = this.#find(partitionKey(RESERVED_LOADING, restore.tag));
        if (loading === 0 || records.isExpired(loading, logTimeMs)) this.discard(restore);
        continue;
      }
      if (restore.phase === PHASE_FIRING) {
        if (!this.#hasCatchUp(restore.tag)) this.#end(restore);
        continue;
      }
      if (this.#awaitsRoom(restore, logTimeMs)) continue;
      if (restore.phase === PHASE_UNPACKING) this.#unpack(restore, logTimeMs);
      else this.#removePieces(restore);
      if (restore.pieces > 0) this.#save(restore);
      else this.#end(restore);
      const isServed = restore.pieces === 0 && restore.phase === PHASE_UNPACKING;
      if (isServed && this.#hasOverdueTimer(restore, logTimeMs) && records.order.keepsTimers)
        this.#catchUp(restore, logTimeMs + records.calendarOffset - JITTER_MS);
    }
  }

  /** Makes the timers that are due by this date fire before the partition's calls. */
  #catchUp(restore: Restore, untilMs: number): void {
    const { records } = this.#owner;
    if (restore.rules < PACED_RESTORES_FROM) beginCatchUp(records, untilMs);
    else {
      reserveKey(records, partitionKey(RESERVED_CATCH_UP, restore.tag), 0, calendar(untilMs));
      this.#save({ ...restore, phase: PHASE_FIRING });
    }
  }

  /** Unpacks all that is left, for a command that cannot wait. The next `advance` ends the restores. */
  *unpackAll(logTimeMs: number, isWanted = (_tag: Uint8Array) => true, call?: RunningCall): Generator<void> {
    for (const restore of this.#all.filter(({ phase, tag }) => phase === PHASE_UNPACKING && isWanted(tag))) {
      for (; restore.pieces > 0; yield)
        if (call?.tries(() => this.#preloadPieces(restore)) !== false) this.#unpack(restore, logTimeMs);
      this.#save(restore);
    }
  }

  #awaitsRoom({ phase, pieces, lastJobMs }: Restore, logTimeMs: number): boolean {
    const isRecent = Math.abs(logTimeMs + this.#owner.records.calendarOffset - lastJobMs) < JOB_PAUSE_MS;
    return phase === PHASE_UNPACKING && pieces > 0 && lastJobMs !== 0 && isRecent && this.jobs?.hasRoom === false;
  }

  #hasOverdueTimer({ firstTimerMs }: Restore, logTimeMs: number): boolean {
    return firstTimerMs !== 0 && firstTimerMs <= logTimeMs + this.#owner.records.calendarOffset;
  }

  #leaveLoading(restore: Restore, phase: number): void {
    this.#remove(this.#find(partitionKey(RESERVED_LOADING, restore.tag)));
    restore.phase = phase;
    this.#save(restore);
  }

  /** ensures  W26: the record counts the stored pieces, or the unpacking would leave some behind or never end */
  #save(restore: Restore): void {
    if (CONTRACTS) ensures(this.#countPieces(restore.tag) === restore.pieces, 'W26: a restore must count its pieces');
    const value = encodeState(restore);
    this.#valueOf(reserveKey(this.#owner.records, partitionKey(RESERVED_RESTORE, restore.tag), value.length)).set(
      value,
    );
    this.rebuild();
  }

  /** ensures  W27: an ended restore leaves no key of its own */
  #end({ tag }: Restore): void {
    if (CONTRACTS)
      ensures(
        this.#countPieces(tag) === 0 && this.#find(partitionKey(RESERVED_LOADING, tag)) === 0,
        'W27: an ended restore must leave nothing behind',
      );
    this.#remove(this.#find(partitionKey(RESERVED_RESTORE, tag)));
    this.rebuild();
  }

  #countPieces(tag: Uint8Array): number {
    return countWith(this.#owner.records.store, partitionKey(RESERVED_PIECE, tag));
  }

  #removePieces(restore: Restore): void {
    const { store, drops } = this.#owner.records;
    const blocks: number[] = [];
    let left = SWEPT_PER_STEP;
    for (const block of blocksWith(store, partitionKey(RESERVED_PIECE, restore.tag))) {
      blocks.push(block);
      left -= drops.weightOf(block);
      if (left <= 0) break;
    }
    for (const block of blocks) this.#remove(block);
    restore.pieces = left > 0 ? 0 : restore.pieces - blocks.length;
  }

  /** Removes the first piece whose place begins with `place`, or all parts of its entry, and returns their bytes. */
  #take(restore: Restore, place = NOTHING): Uint8Array<ArrayBuffer> | undefined {
    const prefix = Buffer.concat([partitionKey(RESERVED_PIECE, restore.tag), place]);
    for (const joiner = new PieceJoiner(); ;) {
      const [block] = blocksWith(this.#owner.records.store, prefix);
      if (block === undefined) return undefined;
      const bytes = joiner.add(this.#valueOf(block));
      this.#remove(block);
      restore.pieces -= 1;
      if (bytes !== undefined) return bytes;
    }
  }

  #unpack(restore: Restore, logTimeMs: number): void {
    heartbeat.beat();
    for (let left = SWEPT_PER_STEP; left > 0 && restore.pieces > 0;) {
      const bytes = this.#take(restore) ?? NOTHING;
      left -= bytes.length / BYTES_PER_KEY;
      for (const entry of readEntries(bytes)) {
        left -= 1;
        if (!isSound(entry)) continue;
        if (entry.kind === ENTRY_JOB) this.#sendJob(restore, entry, logTimeMs);
        else this.#add(restore, entry, logTimeMs);
      }
    }
  }

  #add(restore: Restore, { kind, timeMs, key, value }: Entry, logTimeMs: number): void {
    if (kind === ENTRY_ID) {
      if (key.length === ONCE_ID_BYTES) this.#addId(restore.tag, key, value, logTimeMs + timeMs);
      return;
    }
    const isDate = kind >= AT_DATE;
    const endMs = isDate ? timeMs : Math.max(1, timeMs - restore.aheadMs);
    const deadlineMs = endMs - this.#owner.records.calendarOffset;
    const hasEnded = timeMs !== 0 && deadlineMs <= logTimeMs;
    // No log time can name a moment before the log began, so whatever has ended gets its date.
    const expiry = timeMs === 0 ? 0 : isDate || hasEnded ? calendar(endMs) : deadlineMs;
    if ((kind & ~AT_DATE) === ENTRY_VALUE) {
      const isNeeded = !hasEnded || restore.firstTimerMs !== 0;
      if (isNeeded && hasPrefix(key, restore.tag)) this.#put(key, value, expiry);
      return;
    }
    const timer = (kind & ~AT_DATE) === ENTRY_TIMER && timeMs !== 0 ? readRoutedKey(key) : undefined;
    if (timer === undefined || key[RESERVED_BYTES - 1] !== RESERVED_TIMER || !hasPrefix(timer.route, restore.tag))
      return;
    const dueMs = Math.max(0, deadlineMs);
    const parked = parkedKey(PARKED_TIMER, dueKey(dueMs, timer.route, timer.name));
    if (parked.length > KEY_BYTES_MAX) return;
    const { records } = this.#owner;
    const dropped = this.#find(key);
    // The name of a dropped timer takes its other keys with it.
    if (dropped !== 0) records.remove(dropped, records.hashOf(dropped), CHANGE_DELETE);
    this.#put(key, isDate ? encodeNumbers(dueMs, endMs) : encodeNumbers(dueMs), 0);
    this.#put(parked, value, expiry);
    restore.firstTimerMs ||= endMs;
  }

  #sendJob(restore: Restore, job: Entry, logTimeMs: number): void {
    if (restore.rules < OWNED_JOBS_FROM) return;
    const nowMs = logTimeMs + this.#owner.records.calendarOffset;
    restore.lastJobMs = nowMs;
    // A date ahead of the next batch's would pass to the channel's later messages, which a drop judges by theirs.
    this.jobs?.send(restore.tag, job, Math.max(0, job.timeMs - restore.aheadMs - nowMs), nowMs - JITTER_MS);
  }

  #addId(tag: Uint8Array, id: Uint8Array, record: Uint8Array, expiry: number): void {
    this.#put(Buffer.concat([partitionKey(RESERVED_PARTITION_ID, tag), id]), record, expiry);
  }

  /** Stores a record of the partition, over the dropped one if the sweep has not reached that. */
  #put(key: Uint8Array, value: Uint8Array, expiry: number): void {
    const { records } = this.#owner;
    const words = wordsOfKey(key);
    const hash = records.store.hash(words, 0, key.length);
    const found = records.store.find(words, 0, key.length, hash);
    if (value.length > staged.bytes.length) staged = new Region(new Int32Array(value.length >> 1));
    staged.bytes.set(value);
    records.revision[0] += 1;
    records.put(found, words, 0, key.length, hash, staged, 0, value.length, expiry);
  }

  #find(key: Uint8Array): number {
    return findKey(this.#owner.records.store, key);
  }

  #remove(block: number): void {
    const { records } = this.#owner;
    if (block !== 0) records.store.remove(block, records.hashOf(block));
  }

  #valueOf(block: number): Uint8Array {
    return valueOfBlock(this.#owner.records.store, block);
  }
}

/** A caller with the role `operate` can send any bytes, and they must not stop the shard. */
const isSound = ({ key, value, timeMs }: Entry): boolean =>
  key.length <= KEY_BYTES_MAX &&
  value.length <= PAYLOAD_BYTES_MAX &&
  Number.isInteger(timeMs) &&
  timeMs >= 0 &&
  timeMs <= TIME_MS_MAX;
