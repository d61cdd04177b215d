/**
 * Writes to a TCP socket's file descriptor. For a small burst, a stream's request object and deferred callback cost as
 * much as the system call. Node.js does not document the descriptor, and Windows has none, so the stream is the fallback.
 */
import { writeSync } from 'node:fs';
import type { Duplex } from 'node:stream';

/**
 * Writes as many of the first `size` bytes as the kernel takes at once, and returns their number. The caller must pass
 * the rest to the stream, which waits for space and reports errors. A TLS stream takes nothing this way.
 */
export function writeDirectly(stream: Duplex, bytes: Uint8Array, size: number): number {
  if ('encrypted' in stream) return 0;
  const fd = (stream as { _handle?: { fd?: number } | null })._handle?.fd ?? -1;
  if (fd < 0 || stream.writableLength > 0 || !stream.writable) return 0;
  try {
    return writeSync(fd, bytes, 0, size);
  } catch {
    return 0;
  }
}
