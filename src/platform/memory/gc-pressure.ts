/**
 * Makes V8 collect unused shared memory. V8 does not count SharedArrayBuffers as memory pressure, so a thread with
 * little other garbage would keep the buffers of closed client queues and connections forever. Allocating and dropping
 * a private buffer of the same size triggers a collection that frees short-lived shared buffers. An occasional full
 * collection frees the long-lived ones.
 */
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { assert } from '../../base/assert.ts';
import { addressSpaceLimit, checkRoomForBuffers, hasRoomForBuffers } from '../address-space.ts';

/** A full garbage collection is forced once this many bytes have been reported to `countShared`. */
const COLLECT_BYTES = 1 << 26;
/**
 * Full garbage collections are forced only up to this heap size, at which they take milliseconds. A program with a
 * larger heap triggers enough full collections itself.
 */
const SMALL_HEAP_BYTES = 1 << 26;
/** After a forced collection, the next one waits this many times as long as it took. */
export const PAUSE_FACTOR = 9;

const ADDRESS_SPACE = addressSpaceLimit();

let counted = 0;
let pausedUntilMs = 0;
let pauseTimer: NodeJS.Timeout | undefined;
let collect: (() => void) | undefined;

/**
 * Encourages V8 to collect `bytes` of shared memory, which V8 does not count as memory pressure by itself. Call this
 * when a thread drops a SharedArrayBuffer, or allocates one that it will drop soon.
 */
export function countShared(bytes: number): void {
  assert(bytes > 0, 'the memory size must be positive');
  // Once a collection is due, more pressure would only make V8 run its own during the pause.
  if (counted < COLLECT_BYTES) addPressure(bytes);
  counted += bytes;
  // The pause must end without its timer too, because most workers never return to Node's event loop.
  if (pauseTimer === undefined || performance.now() >= pausedUntilMs) collectIfDue();
}

function addPressure(bytes: number): void {
  // The buffer holds address space until it is collected, and a thread whose heap finds none meanwhile dies.
  if (!hasRoomForBuffers(bytes, ADDRESS_SPACE)) return;
  try {
    new ArrayBuffer(bytes);
  } catch {
    // The address space is nearly exhausted. V8 has collected garbage before it gave up, which was the aim.
  }
}

/** The pause lets the lanes of hundreds of shards close with a few collections instead of one for every few lanes. */
function collectIfDue(): void {
  clearTimeout(pauseTimer);
  pauseTimer = undefined;
  if (counted < COLLECT_BYTES) return;
  counted = 0;
  if (getHeapStatistics().used_heap_size > SMALL_HEAP_BYTES) return;
  const beganMs = performance.now();
  collectGarbage();
  const endedMs = performance.now();
  const pauseMs = PAUSE_FACTOR * (endedMs - beganMs);
  pausedUntilMs = endedMs + pauseMs;
  // A simulated clock does not advance, and its timers may never fire.
  if (pauseMs > 0) pauseTimer = setTimeout(collectIfDue, pauseMs).unref();
}

/**
 * Runs a full garbage collection in this thread, even if Node.js was started without `--expose-gc`. It does nothing if
 * V8's `gc` function cannot be obtained.
 */
export function collectGarbage(): void {
  collect ??= findCollector();
  collect?.();
}

/** Returns once dead ArrayBuffers are freed. V8 does that in the background, and the next collection waits for it. */
export function freeDeadBuffers(): void {
  collectGarbage();
  collectGarbage();
}

/**
 * Throws unless buffers of this size fit in the address space, if need be after a collection. Allocating until V8 refuses
 * is no substitute: V8 collects garbage before it gives up, and aborts the process if that collection finds no room.
 */
export function makeRoomForBuffers(bytes: number): void {
  if (hasRoomForBuffers(bytes, ADDRESS_SPACE)) return;
  freeDeadBuffers();
  checkRoomForBuffers(bytes, ADDRESS_SPACE);
}

/**
 * Obtains V8's `gc` function by setting `--expose-gc` briefly and creating a new context. All threads share the flag,
 * so another thread may clear it too early. This function then returns undefined, and the next `collectGarbage` tries
 * again.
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
