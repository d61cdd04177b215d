/** Tells text from other bytes, for output that shows each in its own way. */
import { readUtf8, SHORT_LENGTH } from './utf8.ts';

/** A short array is copied here, because a view of it would move it off V8's heap. */
const scratch = Buffer.alloc(SHORT_LENGTH);

/** Decodes `bytes`, or returns undefined unless they are valid UTF-8. A leading byte order mark is kept. */
export function readValidUtf8(bytes: Uint8Array): string | undefined {
  const isShort = bytes.length <= SHORT_LENGTH;
  if (isShort) scratch.set(bytes);
  const text = readUtf8(isShort ? scratch : bytes, 0, bytes.length);
  if (!text.includes('\ufffd')) return text;
  // The replacement character stands for invalid bytes, unless it was in the input.
  return Buffer.byteLength(text) === bytes.length && Buffer.from(text).equals(bytes) ? text : undefined;
}

/** Shows a key or value that may be binary. */
export const textOrHex = (bytes: Uint8Array): string =>
  readValidUtf8(bytes) ?? `0x${Buffer.from(bytes).toString('hex')}`;
