/** The start of a SHA-256 hash, as ids and fingerprints store it. */
import { hash } from 'node:crypto';

/** Writes the first `count` bytes of the hash of `input`, from its byte `from` on, to `target[at]`. */
export function writeSha256(input: Uint8Array, from: number, target: Uint8Array, at: number, count: number): void {
  // Asking for a string spares a hash object and a buffer.
  const text = hash('sha256', from === 0 ? input : input.subarray(from), 'binary');
  for (let i = 0; i < count; i++) target[at + i] = text.charCodeAt(i);
}

/** Fills `prefix` with the first bytes of the hash of `input`, and returns it. */
export function sha256Prefix(input: Uint8Array, prefix: Uint8Array): Uint8Array {
  writeSha256(input, 0, prefix, 0, prefix.length);
  return prefix;
}
