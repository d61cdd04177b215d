/**
 * The memory that the state of all replicas in this process uses, and its limit (CLIENT_MEMORY_* in layout.ts). Workers
 * add their changes to the total, and every application thread checks it before it sends a command.
 * @hot
 */
import {
  CLIENT_COLD_LIMIT_WORD,
  CLIENT_COLD_USED_WORD,
  CLIENT_INDEX_BUILDS_WORD,
  CLIENT_INDEX_PENDING_WORD,
  CLIENT_INDEX_SUSPENDED_WORD,
  CLIENT_INDEX_WAITING_WORD,
  CLIENT_MEMORY_BUDGET_WORD,
  CLIENT_MEMORY_BUFFERS_WORD,
  CLIENT_MEMORY_FREED_WORD,
  CLIENT_MEMORY_FULL_HEAPS_WORD,
  CLIENT_MEMORY_LIMIT_WORD,
  CLIENT_MEMORY_LIMITER_WORD,
  CLIENT_MEMORY_SHARD_WORD,
  CLIENT_MEMORY_USED_WORD,
  CLIENT_SPARE_WORD,
  CLIENT_UNLOADED_WORD,
} from './layout.ts';

/** The gauge counts in units of this size, so that a figure fits one word and most commands do not change it. */
export const GAUGE_UNIT_BYTES = 1 << 14;
/** A heap counts this many times, because the garbage collector needs as much room again. */
export const HEAP_WEIGHT = 2;

/** The `limiter` if this process's address space sets the limit. */
export const BY_ADDRESS_SPACE = -1;

/**
 * Used and freed memory together may exceed the limit by this share, so that a few deletes make room in any shard. A kv
 * store leaves up to an eighth of its memory free before it merges free blocks.
 */
const FREED_SLACK = 1 / 7;

/**
 * The size of the shards' buffers is an estimate, and deletes do not lower it. It therefore starts to count only when
 * the process really occupies the first share of its budget, and counts in full from the second.
 */
const ROOMY_SHARE = 0.75;
const TIGHT_SHARE = 0.85;
/** Buffers never take more than this share of the limit, so that an empty store accepts writes. */
const BUFFER_SHARE_MAX = 7 / 8;
/** A state below this share of the limit may grow in small shards, whatever memory the other shards have kept. */
const SMALL_SHARE = 1 / 16;
/** A store of this size is small, however many there are. */
const SMALL_STORE_BYTES = 1 << 16;
/** Commands in flight take a state slightly past its limit. With its indexes, it must be full again after a restart. */
const FULL_SHARE = 33 / 32;
/** The records of ids may take a full state this far past its limit. It must stay below FULL_SHARE. */
export const ID_RESERVE_SHARE = 1 / 64;
/** A measurement of the resident memory is used for this long. */
const RESIDENT_MS = 5;
/** The most units that are still a small integer. */
const UNITS_MAX = 2 ** 30 - 1;

let resident = 0;
let residentAtMs = Number.NEGATIVE_INFINITY;

function residentBytes(): number {
  const nowMs = performance.now();
  if (Math.abs(nowMs - residentAtMs) < RESIDENT_MS) return resident;
  residentAtMs = nowMs;
  try {
    resident = process.memoryUsage.rss();
  } catch {
    // reason: without /proc or a free file descriptor, the estimate is all that is known.
    resident = Number.POSITIVE_INFINITY;
  }
  return resident;
}

export class MemoryGauge {
  readonly #words: Int32Array;
  readonly #residentBytes: () => number;

  /** `block` is the doorbell block of the thread that opened the engine. */
  constructor(block: SharedArrayBuffer, measureResident = residentBytes) {
    this.#words = new Int32Array(block);
    this.#residentBytes = measureResident;
  }

