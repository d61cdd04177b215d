/** Answers the query of an index (machine/kv/protocol/index-format). If the answer could be partial, the caller asks again. */
import type { Reply } from '../../api/state-machine.ts';
import { align } from '../../base/bits.ts';
import type { IndexQuery } from '../kv/protocol/index-format.ts';
import {
  ENTRY_HEADER_BYTES,
  PAGE_HEADER_BYTES,
  RANGE_BYTES_MAX,
  RANGE_COUNT,
  RANGE_REVERSE,
} from '../kv/protocol/layout.ts';
import { KV_OK, KV_REPLY_BYTES } from '../kv/protocol/single-key.ts';
import { KeyBuffer, type KvPort } from '../kv-port.ts';
import type { EntryTree } from './entry-tree.ts';
import { COUNT_WORD, HAS_MORE_WORD } from './key-sources.ts';
import type { Leaf } from './leaf.ts';
import { draft, entryByte, entryLength, keyOffset, makeRecord, packRecord } from './record.ts';

const [from, to] = [makeRecord(), makeRecord()];
const key = new KeyBuffer(new Uint8Array(0));

/** Returns false if expired values could affect the answer. One of the next slots removes them. */
export function answer(entries: EntryTree, store: KvPort, query: IndexQuery, logTimeMs: number, reply: Reply): boolean {
  draft.set(query.from);
  packRecord(from, 0, query.from.length);
  draft.set(query.to);
  packRecord(to, 0, query.to.length);
  const total = Math.max(0, entries.rank(to) - entries.rank(from));
  reply.length = PAGE_HEADER_BYTES;
  if ((query.flags & RANGE_COUNT) !== 0) {
    writeHeader(reply, total, false);
    return total === 0 || (store.kv.dueMs?.() as number) > logTimeMs;
  }
  const isReverse = (query.flags & RANGE_REVERSE) !== 0;
  const wanted = query.limit > 0 ? Math.min(query.limit, total) : total;
  let leaf = entries.leafOf(isReverse ? to : from);
  let slot = leaf.rank(isReverse ? to : from);
  let count = 0;
  for (; count < wanted; count++) {
    while (slot === (isReverse ? 0 : leaf.count)) {
      leaf = (isReverse ? leaf.previous : leaf.next) as Leaf;
      leaf.sort();
      slot = isReverse ? leaf.count : 0;
    }
    const at = leaf.positionOf(isReverse ? --slot : slot++);
    const size = store.read(storedKeyOf(leaf.words, at), logTimeMs);
    if (size < 0) return false;
    const end = reply.length + ENTRY_HEADER_BYTES + align(entryLength(leaf.words, at), 4) + align(size, 4);
    if (count > 0 && end > Math.min(reply.capacity, RANGE_BYTES_MAX)) break;
    // The engine refuses a reply whose length exceeds its capacity.
    if (end <= reply.capacity) writeEntry(reply, leaf.words, at, store.buffers.reply.words, size);
    reply.length = end;
  }
  writeHeader(reply, count, count < total);
  return true;
}

function storedKeyOf(words: Int32Array, at: number): KeyBuffer {
  const keyAt = keyOffset(words, at);
  key.length = entryLength(words, at) - keyAt;
  key.words[key.length >> 2] = 0;
  for (let i = 0; i < key.length; i++) key.bytes[i] = entryByte(words, at, keyAt + i);
  return key;
}

function writeHeader({ words, offset }: Reply, count: number, hasMore: boolean): void {
  const head = offset >> 2;
  words.fill(0, head, head + PAGE_HEADER_BYTES / 4);
  words[head] = KV_OK;
  words[head + COUNT_WORD] = count;
  words[head + HAS_MORE_WORD] = Number(hasMore);
}

/** Appends the entry at `page[at]`. `read` is the store's reply with its value of `size` bytes. */
function writeEntry(
  { bytes, words, offset, length }: Reply,
  page: Int32Array,
  at: number,
  read: Int32Array,
  size: number,
): void {
  const head = (offset + length) >> 2;
  const entryAt = offset + length + ENTRY_HEADER_BYTES;
  const valueAt = entryAt + align(entryLength(page, at), 4);
  words[head] = entryLength(page, at);
  words[head + 1] = size;
  words[head + 2] = read[2];
  words[head + 3] = read[3];
  for (let i = entryAt; i < valueAt; i++) bytes[i] = entryByte(page, at, i - entryAt);
  for (let i = 0; 4 * i < size; i++) words[(valueAt >> 2) + i] = read[KV_REPLY_BYTES / 4 + i];
  for (let i = size; (i & 3) !== 0; i++) bytes[valueAt + i] = 0;
}
