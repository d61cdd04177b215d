/**
 * Reuses the short byte arrays that hold a command's pending writes and timers, because creating a typed array costs
 * several times as much as filling it. The thread keeps one spare array of each length.
 */
import { SMALL_JSON_BYTES } from '../../api/codecs/small-json.ts';
import { encodeUtf8, isShortAscii, SHORT_LENGTH } from '../../base/utf8.ts';

const spares = Array.from<Uint8Array | undefined>({ length: SMALL_JSON_BYTES + 1 });

function take(length: number): Uint8Array {
  const bytes = spares[length] ?? new Uint8Array(length);
  spares[length] = undefined;
  return bytes;
}

/** Returns a copy of `source[from, to)`. */
export function spareCopy(source: Uint8Array, from: number, to: number): Uint8Array {
  // A longer `Uint8Array` would be allocated outside the heap, which costs far more than a part of the `Buffer` pool.
  if (to - from > SHORT_LENGTH && spares[to - from] === undefined) return Buffer.from(source.subarray(from, to));
  const copy = take(to - from);
  if (to - from === source.length && source.length > SHORT_LENGTH) copy.set(source);
  else for (let at = from; at < to; at++) copy[at - from] = source[at];
  return copy;
}

export function spareUtf8(text: string): Uint8Array {
  if (!isShortAscii(text)) return encodeUtf8(text);
  const bytes = take(text.length);
  for (let i = 0; i < text.length; i++) bytes[i] = text.charCodeAt(i);
  return bytes;
}

/** Offers an array for reuse. The caller must be its only user, and must not read it again. */
export function recycle(bytes: Uint8Array): void {
  if (bytes.length <= SMALL_JSON_BYTES) spares[bytes.length] = bytes;
}
