/**
 * Reuses the buffers of long requests and replies. V8 starts a major collection for every 64 MB of new buffers, and their pages are
 * new to the process, which together cost more than serving the values.
 */

/** Smaller buffers come from Node's own pool. */
const BYTES_MIN = 1 << 12;
const BYTES_MAX = 1 << 21;
const FREE_BYTES_MAX = 1 << 23;
/** A buffer exceeds the asked size by at most this factor, because most budgets count only the content. */
const SLACK_FACTOR = 1.25;

const lent = new WeakSet<ArrayBufferLike>();
/** The oldest come first. */
const free: ArrayBufferLike[] = [];
let freeBytes = 0;

/** Returns `bytes` bytes of undefined content. If they are not given back, they are collected as usual. */
export function borrowBuffer(bytes: number): Buffer {
  if (bytes < BYTES_MIN || bytes > BYTES_MAX) return Buffer.allocUnsafe(bytes);
  const at = free.findLastIndex(({ byteLength }) => byteLength >= bytes && byteLength <= SLACK_FACTOR * bytes);
  const memory = at < 0 ? Buffer.allocUnsafeSlow(bytes + (bytes >> 3)).buffer : free.splice(at, 1)[0];
  if (at >= 0) freeBytes -= memory.byteLength;
  lent.add(memory);
  return Buffer.from(memory, 0, bytes);
}

/** Takes back the memory under `bytes`, if it was borrowed. No view of that memory may be used afterwards. */
export function returnBuffer(bytes: Uint8Array | string): void {
  if (typeof bytes === 'string' || bytes.length < BYTES_MIN / 2 || !lent.delete(bytes.buffer)) return;
  free.push(bytes.buffer);
  freeBytes += bytes.buffer.byteLength;
  while (freeBytes > FREE_BYTES_MAX) freeBytes -= (free.shift() as ArrayBufferLike).byteLength;
}
