/** Texts as UTF-8. For a short one `TextEncoder` is slower than a loop, because it allocates outside the heap. */

/** V8 keeps arrays of up to so many bytes on its heap. */
export const SHORT_LENGTH = 64;

const encoder = new TextEncoder();

/** True where each character is a byte, and a loop writes them faster than the encoder. */
export function isShortAscii(text: unknown): text is string {
  if (typeof text !== 'string' || text.length > SHORT_LENGTH) return false;
  for (let i = 0; i < text.length; i++) if (text.charCodeAt(i) > 0x7f) return false;
  return true;
}

export function encodeUtf8(text: string): Uint8Array {
  if (!isShortAscii(text)) return encoder.encode(text);
  const bytes = new Uint8Array(text.length);
  for (let i = 0; i < text.length; i++) bytes[i] = text.charCodeAt(i);
  return bytes;
}
