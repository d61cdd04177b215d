/**
 * Copies and checksums whole values between shared buffers. The native implementation takes about 50 ns per call and
 * allocates nothing. The portable one allocates a view per copy.
 * @hot
 */

export interface BulkCopy {
  readonly isNative: boolean;
  copy(source: Uint8Array, sourceOffset: number, target: Uint8Array, targetOffset: number, size: number): void;
  /** Returns the CRC-32C of a range, as a signed 32-bit integer. */
  crc32c(bytes: Uint8Array, offset: number, size: number): number;
  equal(left: Uint8Array, leftOffset: number, right: Uint8Array, rightOffset: number, size: number): boolean;
}

/**
 * Compares two byte ranges with a simple loop. Callers use it only after the lengths and checksums have matched, which
 * happens too rarely to justify native code.
 */
export function equalBytes(
  left: Uint8Array,
  leftOffset: number,
  right: Uint8Array,
  rightOffset: number,
  size: number,
): boolean {
  for (let i = 0; i < size; i++) if (left[leftOffset + i] !== right[rightOffset + i]) return false;
  return true;
}

/** The signature of `crc32c` in base/crc32c. */
export type RangeChecksum = (bytes: Uint8Array, offset: number, size: number, seed: number) => number;

/**
 * Returns the BulkCopy implementation that is used without the native addon. Each copy allocates a typed-array view of
 * about 100 bytes.
 */
export function makePortableBulk(crc32c: RangeChecksum): BulkCopy {
  return {
    isNative: false,
    copy(source, sourceOffset, target, targetOffset, size) {
      // reason: without the addon, copying a byte range requires allocating a subarray
      target.set(source.subarray(sourceOffset, sourceOffset + size), targetOffset);
    },
    crc32c: (bytes, offset, size) => crc32c(bytes, offset, size, 0),
    equal: equalBytes,
  };
}
