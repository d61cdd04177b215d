/**
 * Reports the memory that a group's kv store uses, to the status block and to the gauge of the process. It also notices
 * when the store has shrunk to half, or when its freed memory keeps the state from growing. A restart would load or
 * replay the deleted keys, so a snapshot is then wanted.
 * @hot
 */

import type { Slot } from '../../base/types.ts';
import type { HostedMachine } from '../../machine/hosted-machine.ts';
import { storeNumber } from '../../rings/counters.ts';
import {
  REUSES_ALWAYS,
  REUSES_FOR_KEYS,
  STATUS_BUFFERS_SHARE_WORD,
  STATUS_FREED_SHARE_WORD,
  STATUS_KEYS_WORD,
  STATUS_REUSES_WORD,
  STATUS_SHRUNK_WORD,
  STATUS_STORE_BYTES_WORD,
  STATUS_STORE_SHARE_WORD,
  STATUS_STUCK_GROUPS_WORD,
} from '../../rings/layout.ts';
import { GAUGE_UNIT_BYTES, type MemoryGauge } from '../../rings/memory-gauge.ts';

/** Freeing less than this is not worth a snapshot. */
const SHRUNK_BYTES_MIN = 1 << 22;
/**
 * The snapshot waits until the store has lost less than this share in this many ticks. Keys that are deleted during a
 * snapshot are copied first, which would need the most memory just when the user is freeing some.
 */
const SETTLED_SHARE = 1 / 16;
const SETTLED_TICKS = 25;
/**
 * The share of the state's limit that one snapshot may copy while keys are deleted. The budget has twice as much for
 * copies, which also covers the table around them, and a second snapshot that is overdue.
 */
const COPIED_SHARE = 1 / 10;
/** A shard's lanes and stored replies use about twice as much memory as its history, up to this size. */
const LANE_BYTES_MAX = 1 << 22;
/** A store merges its free blocks once this share of its memory has been freed. */
const MERGED_SHARE = 1 / 8;
/** A store's larger buffers are shared (machine/kv/region). */
const PRIVATE_BYTES_MAX = 1 << 20;
/** The groups of jobs that are examined for each tick. A report makes up for at most GROUP_TICKS_MAX ticks. */
const GROUPS_PER_TICK = 64;
const GROUP_TICKS_MAX = 16;
const BYTES = 0;
const PEAK = 1;
const SETTLING = 2;
const HELD = 3;
const SCATTERED = 4;
const ARENA = 5;
const IN_MEMORY = 6;
const WATERMARK = 7;

type Store = Pick<HostedMachine, 'store' | 'user'>;

export class StoreMeter {
  /** True if a pager returns the store's free memory to the system. */
  isPaged = false;
  readonly #machine: Store;
  readonly #words: Int32Array;
  readonly #gauge: MemoryGauge;
  readonly #takesSnapshots: boolean;
  /**
   * The store's size with its cold records, its largest size since it last shrank, its size when `#waitTicks` was last set, the memory
   * that it holds, the freed memory up to which it is taken to be too scattered for reuse, the most that its blocks
   * have occupied, the memory that it uses, and the watermark of the last measurement.
   */
  readonly #sizes = Float64Array.of(-1, -1, -1, 0, 0, 0, -1, 0);
  /** The ticks until a snapshot is due, or 0 if none is wanted. */
  #waitTicks = 0;

  /** True if the store's freed memory was seen to keep the state from growing. */
  #isInTheWay = false;

  /** `takesSnapshots` is false if snapshots are taken only on request. */
  constructor(machine: Store, status: SharedArrayBuffer, gauge: MemoryGauge, takesSnapshots: boolean) {
    this.#machine = machine;
    this.#words = new Int32Array(status);
    this.#gauge = gauge;
    this.#takesSnapshots = takesSnapshots;
  }

