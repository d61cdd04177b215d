/** What a client is told of a query that threw: text, whatever was thrown. */

/** Writes at most `capacity` bytes of it; returns how many. */
export function encodeMessage(error: unknown, target: Uint8Array, capacity: number): number {
  const encoded = new TextEncoder().encode(messageOf(error));
  const length = Math.min(encoded.length, capacity, 1024);
  target.set(encoded.subarray(0, length));
  return length;
}

/** Anything can be thrown, also what cannot be turned into a string. */
export function messageOf(error: unknown): string {
  try {
    return error instanceof Error ? String(error.message) : String(error);
  } catch {
    return 'the query threw something that has no message';
  }
}
