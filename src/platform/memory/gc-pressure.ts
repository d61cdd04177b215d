/**
 * Makes V8 collect unused shared memory. V8 does not count SharedArrayBuffers as memory pressure, so a thread with
 * little other garbage would keep the memory of closed lanes and connections forever. Allocating and dropping a private
 * buffer of the same size triggers the collection of short-lived ones. An occasional full collection frees the rest.
 */
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { assert } from '../../base/assert.ts';

/** A full collection runs after this many bytes have been counted. */
const COLLECT_BYTES = 1 << 26;
/**
 * Up to this heap size, a full collection takes milliseconds. A program with a larger heap triggers enough of them
 * itself.
 */
const SMALL_HEAP_BYTES = 1 << 26;

let counted = 0;
let collect: (() => void) | undefined;

/** Call this when a thread drops shared memory, or allocates some that it will drop soon. */
export function countShared(bytes: number): void {
  assert(bytes > 0, 'memory has a size');
  assert(counted < COLLECT_BYTES, 'what is counted is looked for in time');
  new ArrayBuffer(bytes);
  counted += bytes;
  if (counted < COLLECT_BYTES) return;
  counted = 0;
  if (getHeapStatistics().used_heap_size > SMALL_HEAP_BYTES) return;
  collectGarbage();
}

/** Runs a full garbage collection in this thread without a command-line flag. It does nothing if V8 refuses. */
export function collectGarbage(): void {
  collect ??= findCollector();
  collect?.();
}

/**
 * The flag affects only contexts that are created while it is set. It is shared by all threads, so another one may
 * clear it too early, and the next call then tries again.
 */
function findCollector(): (() => void) | undefined {
  try {
    setFlagsFromString('--expose-gc');
    const gc = runInNewContext('gc') as () => void;
    setFlagsFromString('--no-expose-gc');
    return gc;
  } catch {
    return undefined;
  }
}
