/**
 * The RUN command, which applies a batch of kv commands exactly once, each with its own revision. A client numbers its
 * batches within each of its deduplication slots. The machine remembers the last batch of each client and slot until
 * all deadlines of that slot have passed. A late duplicate is therefore either recognized or rejected as expired.
 *
 *   command  12 | SLOT << 8, COUNT, client (16 bytes), NUMBER ×2, DEADLINE ×2, then for each command LENGTH, bytes
 *   reply    STATUS, COUNT, log time ×2, then for each command LENGTH (-1 if its reply did not fit), bytes
 *
 * STATUS is KV_OK (applied now or earlier), KV_EXPIRED, KV_CONFLICT (the slot has a higher number), KV_REPLY_EVICTED
 * (applied earlier, but the replies were too long to store) or KV_MALFORMED.
 *
 * From kv version 4 on, the first word may also hold PREVIOUS_SLOT << 16 | RUN_CHAINED. A new run is then answered with
 * KV_SKIPPED, and neither applied nor recorded, unless the last run of that slot has the preceding number.
 */
import { align, fromWords, highWord, wordAt } from '../../base/bits.ts';
import { borrowBuffer } from '../../base/buffer-pool.ts';
import { KV_RUN, RUN_CHAINED, RUN_HEADER_BYTES } from './layout.ts';
import { KV_MALFORMED, KV_REPLY_BYTES } from './single-key.ts';

export interface RunHeader {
  /** The client's id, which consists of 16 random bytes. */
  client: Uint8Array;
  /**
   * The client's deduplication slot, from 0 to 255. The machine remembers the last RUN command of each slot. It is
   * unrelated to log slots.
   */
  slot: number;
  /** The sequence number of this RUN command within its deduplication slot, starting at 1. */
  number: number;
  /** The command is rejected with KV_EXPIRED if it is applied at or after this log time. */
  deadlineMs: number;
  /** The slot of the run with the preceding number, if that run must have been applied first. */
  after?: number | undefined;
}

export interface RunAnswer {
  status: number;
  logTimeMs: number;
  /**
   * The reply to each command of the batch, as a view into the batch's reply buffer. An entry is undefined if its
   * command was applied but its reply did not fit.
   */
  replies: (Uint8Array | undefined)[];
}

export function writeRunHeader(bytes: Uint8Array, at: number, header: RunHeader, count: number): void {
  const view = new DataView(bytes.buffer, bytes.byteOffset + at, RUN_HEADER_BYTES);
  const chain = header.after === undefined ? 0 : RUN_CHAINED | (header.after << 16);
  view.setInt32(0, KV_RUN | (header.slot << 8) | chain, true);
  view.setInt32(4, count, true);
  bytes.set(header.client, at + 8);
  view.setInt32(24, header.number, true);
  view.setInt32(28, highWord(header.number), true);
  view.setInt32(32, header.deadlineMs, true);
  view.setInt32(36, highWord(header.deadlineMs), true);
}

/** The run follows `prefix`. Its buffer is borrowed (base/buffer-pool). */
export function encodeRun(header: RunHeader, commands: readonly Uint8Array[], prefix?: Uint8Array): Uint8Array {
  const start = prefix?.length ?? 0;
  let at = start + RUN_HEADER_BYTES;
  const bytes = borrowBuffer(commands.reduce((sum, { length }) => sum + 4 + align(length, 4), at));
  if (prefix !== undefined) bytes.set(prefix);
  writeRunHeader(bytes, start, header, commands.length);
  for (const command of commands) {
    at = bytes.writeInt32LE(command.length, at);
    bytes.set(command, at);
    for (at += command.length; (at - start) % 4 !== 0; at++) bytes[at] = 0;
  }
  return bytes;
}

export function readRun(reply: Uint8Array): RunAnswer {
  const status = wordAt(reply, 0);
  if (status === KV_MALFORMED) return { status, logTimeMs: 0, replies: [] };
  const replies: (Uint8Array | undefined)[] = [];
  for (let at = KV_REPLY_BYTES; at < reply.length;) {
    const length = wordAt(reply, at);
    replies.push(length < 0 ? undefined : reply.subarray(at + 4, at + 4 + length));
    at += 4 + align(Math.max(length, 0), 4);
  }
  return { status, logTimeMs: fromWords(wordAt(reply, 8), wordAt(reply, 12)), replies };
}
