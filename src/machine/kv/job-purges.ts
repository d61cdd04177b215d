/**
 * Deletes the jobs of a partition in steps, for its restore (wire/kv/job-owners). The owner entries lead to them, so the
 * jobs of other partitions cost nothing. A purge leaves the jobs that are added after its start.
 */

import { readUtf8 } from '../../base/utf8.ts';
import {
  encodePurge,
  isPurged,
  ownerKey,
  ownerPrefix,
  PARKED_BYTES,
  PURGES,
  type Purge,
  queueKey,
  readJobKey,
  readPurge,
  type Scope,
} from '../../wire/kv/job-owners.ts';
import { CHANGE_DELETE, PARKED_DELAYED, PARKED_TAKEN, RESERVED_BYTES } from '../../wire/kv/layout.ts';
import { encodeNumbers } from '../../wire/kv/message-format.ts';
import { hasPrefix, leadingTag, partitionKey } from '../../wire/kv/partition-format.ts';
import { parkedKey } from '../../wire/kv/reserved-keys.ts';
import { RESERVED_PURGE } from '../../wire/kv/reserved-kinds.ts';
import { leaveGroup } from './job-groups.ts';
import { blocksWith, findKey, keyOfBlock, reserveKey, valueOfBlock, wordsOfKey } from './key-walk.ts';
import type { KvRecords } from './records.ts';

/** The jobs that one step examines, which takes a few milliseconds. A replayed log must take the same steps. */
export const PURGED_PER_STEP = 250;

export class JobPurges {
  /** True if the next batch has a step to take. */
  isBusy = false;
  readonly #owner: { readonly records: KvRecords };
  readonly #shard: number;

  constructor(owner: { readonly records: KvRecords }, shard: number) {
    this.#owner = owner;
    this.#shard = shard;
  }

  /** Must be called when the store has been restored. */
  rebuild(): void {
    this.isBusy = blocksWith(this.#owner.records.store, PURGES).next().done !== true;
  }

  /** Takes the first step at once. */
  begin(tag: Uint8Array, scope: Scope): void {
    this.#advance(tag, { scope, lastRevision: this.#owner.records.revision[0], next: ownerPrefix(tag) });
  }

  /** Takes one step. It may be called only while `isBusy`. */
  sweep(): void {
    const { records } = this.#owner;
    const [record] = blocksWith(records.store, PURGES);
    const tag = leadingTag(keyOfBlock(records.store, record).subarray(RESERVED_BYTES));
    const purge = readPurge(valueOfBlock(records.store, record));
    records.store.remove(record, records.hashOf(record));
    this.#advance(tag, purge);
  }

  #advance(tag: Uint8Array, purge: Purge): void {
    const { records } = this.#owner;
    const { store } = records;
    const keys = blocksWith(store, ownerPrefix(tag), purge.next)
      .take(PURGED_PER_STEP + 1)
      .map((block) => keyOfBlock(store, block))
      .toArray();
    for (const key of keys.slice(0, PURGED_PER_STEP)) {
      const job = readJobKey(key, PARKED_BYTES);
      if (job !== undefined && isPurged(job, purge)) this.remove(tag, job.queue, job.place);
    }
    if (keys.length > PURGED_PER_STEP) {
      // Each step has a key of its own. A resharding that merges two copies of a purge would otherwise keep one position.
      const step = Buffer.concat([tag, encodeNumbers(records.revision[0], this.#shard)]);
      const value = encodePurge({ ...purge, next: keys[PURGED_PER_STEP] });
      valueOfBlock(store, reserveKey(records, partitionKey(RESERVED_PURGE, step), value.length)).set(value);
    }
    this.rebuild();
  }

  /** Deletes a job in any state, and lets the next one of its group go. Returns false if it is not the partition's. */
  remove(tag: Uint8Array, queue: string, place: string): boolean {
    const { records } = this.#owner;
    const { store } = records;
    const entry = findKey(store, ownerKey(tag, queue, place));
    if (entry === 0 || !hasPrefix(valueOfBlock(store, entry), tag)) return false;
    const idKey = queueKey(queue, `id/${readUtf8(valueOfBlock(store, entry), tag.length)}`);
    const [job, wait, ...others] = ['job', 'wait', 'later', 'failed'].map((kind) =>
      queueKey(queue, `${kind}/${place}`),
    );
    // A job from another cluster may have taken the id.
    const id = findKey(store, idKey);
    if (id !== 0 && readUtf8(valueOfBlock(store, id)) === `"${place}"`) others.push(idKey);
    records.revision[0] += 1;
    for (const key of [wait, parkedKey(PARKED_TAKEN, wait), parkedKey(PARKED_DELAYED, wait), ...others, job]) {
      const block = findKey(store, key);
      if (block !== 0) records.forget(block, records.hashOf(block), CHANGE_DELETE);
    }
    leaveGroup(records, wordsOfKey(job), 0, job.length);
    return true;
  }
}
