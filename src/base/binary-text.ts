/** Identifies bytes by a string. A key need not be valid UTF-8, so its text would not identify it. */

/** Returns a string with one character per byte of `bytes[from, to)`. Such strings sort as their bytes do. */
export function binaryText(bytes: Uint8Array, from = 0, to = bytes.length): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1', from, to);
}
