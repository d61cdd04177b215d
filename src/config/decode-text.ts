/**
 * Decodes a text file in UTF-8 or UTF-16, with or without a byte order mark. Other encodings cannot be told apart, so
 * they are rejected with the position of the first invalid byte.
 */

/** A file without a byte order mark is read as UTF-16 if a zero byte occurs within this many bytes of its start. */
const DETECTION_BYTES = 4;
const REPLACEMENT = '\ufffd';

/** Returns the text without its byte order mark, or a description of the encoding error. */
export function decodeText(bytes: Uint8Array): { text: string } | { problem: string } {
  const encoding = encodingOf(bytes);
  try {
    return { text: new TextDecoder(encoding, { fatal: true }).decode(bytes) };
  } catch {
    return { problem: encoding === 'utf-8' ? describeInvalidByte(bytes) : 'is not valid UTF-16: save it as UTF-8' };
  }
}

function encodingOf(bytes: Uint8Array): string {
  const [first, second] = bytes;
  if (first === 0xff && second === 0xfe) return 'utf-16le';
  if (first === 0xfe && second === 0xff) return 'utf-16be';
  const zero = bytes.subarray(0, DETECTION_BYTES).indexOf(0);
  if (zero < 0) return 'utf-8';
  return zero % 2 === 1 ? 'utf-16le' : 'utf-16be';
}

/** Describes the first byte that is invalid in UTF-8, with its line number. */
function describeInvalidByte(bytes: Uint8Array): string {
  const text = Buffer.from(bytes).toString('utf8');
  let [at, offset] = [-1, 0];
  do {
    at = text.indexOf(REPLACEMENT, at + 1);
    offset = Buffer.byteLength(text.slice(0, at));
    // The decoder turns invalid bytes into U+FFFD. Keep searching if this U+FFFD is instead validly encoded in the file
    // (EF BF BD).
  } while (bytes[offset] === 0xef && bytes[offset + 1] === 0xbf && bytes[offset + 2] === 0xbd);
  const line = text.slice(0, at).split('\n').length;
  const byte = bytes[offset].toString(16);
  return `is not UTF-8 (line ${line}, byte 0x${byte}; perhaps Windows-1252): save it as UTF-8`;
}
