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

/**
 * Copies the whole words among `count` bytes at any alignment, and returns their length. It allocates nothing, and so is
 * faster than `copyRange` up to about 2 KiB. A step moves 16 bytes as two doubles. Every bit pattern but a NaN survives
 * that, so the copy goes by words from a NaN on.
 */
export function copyViewed(input: DataView, from: number, output: DataView, to: number, count: number): number {
  let at = 0;
  for (const end = count - 15; at < end; at += 16) {
    const one = input.getFloat64(from + at, true);
    const other = input.getFloat64(from + at + 8, true);
    if (Number.isNaN(one + other)) break;
    output.setFloat64(to + at, one, true);
    output.setFloat64(to + at + 8, other, true);
  }
  for (const end = count - 3; at < end; at += 4) output.setInt32(to + at, input.getInt32(from + at, true), true);
  return at;
}

export const VIEWED_BYTES_MAX = 2048;
