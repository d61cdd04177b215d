/**
 * Reads the values of consecutive entries of an index. They lie scattered in the store, so their cache misses are overlapped.
 * @hot
 */
import { KV_REPLY_BYTES } from '../../wire/kv/single-key.ts';
import { KeyBuffer, type KvPort } from '../kv-port.ts';
import { entryLength, keyOffset, unpackEntry } from './record.ts';

export const BATCH_ENTRIES = 16;

const NO_BYTES = new Uint8Array(0);
const makeBuffer = (): KeyBuffer => new KeyBuffer(NO_BYTES);

export class ValueBatch {
  readonly entries = Array.from({ length: BATCH_ENTRIES }, makeBuffer);
  readonly #views = this.entries.map(viewOf);
  readonly #keys = Array.from({ length: BATCH_ENTRIES }, makeBuffer);
  /** The offset in the store's reply of the value that `read` has found last. */
  readonly valueAt = KV_REPLY_BYTES;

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

  /** Prefetches the values of the first `count` entries. */
  load(store: KvPort, count: number): void {
    store.direct.prefetch(this.#keys, count);
  }

  /** Returns the length of the value of the entry `i`, or -1 if it has expired. */
  read(store: KvPort, i: number, logTimeMs: number): number {
    return store.read(this.#keys[i], logTimeMs);
  }
}

function viewOf({ bytes }: KeyBuffer): DataView {
  return new DataView(bytes.buffer);
}
