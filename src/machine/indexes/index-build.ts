/**
 * The build of some indexes of a shard. It scans the store once for all of them, and then loads one after another.
 * @hot
 */
import type { KeyRange } from '../../wire/kv/message-format.ts';
import type { KeyBuffer, KvPort } from '../kv-port.ts';
import { KeyScan } from './key-scan.ts';
import type { ShardIndex } from './shard-index.ts';

/** The scan's share of the progress, which is about its share of the time. */
const SCAN_SHARE = 3 / 4;

export class IndexBuild {
  isDone = false;
  readonly scan: KeyScan;
  readonly #indexes: readonly ShardIndex[];
  /** The number of entries that waited at the end of the scan, or -1 before that. */
  #scanned = -1;

  /** The indexes in the state 'building' begin again. */
  constructor(store: KvPort, ranges: readonly KeyRange[], indexes: readonly ShardIndex[]) {
    this.scan = new KeyScan(store, ranges);
    this.#indexes = indexes.filter(({ state }) => state === 'building');
    for (const index of this.#indexes) index.beginBuild(this.scan.total, store.direct.pager);
  }

  /** It keeps rising, and stays below 1. */
  get progress(): number {
    if (this.#scanned < 0) return SCAN_SHARE * this.scan.progress;
    return 1 - ((1 - SCAN_SHARE) * (this.#countWaiting() + 1)) / (this.#scanned + 1);
  }

  /** Does one short step. If it returns true, the caller must update the building indexes for `key`. */
  advance(key: KeyBuffer): boolean {
    if (this.#scanned < 0) {
      if (this.scan.take(key)) return true;
      this.#scanned = this.#countWaiting();
      for (let i = 0; i < this.#indexes.length; i++) this.#indexes[i].bulk?.endScan();
    }
    const indexes = this.#indexes;
    for (let i = 0; i < indexes.length; i++) {
      const { bulk } = indexes[i];
      if (bulk !== undefined && bulk.count > 0) return bulk.load(key);
    }
    for (let i = 0; i < indexes.length; i++) indexes[i].endBuild();
    this.isDone = true;
    return false;
  }

  #countWaiting(): number {
    let count = 0;
    for (let i = 0; i < this.#indexes.length; i++) count += this.#indexes[i].bulk?.count ?? 0;
    return count;
  }
}
