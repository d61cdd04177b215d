/**
 * Loads a memory dump, the image that releases up to 0.14 wrote for a store at kv version 1. Nothing writes one any more.
 * After its head (wire/kv/image-head) come the hash table and the arena, each in chunks of 256 KiB:
 *
 *   table   | hash, block | hash, block | …      block 0 = a free slot, -1 = a tombstone
 *   arena   pages of 2^19 words, with used and free blocks (block.ts) whose sizes are powers of two
 *
 * The table only tells which blocks are in use. Their entries are copied to the store, one page at a time.
 */
import { fromWords } from '../../base/bits.ts';
import type { DumpHead } from '../../wire/kv/image-head.ts';
import {
  BLOCK_HEADER_WORDS,
  EXPIRES,
  expiryWord,
  KEY_MASK,
  KEY_SHIFT,
  REVISION_WORD,
  SIZES_WORD,
  VALUE_LENGTH_WORD,
} from './block.ts';
import type { KvHashTable } from './hash-table.ts';
import { copyPadded, Region } from './region.ts';

/** A block lies within one page, and begins at a multiple of LINE_WORDS. */
const PAGE_WORDS = 1 << 19;
const LINE_WORDS = 16;
/** Copying the entries in this much of a page takes a few milliseconds. */
const STEP_WORDS = 1 << 15;

/** Fills an empty store, and yields regularly. `next` returns the chunks after the head. */
export function* loadDump(store: KvHashTable, head: DumpHead, next: () => Int32Array): Generator<void> {
  const { tableWords, arenaWords } = head;
  const beginsEntry = new Uint8Array(Math.ceil(arenaWords / LINE_WORDS));
  for (let read = 0; read < tableWords; yield) {
    const slots = next();
    for (let at = 1; at < slots.length; at += 2) if (slots[at] > 0) beginsEntry[slots[at] / LINE_WORDS] = 1;
    read += slots.length;
  }
  store.slots.expect(head.keys);
  const page = new Region(new Int32Array(Math.min(arenaWords, PAGE_WORDS)));
  for (let start = 0; start < arenaWords; start += PAGE_WORDS) {
    const length = Math.min(arenaWords - start, PAGE_WORDS);
    for (let read = 0; read < length; yield) {
      const words = next();
      page.words.set(words, read);
      read += words.length;
    }
    for (let at = 0; at < length; at += LINE_WORDS) {
      if (beginsEntry[(start + at) / LINE_WORDS] === 1) copyEntry(page, at, store);
      if (at % STEP_WORDS === 0) yield;
    }
  }
}

function copyEntry(page: Region, at: number, store: KvHashTable): void {
  const { words } = page;
  const sizes = words[at + SIZES_WORD];
  const key = at + BLOCK_HEADER_WORDS;
  const keyLength = (sizes >>> KEY_SHIFT) & KEY_MASK;
  const length = words[at + VALUE_LENGTH_WORD];
  const expires = (sizes & EXPIRES) !== 0;
  const hash = store.hash(words, key, keyLength);
  const block = store.insert(words, key, keyLength, hash, length, expires);
  store.setRevision(block, fromWords(words[at + REVISION_WORD], words[at + REVISION_WORD + 1]));
  copyPadded(page, 4 * (key + ((keyLength + 3) >> 2)), store.region(block), 4 * store.valueAt(block), length);
  const expiry = at + expiryWord(sizes);
  if (expires) store.setExpiry(block, hash, fromWords(words[expiry], words[expiry + 1]));
}
