/** Applies the messages that concern a shard's queues: a new job, and the purge and the jobs of a partition's restore. */

import { json } from '../../api/codecs/codecs.ts';
import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { OWNED_JOBS_FROM } from '../../base/rules.ts';
import { encodeUtf8, readUtf8 } from '../../base/utf8.ts';
import { item } from '../../wire/kv/encode.ts';
import { ownJob, queueKey, readRestoredJob, readScope } from '../../wire/kv/job-owners.ts';
import { MESSAGE_JOB, MESSAGE_PURGE, type Message, type RecordReader } from '../../wire/kv/message-format.ts';
import { leadingTag } from '../../wire/kv/partition-format.ts';
import { addJob, type NewJob } from '../../wire/kv/queue-jobs.ts';
import { decodeAt } from '../../wire/typed-protocol.ts';
import { JobPurges } from '../kv/job-purges.ts';
import type { ReservedStore } from './reserved-store.ts';

export class Jobs {
  readonly purges: JobPurges;
  readonly #store: ReservedStore;
  readonly #isPartitioned: boolean;

  constructor(store: ReservedStore, shard: number, isPartitioned: boolean) {
    this.#store = store;
    this.#isPartitioned = isPartitioned;
    this.purges = new JobPurges(store.port.direct, shard);
  }

  /** Throws, and changes nothing, if the record is damaged. */
  receive(message: RecordReader, rules: number): void {
    const { kind, bytes, fromAt, toAt, extraAt, bodyAt, end } = message;
    const isOwned = this.#isPartitioned && rules >= OWNED_JOBS_FROM;
    const tag = isOwned ? leadingTag(bytes.subarray(fromAt, toAt)) : undefined;
    if (kind === MESSAGE_JOB) {
      const [id, delayMs, group] = decodeAt(json, bytes, extraAt, bodyAt) as [string, number, string?];
      this.#add(readUtf8(bytes, toAt, extraAt), { id, payload: bytes.subarray(bodyAt, end), delayMs, group }, tag);
    } else if (tag === undefined) throw new TypeError('the machine has no partitions');
    else if (kind === MESSAGE_PURGE) this.purges.begin(tag, readScope(bytes.subarray(extraAt, bodyAt)));
    else this.#restore(tag, message.message);
  }

  #add(queue: string, job: NewJob, tag: Uint8Array | undefined): void {
    const operations = addJob((key) => queueKey(queue, key), job);
    this.#store.write(tag === undefined ? operations : operations.concat(ownJob(tag, queue, job.id)));
  }

  #restore(tag: Uint8Array, { to, extra, body }: Message): void {
    const job = readRestoredJob(body);
    if (job === undefined) throw new TypeError('the job of a backup cannot be read');
    const queue = readUtf8(to);
    const get = (name: string): Uint8Array | undefined => {
      const key = queueKey(queue, name);
      return key.length > KEY_BYTES_MAX ? undefined : this.#store.get(key);
    };
    const placeOfId = (): string | undefined => {
      const value = get(`id/${job.id}`);
      return value && readUtf8(value).slice(1, -1);
    };
    const taken = placeOfId();
    // The purge may not have reached the present copy yet. One without an owner stays, and must not run twice.
    if (taken !== undefined && !this.purges.remove(tag, queue, taken) && get(`from/${taken}`) === undefined) {
      const payload = get(`job/${taken}`);
      if (payload !== undefined && Buffer.compare(payload, job.payload) === 0) return;
    }
    this.#add(queue, { ...job, delayMs: json.decode(extra) as number }, tag);
    if (job.failure === undefined) return;
    // Only the first job of a group can be failed. Behind the jobs of other partitions, it gets its attempts again.
    const [wait, failed] = ['wait', 'failed'].map((kind) => queueKey(queue, `${kind}/${placeOfId()}`));
    this.#store.write([
      item.guard(item.present(wait), 2),
      item.delete(wait),
      item.put(failed, encodeUtf8(job.failure)),
    ]);
  }
}
