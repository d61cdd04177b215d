/**
 * Measures the bytes that this thread allocates, as the growth of the used heap plus the bytes that garbage collections
 * freed meanwhile. Heap growth alone would undercount as soon as a collection runs.
 */
import { GCProfiler, getHeapStatistics } from 'node:v8';

/**
 * Measures the bytes allocated and the commands processed over the same interval, to give the allocation per command.
 */
export class AllocationMeter {
  readonly #heap = new HeapMeter();
  #commandsAtStart = 0;

  start(commands: number): void {
    this.#heap.start();
    this.#commandsAtStart = commands;
  }

  /**
   * Stops measuring, and returns the bytes allocated and the commands processed since `start`. `commands` is the
   * current total of processed commands.
   */
  stop(commands: number): { bytes: number; commands: number } {
    return { bytes: this.#heap.stop(), commands: commands - this.#commandsAtStart };
  }
}

interface Collection {
  beforeGC: { heapStatistics: { usedHeapSize: number } };
  afterGC: { heapStatistics: { usedHeapSize: number } };
}

export class HeapMeter {
  #profiler: GCProfiler | undefined;
  #usedAtStart = 0;

  get isRunning(): boolean {
    return this.#profiler !== undefined;
  }

  start(): void {
    this.#profiler = new GCProfiler();
    this.#profiler.start();
    this.#usedAtStart = getHeapStatistics().used_heap_size;
  }

  /** Returns the bytes allocated since `start`, or 0 if the meter is not running. */
  stop(): number {
    const profiler = this.#profiler;
    if (profiler === undefined) return 0;
    const grown = getHeapStatistics().used_heap_size - this.#usedAtStart;
    this.#profiler = undefined;
    return grown + freedBytes((profiler.stop()?.statistics ?? []) as Collection[]);
  }
}

export function freedBytes(collections: readonly Collection[]): number {
  let freed = 0;
  for (const { beforeGC, afterGC } of collections) {
    freed += beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize;
  }
  return freed;
}
