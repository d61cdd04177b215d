/**
 * The keys of one kv machine with their revisions, and what happens to them by time: shared by commands on one key, by those of several operations
 * and by queries. An upgraded machine also gives a revision to what goes, and remembers changes.
 *
 * @hot
 */
import { highWord } from '../../base/bits.ts';
import { ARENA_PAGE_MASK } from './arena.ts';
import { BLOCK_HEADER_WORDS } from './block.ts';
import { KvHashTable } from './hash-table.ts';
import { KvHistory } from './history.ts';
import { CHANGE_EXPIRY, CHANGE_PUT, EXPIRIES_MAX } from './protocol/layout.ts';

export class KvRecords {
  readonly store = new KvHashTable();
  /** Last revision given out. */
  readonly revision = new Float64Array(1);
  /** Since the upgrade. */
  history: KvHistory | undefined;

  /** From now on, or from the image on that is loaded. `floor`: revision up to which changes are not known. */
  upgrade(floor: number): KvHistory {
    this.history = new KvHistory(floor);
    this.store.isFine = true;
    return this.history;
  }

  isExpired(block: number, logTimeMs: number): boolean {
    const expiry = this.store.expiry(block);
    return expiry > 0 && expiry <= logTimeMs;
  }

  /** Block of a key, or 0; an expired one is removed. */
  live(words: Int32Array, at: number, length: number, hash: number, logTimeMs: number): number {
    const block = this.store.find(words, at, length, hash);
    if (block === 0 || !this.isExpired(block, logTimeMs)) return block;
    this.remove(block, hash, CHANGE_EXPIRY);
    return 0;
  }

  /** Removes a key for good; an upgraded machine gives that the next revision. */
  remove(block: number, hash: number, kind: number): void {
    if (this.history !== undefined) {
      this.revision[0] = this.revision[0] + 1;
      this.forget(block, hash, kind);
    } else this.store.remove(block, hash);
  }

  /** Removes a key of an upgraded machine under the last revision given out. */
  forget(block: number, hash: number, kind: number): void {
    const store = this.store;
    const key = (block & ARENA_PAGE_MASK) + BLOCK_HEADER_WORDS;
    this.history?.add(kind, this.revision[0], store.page(block), key, store.keyLength(block), 0, 0);
    store.remove(block, hash);
  }

  /** The value of a key was written: to be remembered where somebody may ask for it. */
  remember(block: number): void {
    if (this.history === undefined) return;
    const store = this.store;
    const key = (block & ARENA_PAGE_MASK) + BLOCK_HEADER_WORDS;
    const value = store.valueAt(block);
    const length = store.keyLength(block);
    const revision = store.revision(block);
    this.history.add(CHANGE_PUT, revision, store.page(block), key, length, value, store.valueLength(block));
  }

  /** Hash of the key in a block. */
  hashOf(block: number): number {
    const key = (block & ARENA_PAGE_MASK) + BLOCK_HEADER_WORDS;
    return this.store.hash(this.store.page(block), key, this.store.keyLength(block));
  }

  /** Log time at which the next key goes; Infinity where none does. */
  dueMs(): number {
    if (this.store.expiries.count === 0) return Number.POSITIVE_INFINITY;
    this.store.expiries.first();
    return this.store.expiry(this.store.expiries.block);
  }

  /**
   * Log time has come to this moment: what is due goes, in order, some keys at once. Before the upgrade that takes no revision and changes no reply: replicas
   * of the first release remove the same keys as they are named.
   */
  elapse(logTimeMs: number): void {
    for (let i = 0; i < EXPIRIES_MAX && this.dueMs() <= logTimeMs; i++) {
      const block = this.store.expiries.block;
      this.remove(block, this.hashOf(block), CHANGE_EXPIRY);
    }
  }

  /** Writes status, zero and revision: the head of every answer. */
  writeHead(words: Int32Array, word: number, status: number, revision: number): void {
    words[word] = status;
    words[word + 1] = 0;
    words[word + 2] = revision;
    words[word + 3] = highWord(revision);
  }
}
