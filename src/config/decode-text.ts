/** Decodes a text file in UTF-8, or in UTF-16 with a byte order mark. */

export const NOT_TEXT = 'is neither UTF-8 nor UTF-16 with a byte order mark: save it as UTF-8';

/** Returns the text without its byte order mark, or undefined if the bytes have another encoding. */
export async function decodeText(bytes: Uint8Array): Promise<string | undefined> {
  const { getBOMEncoding, TextDecoder } = await import('@exodus/bytes/encoding-lite.js');
  try {
    const text = new TextDecoder(getBOMEncoding(bytes) ?? 'utf-8', { fatal: true }).decode(bytes);
    // ASCII in UTF-16 without its mark is valid UTF-8.
    return text.includes('\0') ? undefined : text;
  } catch {
    return undefined;
  }
}
