/**
 * Bytes that this thread allocated between start and stop: heap in use at the end minus at the start, plus what each collection
 * in between freed. A bare difference lies as soon as one collection runs.
 */
import { GCProfiler, getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

/** Counts the commands of the same interval too, for a figure per command. */
export class AllocationMeter {
  readonly #heap = new HeapMeter();
  #commandsAtStart = 0;

  start(commands: number): void {
    this.#heap.start();
    this.#commandsAtStart = commands;
  }

  /** Returns the bytes and commands since `start`. */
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

  /** Bytes allocated since `start`; 0 when it does not run. */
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

/** A full collection of this thread's garbage, so that memory can be measured: no flag of the process is needed. */
let collect: (() => void) | undefined;

export function collectGarbage(): void {
  if (collect === undefined) {
    setFlagsFromString('--expose-gc');
    collect = runInNewContext('gc') as () => void;
  }
  collect();
}
