/**
 * Page-aligned shared memory, which direct I/O requires. A plain SharedArrayBuffer is not guaranteed to be aligned, but
 * a shared WebAssembly memory is.
 */
import { assert } from '../../base/assert.ts';

const WASM_PAGE_BYTES = 65536;

/** The part of the WebAssembly API that is used here. TypeScript's library for Node.js does not declare it. */
interface WebAssemblyApi {
  Memory: new (descriptor: { initial: number; maximum: number; shared: true }) => { buffer: SharedArrayBuffer };
}

/** Returns zeroed memory, rounded up to whole WebAssembly pages. Pages use no RAM until they are touched. */
export function alignedMemory(bytes: number): SharedArrayBuffer {
  assert(bytes > 0, 'the memory size must be positive');
  const pages = Math.ceil(bytes / WASM_PAGE_BYTES);
  const { Memory } = (globalThis as unknown as { WebAssembly: WebAssemblyApi }).WebAssembly;
  const buffer = new Memory({ initial: pages, maximum: pages, shared: true }).buffer;
  assert(buffer.byteLength >= bytes, 'the buffer must have at least the requested size');
  return buffer;
}
