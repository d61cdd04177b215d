/**
 * Copies bytes to or from shared memory. There, `TypedArray.set` moves single bytes unless both sides are aligned
 * alike, and single words otherwise. `Buffer.fill` calls `memcpy`, which is 3 to 20 times as fast.
 */

/** Below this size, the further view and the native call cost more than they save. */
const NATIVE_BYTES_MIN = 512;

/** Copies `source[from, from + count)` to `target[to]`. Both ranges must exist, and must not overlap. */
export function copyRange(source: Uint8Array, from: number, target: Uint8Array, to: number, count: number): void {
  const part = count === source.length ? source : source.subarray(from, from + count);
  if (count < NATIVE_BYTES_MIN) target.set(part, to);
  else Buffer.from(target.buffer, target.byteOffset + to, count).fill(part);
}
