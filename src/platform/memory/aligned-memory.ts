/**
 * Page-aligned shared memory, which direct I/O requires. A plain SharedArrayBuffer comes from the heap and need not be
 * aligned, but a growable one is mapped in whole pages. Unlike a WebAssembly memory, it reserves only its own size.
 */
import { assert } from '../../base/assert.ts';
import { explainAllocation } from '../address-space.ts';

const PAGE_BYTES = 65536;

/**
 * Returns zeroed memory, rounded up to whole pages. Pages use no RAM until they are touched. Give each view of it a
 * length: V8 treats a view without one as growable, and accesses it more slowly.
 */
export function alignedMemory(bytes: number): SharedArrayBuffer {
  assert(bytes > 0, 'the memory size must be positive');
  const size = Math.ceil(bytes / PAGE_BYTES) * PAGE_BYTES;
  try {
    return new SharedArrayBuffer(size, { maxByteLength: size });
  } catch (error) {
    throw explainAllocation(error);
  }
}