  /** True if the state must not grow. The loads are plain, because a slightly outdated answer does no harm. */
  get isFull(): boolean {
    const limit = this.#words[CLIENT_MEMORY_LIMIT_WORD];
    return (limit > 0 && this.#reaches(limit)) || this.isHeapFull;
  }

  /**
   * True if no shard may take further memory from the system. A shard keeps the memory of its deleted keys until a
   * restart, and only that shard can reuse it.
   */
  get isSpent(): boolean {
    const words = this.#words;
    const limit = words[CLIENT_MEMORY_LIMIT_WORD];
    return limit > 0 && this.#reaches(Math.ceil((1 + FREED_SLACK) * limit) - words[CLIENT_MEMORY_FREED_WORD]);
  }

  /** True if the state is beyond the limit of `isFull` or of `isSpent` by the reserve for ids. */
  get isOverdrawn(): boolean {
    const limit = this.#words[CLIENT_MEMORY_LIMIT_WORD];
    const slack = Math.min(0, FREED_SLACK * limit - this.#words[CLIENT_MEMORY_FREED_WORD]);
    return limit > 0 && this.#reaches(Math.ceil((1 + ID_RESERVE_SHARE) * limit + slack));
  }

  /** True if a store of this size may grow although memory `isSpent`. The process has `stores` of them. */
  isSmall(storeBytes: number, stores: number): boolean {
    const words = this.#words;
    const small = SMALL_SHARE * words[CLIENT_MEMORY_LIMIT_WORD];
    if (words[CLIENT_MEMORY_USED_WORD] - words[CLIENT_MEMORY_BUFFERS_WORD] >= small) return false;
    return storeBytes <= SMALL_STORE_BYTES || storeBytes * stores < small * GAUGE_UNIT_BYTES;
  }

  /** True if the heap of some worker is close to V8's limit. */
  get isHeapFull(): boolean {
    return this.#words[CLIENT_MEMORY_FULL_HEAPS_WORD] > 0;
  }

  get usedBytes(): number {
    return this.#bytes(CLIENT_MEMORY_USED_WORD) + (this.#excessUnits() - this.#waivedUnits()) * GAUGE_UNIT_BYTES;
  }

  /** What the scratch files of this process hold. */
  get coldBytes(): number {
    return this.#bytes(CLIENT_COLD_USED_WORD);
  }

  /** The least that a member with `coldBytesMax` can keep on disk. The cold bytes above it count as used memory. */
  get coldLimitBytes(): number {
    return this.#bytes(CLIENT_COLD_LIMIT_WORD);
  }

  /** `spareBytes` is the least memory that a member without `coldBytesMax` has beyond `limitBytes`. */
  setColdLimit(bytes: number, spareBytes = Number.POSITIVE_INFINITY): void {
    Atomics.store(this.#words, CLIENT_SPARE_WORD, Math.min(UNITS_MAX, Math.ceil(spareBytes / GAUGE_UNIT_BYTES)));
    Atomics.store(this.#words, CLIENT_COLD_LIMIT_WORD, Math.ceil(bytes / GAUGE_UNIT_BYTES));
  }

  /** Sets a worker's part of `coldBytes`, as in `setShare`. */
  setCold(shares: Int32Array, share: number, units: number): void {
    this.#contribute(CLIENT_COLD_USED_WORD, shares, share, units);
  }

  /** Sets the memory that a worker's cold records would take, as in `setShare`. Its file also holds loaded records. */
  setUnloaded(shares: Int32Array, share: number, units: number): void {
    this.#contribute(CLIENT_UNLOADED_WORD, shares, share, units);
  }

  /** True if cold records count as used memory, because some member lacks `coldBytesMax`. */
  get exceedsSpare(): boolean {
    return this.#words[CLIENT_UNLOADED_WORD] > this.#words[CLIENT_SPARE_WORD];
  }

  /** Some member has to keep this much of what is cold here in its memory. */
  #excessUnits(): number {
    const words = this.#words;
    const cold = words[CLIENT_COLD_USED_WORD];
    if (cold === 0) return 0;
    return Math.max(0, cold - words[CLIENT_COLD_LIMIT_WORD], words[CLIENT_UNLOADED_WORD] - words[CLIENT_SPARE_WORD]);
  }

  /** The most that the state may use, or 0 if there is no limit. */
  get limitBytes(): number {
    return this.#bytes(CLIENT_MEMORY_LIMIT_WORD);
  }

  /** The id of the other node whose budget sets the limit, 0 if this process's does, or BY_ADDRESS_SPACE. */
  get limiter(): number {
    return Atomics.load(this.#words, CLIENT_MEMORY_LIMITER_WORD);
  }

  /** The memory that the whole process may use, or 0 if there is no limit. */
  get budgetBytes(): number {
    return this.#bytes(CLIENT_MEMORY_BUDGET_WORD);
  }

  /** The part of `usedBytes` that is buffers of busy shards. Deletes do not free it. */
  get bufferBytes(): number {
    return this.#bytes(CLIENT_MEMORY_BUFFERS_WORD) - this.#waivedUnits() * GAUGE_UNIT_BYTES;
  }

  /** `shardBytes` is what the budget sets aside for the buffers of each shard. */
  setBudget(bytes: number, shardBytes = 0): void {
    Atomics.store(this.#words, CLIENT_MEMORY_SHARD_WORD, Math.ceil(shardBytes / GAUGE_UNIT_BYTES));
    Atomics.store(this.#words, CLIENT_MEMORY_BUDGET_WORD, Math.ceil(bytes / GAUGE_UNIT_BYTES));
  }

  setLimit(bytes: number, limiter = 0): void {
    Atomics.store(this.#words, CLIENT_MEMORY_LIMITER_WORD, limiter);
    Atomics.store(this.#words, CLIENT_MEMORY_LIMIT_WORD, Math.ceil(bytes / GAUGE_UNIT_BYTES));
  }

  /**
   * Sets one contribution to the total. `shares[share]` remembers it in shared memory, so that a restarted worker
   * replaces the contribution of its predecessor.
   */
  setShare(shares: Int32Array, share: number, units: number): void {
    this.#contribute(CLIENT_MEMORY_USED_WORD, shares, share, units);
  }

  /** Sets how much memory a shard has freed and not reused, as in `setShare`. */
  setFreed(shares: Int32Array, share: number, units: number): void {
    this.#contribute(CLIENT_MEMORY_FREED_WORD, shares, share, units);
  }

  /** Sets the size of a shard's buffers, as in `setShare`. Only what exceeds their part of the budget counts as used. */
  setBuffers(shares: Int32Array, share: number, units: number): void {
    const allowed = this.#words[CLIENT_MEMORY_SHARD_WORD];
    const excess = allowed > 0 && units > allowed ? units - allowed : 0;
    if (shares[share] === excess) return;
    const change = excess - Atomics.exchange(shares, share, excess);
    Atomics.add(this.#words, CLIENT_MEMORY_BUFFERS_WORD, change);
    Atomics.add(this.#words, CLIENT_MEMORY_USED_WORD, change);
  }

  /** Sets whether a worker's heap is full, as in `setShare`. */
  setHeapFull(flags: Int32Array, flag: number, isFull: boolean): void {
    this.#contribute(CLIENT_MEMORY_FULL_HEAPS_WORD, flags, flag, isFull ? 1 : 0);
  }

  /** `usedBytes` without `bufferBytes`. */
  get dataBytes(): number {
    return this.#bytes(CLIENT_MEMORY_USED_WORD) - this.#bytes(CLIENT_MEMORY_BUFFERS_WORD);
  }

  /** True if the state with `pendingBytes` added is no larger than one that has just become full. */
  get fitsPending(): boolean {
    return this.limitBytes === 0 || this.usedBytes + this.pendingBytes < FULL_SHARE * this.limitBytes;
  }

  /** The memory of the indexes that some shard still builds, or that do not fit. `usedBytes` lacks it. */
  get pendingBytes(): number {
    return this.#bytes(CLIENT_INDEX_PENDING_WORD);
  }

  /** A bit for each index that does not fit, by its position in the machine modulo 32. */
  get suspendedIndexes(): number {
    return Atomics.load(this.#words, CLIENT_INDEX_SUSPENDED_WORD);
  }

  get hasBuilds(): boolean {
    return Atomics.load(this.#words, CLIENT_INDEX_BUILDS_WORD) > 0;
  }

  /** True if no shard builds indexes or is about to, and this index is not suspended. */
  hasBuiltIndex(position: number): boolean {
    if (this.suspendedIndexes === 0 && Atomics.load(this.#words, CLIENT_INDEX_WAITING_WORD) > 0) return false;
    // A build that fails sets its bit before it ends, so the bit is read last.
    return !this.hasBuilds && (this.suspendedIndexes & (1 << position)) === 0;
  }

  /** Returns false, and changes nothing, if another worker has changed `suspendedIndexes` first. */
  replaceSuspended(before: number, bits: number): boolean {
    return Atomics.compareExchange(this.#words, CLIENT_INDEX_SUSPENDED_WORD, before, bits) === before;
  }

  /** Sets a shard's part of `pendingBytes`, as in `setShare`. */
  setPending(shares: Int32Array, share: number, units: number): void {
    this.#contribute(CLIENT_INDEX_PENDING_WORD, shares, share, units);
  }

  /** Sets whether a shard builds an index, as in `setShare`. */
  setBuilding(flags: Int32Array, flag: number, isBuilding: boolean): void {
    this.#contribute(CLIENT_INDEX_BUILDS_WORD, flags, flag, isBuilding ? 1 : 0);
  }

  /** Sets whether a shard has a suspended index, as in `setShare`. */
  setWaiting(flags: Int32Array, flag: number, isWaiting: boolean): void {
    this.#contribute(CLIENT_INDEX_WAITING_WORD, flags, flag, isWaiting ? 1 : 0);
  }

  #reaches(units: number): boolean {
    const used = this.#words[CLIENT_MEMORY_USED_WORD] + this.#excessUnits();
    return used >= units && used - this.#waivedUnits() >= units;
  }

  /** The part of the buffers that does not count, because the process has room, or because they would fill the limit. */
  #waivedUnits(): number {
    const buffers = this.#words[CLIENT_MEMORY_BUFFERS_WORD];
    if (buffers === 0) return 0;
    const room = (TIGHT_SHARE - this.#residentBytes() / this.budgetBytes) / (TIGHT_SHARE - ROOMY_SHARE);
    const excess = buffers - Math.floor(BUFFER_SHARE_MAX * this.#words[CLIENT_MEMORY_LIMIT_WORD]);
    return Math.max(0, excess, Math.round(buffers * Math.min(room, 1)));
  }

  #contribute(total: number, shares: Int32Array, share: number, value: number): void {
    if (shares[share] !== value) Atomics.add(this.#words, total, value - Atomics.exchange(shares, share, value));
  }

  #bytes(word: number): number {
    return Atomics.load(this.#words, word) * GAUGE_UNIT_BYTES;
  }
}
