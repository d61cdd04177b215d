/** Truncated SHA-256 hashes, for ids and fingerprints. */
import { hash } from 'node:crypto';

/** Returns the first `length` bytes of the hash. Asking for a string spares a hash object and a buffer per call. */
export function sha256Prefix(input: Uint8Array | string, length: number): Uint8Array {
  const text = hash('sha256', input, 'binary');
  const prefix = new Uint8Array(length);
  for (let i = 0; i < length; i++) prefix[i] = text.charCodeAt(i);
  return prefix;
}