  /** Like `measure`, after records have arrived or left. */
  remeasure(): void {
    this.measure(this.#sizes[WATERMARK]);
  }

  /** Call it after applying slots and before replying, so that a caller who has deleted keys can write at once. */
  measure(appliedWatermark: Slot): void {
    const sizes = this.#sizes;
    const { store, user } = this.#machine;
    sizes[WATERMARK] = appliedWatermark;
    const bytes = store?.storeBytes() ?? 0;
    this.#words[STATUS_KEYS_WORD] = (store?.storeKeys() ?? 0) - (store?.storeRecords() ?? 0);
    const history = store?.storeHistoryBytes() ?? 0;
    const buffers = history + Math.min(2 * history, LANE_BYTES_MAX) + (user?.indexes?.historyBytes ?? 0);
    this.#gauge.setBuffers(this.#words, STATUS_BUFFERS_SHARE_WORD, Math.floor(buffers / GAUGE_UNIT_BYTES));
    const wholeBytes = bytes + (store?.storeColdBytes?.() ?? 0);
    const grown = Math.max(this.isPaged ? -sizes[ARENA] : 0, (store?.storeHeldBytes() ?? 0) - sizes[ARENA]);
    if (wholeBytes === sizes[BYTES] && bytes === sizes[IN_MEMORY] && grown === 0) return;
    sizes[BYTES] = wholeBytes;
    sizes[IN_MEMORY] = bytes;
    storeNumber(this.#words, STATUS_STORE_BYTES_WORD, bytes);
    const units = Math.floor(bytes / GAUGE_UNIT_BYTES);
    sizes[ARENA] += grown;
    sizes[HELD] = Math.max(sizes[HELD] + grown, bytes);
    const freedUnits = Math.floor((sizes[HELD] - bytes) / GAUGE_UNIT_BYTES);
    const freed = freedUnits * GAUGE_UNIT_BYTES;
    // The store grew although it had free blocks, so they are too small. Only further deletes can change that.
    if (grown > 0) sizes[SCATTERED] = freed + Math.min(freed, MERGED_SHARE * sizes[ARENA], bytes / 2);
    // The commands of a plain state grow the heap, which cannot use the store's free blocks.
    const reuses = user?.plainState === undefined ? REUSES_ALWAYS : REUSES_FOR_KEYS;
    this.#words[STATUS_REUSES_WORD] = freed > sizes[SCATTERED] ? reuses : 0;
    this.#gauge.setShare(this.#words, STATUS_STORE_SHARE_WORD, units);
    this.#gauge.setFreed(this.#words, STATUS_FREED_SHARE_WORD, freedUnits);
    if (wholeBytes > sizes[PEAK]) sizes[PEAK] = wholeBytes;
    const isHalved = 2 * wholeBytes <= sizes[PEAK] && sizes[PEAK] - wholeBytes >= SHRUNK_BYTES_MIN;
    const wasInTheWay = this.#isInTheWay;
    this.#isInTheWay = freed >= SHRUNK_BYTES_MIN && this.#gauge.isSpent;
    if (!(isHalved || (this.#isInTheWay && !wasInTheWay)) || !this.#takesSnapshots) return;
    sizes[PEAK] = wholeBytes;
    this.requestSnapshot();
    storeNumber(this.#words, STATUS_SHRUNK_WORD, appliedWatermark);
  }

  /** Makes `tick` ask for a snapshot once the store has stopped shrinking. */
  requestSnapshot(): void {
    this.#sizes[SETTLING] = this.#sizes[BYTES];
    this.#waitTicks = SETTLED_TICKS;
  }

  /** Call it before a snapshot begins. */
  limitCopies(): void {
    const { store } = this.#machine;
    if (store !== undefined) store.imageBytesMax = COPIED_SHARE * this.#gauge.limitBytes || Number.POSITIVE_INFINITY;
  }

  /** Call it once per tick. Returns true if the group should take a snapshot now. */
  tick(): boolean {
    const sizes = this.#sizes;
    if (this.#waitTicks === 0) return false;
    if (sizes[BYTES] >= (1 - SETTLED_SHARE) * sizes[SETTLING]) return --this.#waitTicks === 0;
    this.requestSnapshot();
    return false;
  }

  /** Continues the count of the stuck groups of jobs, and returns true if it must go on. The state must be observable. */
  countStuckGroups(ticks: number): boolean {
    const { store } = this.#machine;
    // A shard with few groups finishes in its first report, which precedes its first tick.
    const limit = Math.min(Math.max(ticks, 1), GROUP_TICKS_MAX) * GROUPS_PER_TICK;
    this.#words[STATUS_STUCK_GROUPS_WORD] = store?.countStuckGroups(limit) ?? 0;
    return store?.isGroupCountBehind() === true;
  }

  get bytes(): number {
    return this.#sizes[BYTES];
  }

  /** Estimates the part of the store that V8 counts among a thread's buffers. It does not count shared ones. */
  get privateBytes(): number {
    return Math.min(this.#sizes[BYTES], PRIVATE_BYTES_MAX);
  }
}
