/**
 * The report of the audit machine, which describes the commands that it applied for each client. The query is the
 * single byte REPORT_QUERY. The reply is:
 *
 *   0   number of clients  4   commands that were out of order
 *   8   per client: CLIENT | 0 | COUNT (2) | LAST_NUMBER (2) | DIGEST | 0     (32 bytes)
 */
import { fromWords } from '../../base/bits.ts';

export const REPORT_QUERY = 0xa5;
export const REPORT_HEADER_WORDS = 2;
export const REPORT_CLIENT_WORDS = 8;

export interface AuditedClient {
  client: number;
  /** The number of this client's commands that were applied. */
  count: number;
  lastNumber: number;
  digest: number;
}

export interface AuditReport {
  /**
   * The number of commands, over all clients, whose sequence number did not directly follow that of the client's
   * previous command.
   */
  outOfOrder: number;
  clients: AuditedClient[];
}

export function reportQuery(): Uint8Array {
  return Uint8Array.of(REPORT_QUERY, 0, 0, 0);
}

export function decodeReport(reply: Uint8Array): AuditReport {
  const view = new DataView(reply.buffer, reply.byteOffset, reply.byteLength);
  const word = (at: number): number => view.getInt32(4 * at, true);
  const clients: AuditedClient[] = [];
  for (let i = 0; i < word(0); i++) {
    const at = REPORT_HEADER_WORDS + i * REPORT_CLIENT_WORDS;
    clients.push({
      client: word(at),
      count: fromWords(word(at + 2), word(at + 3)),
      lastNumber: fromWords(word(at + 4), word(at + 5)),
      digest: word(at + 6),
    });
  }
  return { outOfOrder: word(1), clients };
}

/**
 * Mixes a command into an order-sensitive checksum and returns the new checksum. Client and replica both compute it, to
 * verify that the same commands were applied in the same order. The command has `length` bytes and starts at
 * `words[word]`. A trailing partial 32-bit word is ignored.
 */
export function mixDigest(digest: number, words: Int32Array, word: number, length: number): number {
  let hash = digest ^ length;
  const count = length >> 2;
  for (let i = 0; i < count; i++) {
    hash = Math.imul(hash ^ words[word + i], 0x9e3779b1);
    hash ^= hash >>> 15;
  }
  return hash;
}
