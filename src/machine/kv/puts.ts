/**
 * Applies a PUTS command of kv version 4. It has the effect of its puts in order, each with its own revision and history
 * record and without a TTL. Keys and values are not padded, so that a caller can encode all values in one call.
 *
 *   command  15, COUNT, the total length of the keys, COUNT × (KEY_LENGTH | VALUE_LENGTH << 11), keys, values
 *   reply    STATUS, 0, BASE ×2, COUNT × (the put's revision minus BASE)
 * @hot
 */
import type { Command, Reply } from '../../api/state-machine.ts';
import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { lastWord } from './block.ts';
import { PUTS_HEADER_BYTES, PUTS_KEY_BITS, PUTS_MAX } from './protocol/layout.ts';
import { KV_OK, KV_REPLY_BYTES } from './protocol/single-key.ts';
import type { KvRecords } from './records.ts';

const KEY_MASK = (1 << PUTS_KEY_BITS) - 1;
const key = new Int32Array(KEY_BYTES_MAX / 4);

/** Returns false, and changes nothing, if the command is malformed. */
export function applyPuts(records: KvRecords, command: Command, reply: Reply): boolean {
  if (!isPuts(command)) return false;
  const { words, offset, logTimeMs } = command;
  const { store, revision } = records;
  const count = words[(offset >> 2) + 1];
  const sizes = (offset + PUTS_HEADER_BYTES) >> 2;
  const base = revision[0];
  let keyAt = 4 * (sizes + count);
  let valueAt = keyAt + words[(offset >> 2) + 2];
  reply.length = KV_REPLY_BYTES + 4 * count;
  for (let i = 0; i < count; i++) {
    const keyLength = words[sizes + i] & KEY_MASK;
    const valueLength = words[sizes + i] >>> PUTS_KEY_BITS;
    copyUnaligned(words, keyAt, keyLength, key, 0);
    const hash = store.hash(key, 0, keyLength);
    const found = records.live(key, 0, keyLength, hash, logTimeMs);
    const block =
      found === 0 ? store.insert(key, 0, keyLength, hash, valueLength) : store.resize(found, hash, valueLength);
    revision[0] = revision[0] + 1;
    store.setRevision(block, revision[0]);
    copyUnaligned(words, valueAt, valueLength, store.page(block), store.valueAt(block));
    records.remember(store.setExpiry(block, hash, 0));
    if (reply.length <= reply.capacity) reply.words[((reply.offset + KV_REPLY_BYTES) >> 2) + i] = revision[0] - base;
    keyAt += keyLength;
    valueAt += valueLength;
  }
  records.writeHead(reply.words, reply.offset >> 2, KV_OK, base);
  return true;
}

function isPuts({ words, offset, length }: Command): boolean {
  const count = length < PUTS_HEADER_BYTES ? 0 : words[(offset >> 2) + 1];
  if (count < 1 || count > PUTS_MAX || PUTS_HEADER_BYTES + 4 * count > length) return false;
  const sizes = (offset + PUTS_HEADER_BYTES) >> 2;
  let keyBytes = 0;
  let valueBytes = 0;
  for (let i = 0; i < count; i++) {
    const keyLength = words[sizes + i] & KEY_MASK;
    if (keyLength === 0 || keyLength > KEY_BYTES_MAX) return false;
    keyBytes += keyLength;
    valueBytes += words[sizes + i] >>> PUTS_KEY_BITS;
  }
  return keyBytes === words[(offset >> 2) + 2] && PUTS_HEADER_BYTES + 4 * count + keyBytes + valueBytes === length;
}

/** Copies `length` bytes from the byte offset `at` to the word `to`, and pads them with zeros. */
function copyUnaligned(from: Int32Array, at: number, length: number, target: Int32Array, to: number): void {
  const word = at >> 2;
  const shift = 8 * (at & 3);
  const count = (length + 3) >> 2;
  const last = (at + length - 1) >> 2;
  for (let i = 0; i < count; i++) {
    const high = shift === 0 || word + i === last ? 0 : from[word + i + 1] << (32 - shift);
    target[to + i] = (from[word + i] >>> shift) | high;
  }
  if ((length & 3) > 0) target[to + count - 1] = lastWord(target[to + count - 1], length & 3);
}
