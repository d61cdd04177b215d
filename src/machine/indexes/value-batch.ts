/**
 * Reads the values of consecutive entries of an index in one query. They lie scattered in the store, and the native kv
 * machine overlaps the cache misses of a query's keys.
 * @hot
 */
import { align } from '../../base/bits.ts';
import { ITEM_RESULT_BYTES } from '../kv/protocol/layout.ts';
import { KV_OK, KV_REPLY_BYTES } from '../kv/protocol/single-key.ts';
import { KeyBuffer, type KvPort } from '../kv-port.ts';
import { entryLength, keyOffset, unpackEntry } from './record.ts';

/** The native kv machine prefetches this many keys of a query. */
export const BATCH_ENTRIES = 16;

const NO_BYTES = new Uint8Array(0);
const makeBuffer = (): KeyBuffer => new KeyBuffer(NO_BYTES);

export class ValueBatch {
  readonly entries = Array.from({ length: BATCH_ENTRIES }, makeBuffer);
  readonly #views = this.entries.map(viewOf);
  readonly #keys = Array.from({ length: BATCH_ENTRIES }, makeBuffer);
  /** The offset in the store's reply of the value that `read` has found last. */
  valueAt = 0;
  /** The offset of the next result in that reply, or -1 if each value must be read alone. */
  #resultAt = -1;

  /** Makes the record at `words[at]` the entry `i`. */
  set(i: number, words: Int32Array, at: number): void {
    const view = this.#views[i];
    const key = this.#keys[i];
    const length = entryLength(words, at);
    const keyAt = keyOffset(words, at);
    unpackEntry(words, at, view, length);
    view.setInt32(length, 0);
    this.entries[i].length = length;
    key.length = length - keyAt;
    for (let byte = 0; byte < key.length; byte += 4) key.words[byte >> 2] = view.getInt32(keyAt + byte, true);
  }

  /**
   * Asks for the values of the first `count` entries. `read` must then take them in order. Without the addon a batch
   * gains nothing, and would slowly copy long values for which the page has no room.
   */
  load(store: KvPort, count: number, logTimeMs: number): void {
    const isLoaded = store.run !== undefined && store.readMany(this.#keys, count, logTimeMs);
    this.#resultAt = isLoaded ? KV_REPLY_BYTES : -1;
  }

  /** Returns the length of the value of the entry `i`, or -1 if it has expired. */
  read(store: KvPort, i: number, logTimeMs: number): number {
    const at = this.#resultAt;
    if (at < 0) {
      this.valueAt = KV_REPLY_BYTES;
      return store.read(this.#keys[i], logTimeMs);
    }
    const { words } = store.buffers.reply;
    const size = words[(at >> 2) + 1];
    this.valueAt = at + ITEM_RESULT_BYTES;
    this.#resultAt = this.valueAt + align(size, 4);
    return words[at >> 2] === KV_OK ? size : -1;
  }
}

function viewOf({ bytes }: KeyBuffer): DataView {
  return new DataView(bytes.buffer);
}
