/** The start of a SHA-256 hash, as ids and fingerprints store it. For a short input, the addon is several times faster. */
import { hash } from 'node:crypto';
import { nativeSha256 } from '../../../base/native-sha256.ts';

const SHORT_BYTES_MAX = 512;
/** The addon pads an input with up to 72 bytes. */
const scratch = new Uint8Array(SHORT_BYTES_MAX + 72);

/** Fills `prefix` with the first bytes of the hash of `input`, from its byte `from` on, and returns it. */
export function sha256Prefix(input: Uint8Array, prefix: Uint8Array, from = 0): Uint8Array {
  const { hashInPlace } = nativeSha256;
  const length = input.length - from;
  if (hashInPlace === undefined || length > SHORT_BYTES_MAX) {
    // Asking for a string spares a hash object and a buffer.
    const text = hash('sha256', from === 0 ? input : input.subarray(from), 'binary');
    for (let i = 0; i < prefix.length; i++) prefix[i] = text.charCodeAt(i);
    return prefix;
  }
  const bytes = scratch;
  for (let i = 0; i < length; i++) bytes[i] = input[from + i];
  hashInPlace(bytes, length);
  for (let i = 0; i < prefix.length; i++) prefix[i] = bytes[i];
  return prefix;
}
