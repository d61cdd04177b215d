/**
 * Reports the heap of a worker whose machine keeps a plain state. V8 cannot tell the live objects from garbage without
 * collecting, so the reported size includes garbage until it would cause a refusal. Only then is a collection forced.
 */
import { getHeapSpaceStatistics, getHeapStatistics } from 'node:v8';
import { resourceLimits } from 'node:worker_threads';
import { collectGarbage, PAUSE_FACTOR } from '../../platform/memory/gc-pressure.ts';
import { storeNumber } from '../../rings/counters.ts';
import { STATUS_HEAP_BYTES_WORD, STATUS_HEAP_FULL_WORD, STATUS_HEAP_SHARE_WORD } from '../../rings/layout.ts';
import { GAUGE_UNIT_BYTES, HEAP_WEIGHT, type MemoryGauge } from '../../rings/memory-gauge.ts';

/** A heap counts as full at this share of V8's limit. A growing Map and a snapshot need the rest. */
const FULL_SHARE = 0.6;
/**
 * V8 frees dead ArrayBuffers in the background, and may count them until the next collection. After only one, the
 * buffers of a loaded snapshot would keep refusing the commands that would cause another.
 */
const COLLECTIONS = 2;

/** The worker's heap. Tests and simulations replace it. */
export interface Heap {
  /** The most bytes that long-lived objects may take before V8 ends the thread. */
  readonly limitBytes: number;
  /** The bytes of long-lived objects, including garbage. */
  usedBytes(): number;
  /** The bytes of the ArrayBuffers that objects refer to. */
  bufferBytes(): number;
  collect(): void;
  nowMs(): number;
}

export function threadHeap(): Heap {
  const { heap_size_limit: total } = getHeapStatistics();
  const young = (resourceLimits.maxYoungGenerationSizeMb ?? 0) * 2 ** 20;
  return {
    limitBytes: Math.max(total - young, total / 4),
    usedBytes: () =>
      getHeapSpaceStatistics().reduce(
        (sum, space) => (space.space_name === 'new_space' ? sum : sum + space.space_used_size),
        0,
      ),
    bufferBytes: () => getHeapStatistics().external_memory,
    collect: collectGarbage,
    nowMs: () => performance.now(),
  };
}

export class HeapMeter {
  readonly #heap: Heap;
  readonly #words: Int32Array;
  readonly #gauge: MemoryGauge;
  /** What the thread used before it loaded any state. */
  readonly #idleBytes: number;
  /** The most that the kv stores have had in this thread's buffers. */
  #storeBytes = 0;
  /** True if slots were applied since the last measurement. */
  #isChanged = true;
  /** The forced collections that may still lower the measured size, until more slots are applied. */
  #collectionsLeft = COLLECTIONS;
  #collectAtMs = 0;

  /** `status` is the status block of the worker's first group. */
  constructor(heap: Heap, status: SharedArrayBuffer, gauge: MemoryGauge) {
    this.#heap = heap;
    this.#words = new Int32Array(status);
    this.#gauge = gauge;
    this.#idleBytes = heap.usedBytes() + heap.bufferBytes();
  }

  onApplied(): void {
    this.#isChanged = true;
    this.#collectionsLeft = COLLECTIONS;
  }

  /** Call it once per tick. `storeBytes` returns the kv stores' part of the buffers, which is counted separately. */
  measure(storeBytes: () => number): void {
    if (this.#isChanged) {
      this.#storeBytes = Math.max(this.#storeBytes, storeBytes());
      this.#publish();
    }
    if (this.#collectionsLeft === 0 || !(this.#gauge.isFull || this.#gauge.isSpent)) return;
    const beganMs = this.#heap.nowMs();
    if (beganMs < this.#collectAtMs) return;
    this.#heap.collect();
    // The first collection usually follows a start, whose callers should not be refused until the second one is due.
    if (this.#collectAtMs === 0 && this.#heap.bufferBytes() > this.#storeBytes) this.#heap.collect();
    const endMs = this.#heap.nowMs();
    this.#collectAtMs = endMs + PAUSE_FACTOR * (endMs - beganMs);
    this.#collectionsLeft -= 1;
    this.#publish();
  }

  #publish(): void {
    this.#isChanged = false;
    const used = this.#heap.usedBytes();
    const bytes = Math.max(0, used + Math.max(0, this.#heap.bufferBytes() - this.#storeBytes) - this.#idleBytes);
    storeNumber(this.#words, STATUS_HEAP_BYTES_WORD, bytes);
    this.#gauge.setShare(this.#words, STATUS_HEAP_SHARE_WORD, Math.floor((HEAP_WEIGHT * bytes) / GAUGE_UNIT_BYTES));
    this.#gauge.setHeapFull(this.#words, STATUS_HEAP_FULL_WORD, used > FULL_SHARE * this.#heap.limitBytes);
  }
}
