/**
 * V8 does not count shared memory: a thread that makes little other garbage would never look for buffers that nobody holds any more, and closed
 * lanes and connections would stay. A private buffer as large, dropped at once, stands for them in its books. That finds what lived shortly; for the
 * rest there is a whole collection now and then.
 */
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { assert } from '../../base/assert.ts';

/** So much may have been closed and still be there. */
const COLLECT_BYTES = 1 << 26;
/** A whole collection takes milliseconds up to here. Whoever has more makes enough garbage to need them anyway. */
const SMALL_HEAP_BYTES = 1 << 26;

let counted = 0;
let collect: (() => void) | undefined;

/** Called wherever a thread lets go of shared memory, or gets some that it will soon: what stays open costs no collection. */
export function countShared(bytes: number): void {
  assert(bytes > 0, 'memory has a size');
  assert(counted < COLLECT_BYTES, 'what is counted is looked for in time');
  new ArrayBuffer(bytes);
  counted += bytes;
  if (counted < COLLECT_BYTES) return;
  counted = 0;
  if (getHeapStatistics().used_heap_size > SMALL_HEAP_BYTES) return;
  collect ??= findCollector();
  collect();
}

/** The flag concerns contexts that are made while it stands. Runtimes that know no such thing go without. */
function findCollector(): () => void {
  try {
    setFlagsFromString('--expose-gc');
    const gc = runInNewContext('gc') as () => void;
    setFlagsFromString('--no-expose-gc');
    return gc;
  } catch {
    return () => {};
  }
}
