/** The start of a SHA-256 hash, as ids and fingerprints store it. For a short input, the addon is several times faster. */
import { hash } from 'node:crypto';
import { nativeSha256, type Sha256 } from '../../../base/native-sha256.ts';

/** V8 keeps a byte array of up to this size on its heap, and has to move it before native code can use it. */
const HEAP_BYTES_MAX = 64;
const scratch = new Uint8Array(2 * HEAP_BYTES_MAX);

/** Both arrays should be long or reused, or else `sha256Prefix` is faster. */
export const writeSha256: Sha256 = (input, from, target, at, count) => {
  if (nativeSha256.hash !== undefined) return nativeSha256.hash(input, from, target, at, count);
  // Asking for a string spares a hash object and a buffer.
  const text = hash('sha256', from === 0 ? input : input.subarray(from), 'binary');
  for (let i = 0; i < count; i++) target[at + i] = text.charCodeAt(i);
};

/** Fills `prefix` with the first bytes of the hash of `input`, and returns it. */
export function sha256Prefix(input: Uint8Array, prefix: Uint8Array): Uint8Array {
  const isCopied = input.length <= HEAP_BYTES_MAX && nativeSha256.hash !== undefined;
  const from = isCopied ? scratch.length - input.length : 0;
  if (isCopied) scratch.set(input, from);
  writeSha256(isCopied ? scratch : input, from, scratch, 0, prefix.length);
  for (let i = 0; i < prefix.length; i++) prefix[i] = scratch[i];
  return prefix;
}
