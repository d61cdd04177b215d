/**
 * Recognizes a copy of a remote client's request that arrives after a drop has removed its id. The shard keeps the highest
 * number of each sender (wire/kv/request-numbers) outside all partitions, as long as the sender's ids, up to a day.
 *
 *   key     the prefix of ids │ the sender, which is shorter than an id
 *   value   the highest number │ the longest time for which an id was to be kept
 */

import { ITEM_PUT, RESERVED_BYTES } from '../../wire/kv/layout.ts';
import { partitionKey } from '../../wire/kv/partition-format.ts';
import { SENDER_AT, SENDER_BYTES } from '../../wire/kv/request-numbers.ts';
import { reservedKey } from '../../wire/kv/reserved-keys.ts';
import { RESERVED_GENERATION, RESERVED_ID } from '../../wire/kv/reserved-kinds.ts';
import { KV_REPLY_BYTES } from '../../wire/kv/single-key.ts';
import type { HostedCommand } from '../hosted-machine.ts';
import { KeyBuffer, type KvPort } from '../kv-port.ts';
import { GENERATION_KEPT_MS } from '../messages/generations.ts';

const VALUE_BYTES = 8;
const FOUND_WORD = KV_REPLY_BYTES / 4;

const senderKey = new KeyBuffer(reservedKey(RESERVED_ID, SENDER_BYTES));
const generationKey = new KeyBuffer(reservedKey(RESERVED_GENERATION, 0));

/** Reads the record of the request's sender into the port's reply. Returns false if there is none. */
function readSender(port: KvPort, { bytes, offset, logTimeMs }: HostedCommand): boolean {
  for (let i = 0; i < SENDER_BYTES; i++) senderKey.bytes[RESERVED_BYTES + i] = bytes[offset + SENDER_AT + i];
  return port.read(senderKey, logTimeMs) >= 0;
}

/** True if `noteNumber` would return true. */
export const isNewNumber = (port: KvPort, request: HostedCommand, number: number): boolean =>
  !readSender(port, request) || number > port.buffers.reply.words[FOUND_WORD];

/** Records the request's number. Returns false if the shard has already seen that number or a higher one. */
export function noteNumber(port: KvPort, request: HostedCommand, number: number, idKeptMs: number): boolean {
  const { logTimeMs } = request;
  const isKnown = readSender(port, request);
  const found = port.buffers.reply.words;
  if (isKnown && number <= found[FOUND_WORD]) return false;
  const keptMs = Math.max(Math.min(idKeptMs, GENERATION_KEPT_MS), isKnown ? found[FOUND_WORD + 1] : 0);
  port.begin(logTimeMs, true);
  const word = port.add(ITEM_PUT, senderKey, VALUE_BYTES, keptMs) >> 2;
  port.buffers.request.words[word] = number;
  port.buffers.request.words[word + 1] = keptMs;
  port.commit();
  return true;
}

/** True if the shard remembers a drop of the partition. `tag` is its name in braces. */
export const wasDropped = (port: KvPort, tag: Uint8Array, logTimeMs: number): boolean =>
  port.read(generationKey.set(partitionKey(RESERVED_GENERATION, tag)), logTimeMs) >= 0;
