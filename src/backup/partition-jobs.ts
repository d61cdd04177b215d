/**
 * Collects one partition's jobs from all shards of a backup, as entries of its restore. It keeps only those jobs in memory,
 * because their owner entries come first in each shard (wire/kv/job-owners). In their order, the jobs are:
 *
 *   those in the queues ─▶ those on their way there ─▶ those that an earlier restore had yet to unpack
 */

import { json } from '../api/codecs/codecs.ts';
import { encodeUtf8, readUtf8 } from '../base/utf8.ts';
import { endDateOf } from '../wire/kv/expiry.ts';
import {
  encodeRestoredJob,
  isInScope,
  isOfMachine,
  isPurged,
  type JobKey,
  OWNER_ENTRIES,
  PARKED_BYTES,
  type Purge,
  type RestoredJob,
  readJobKey,
  readPurge,
  readScope,
} from '../wire/kv/job-owners.ts';
import { PARKED_DELAYED } from '../wire/kv/layout.ts';
import {
  isAfter,
  MESSAGE_JOB,
  MESSAGE_PURGE,
  MESSAGE_RESTORED_JOB,
  type Message,
  messageKeyKind,
  numberOfKey,
  type Position,
  readCursor,
  readMessage,
  shardOfKey,
} from '../wire/kv/message-format.ts';
import { hasPrefix, partitionKey, tagOfPartitionKey } from '../wire/kv/partition-format.ts';
import { parkedKey, reservedKey } from '../wire/kv/reserved-keys.ts';
import { RESERVED_DELIVERED, RESERVED_MESSAGE, RESERVED_PARKED, RESERVED_PURGE } from '../wire/kv/reserved-kinds.ts';
import { ENTRY_JOB, type Entry } from '../wire/kv/restore-format.ts';
import { PackedEntries } from './packed-entries.ts';
import type { BackupRecord, BackupShard } from './records.ts';

const NOTHING = new Uint8Array(0);
const PARKED = reservedKey(RESERVED_PARKED, 0);
const DELAYED = parkedKey(PARKED_DELAYED, NOTHING);
const KINDS_WITH_ID: readonly string[] = ['wait', 'failed', 'group'];

interface QueuedJob extends RestoredJob, Omit<JobKey, 'kind'> {
  /** The date at which its delay ends, or 0. */
  dueMs: number;
}

const nameOf = ({ queue, place }: JobKey): string => `${queue}\0${place}`;

export class PartitionJobs {
  readonly #tag: Uint8Array;
  readonly #home: number;
  readonly #purgePrefix: Uint8Array;
  /** The partition's jobs by their queue and place, in that order. */
  readonly #queued = new Map<string, QueuedJob>();
  readonly #purges: Purge[] = [];
  readonly #sent: { target: number; number: number; message: Message }[] = [];
  /** How far each shard has taken the messages of the partition's shard. */
  readonly #cursors = new Map<number, Position>();
  readonly #packed = new PackedEntries();
  readonly #unpacked: Entry[] = [];
  /** The place of each queue's first job with an owner. A machine's jobs before it have none. */
  readonly #firstOwned = new Map<string, string>();
  readonly #unowned = new Set<string>();

  /** `home` is the partition's shard in the backup. */
  constructor(tag: string, home: number) {
    this.#tag = encodeUtf8(tag);
    this.#home = home;
    this.#purgePrefix = partitionKey(RESERVED_PURGE, this.#tag);
  }

  /** The number of the machine's jobs whose partition is unknown. */
  get unowned(): number {
    return this.#unowned.size;
  }

  /** Yields the records of a shard, and notes those of jobs. `offsetMs` turns its log times into dates. */
  *passing({ shard, records }: BackupShard, offsetMs: number): Generator<BackupRecord> {
    for (const record of records) {
      if (record.key[0] === PARKED[0]) this.#read(shard, record, offsetMs);
      yield record;
    }
  }

  #read(shard: number, record: BackupRecord, offsetMs: number): void {
    const { key, value } = record;
    const job = readJobKey(key, hasPrefix(key, PARKED) ? PARKED_BYTES : 0);
    const [kind, tag] = [messageKeyKind(key), tagOfPartitionKey(key)];
    if (job !== undefined && hasPrefix(key, OWNER_ENTRIES)) this.#readOwner(job, value);
    else if (job !== undefined) this.#readState(job, record, offsetMs);
    else if (kind === RESERVED_MESSAGE && shard === this.#home) this.#readSent(record);
    else if (kind === RESERVED_DELIVERED && shardOfKey(key) === this.#home) this.#cursors.set(shard, readCursor(value));
    else if (hasPrefix(key, this.#purgePrefix)) this.#purges.push(readPurge(value));
    else if (tag !== undefined && hasPrefix(tag, this.#tag))
      this.#unpacked.push(...this.#packed.read(record).filter((entry) => entry.kind === ENTRY_JOB));
  }

  #readOwner(job: JobKey, value: Uint8Array): void {
    const { queue, place } = job;
    const first = this.#firstOwned.get(queue);
    if (first === undefined || place < first) this.#firstOwned.set(queue, place);
    if (!hasPrefix(value, this.#tag)) return;
    this.#queued.set(nameOf(job), { queue, place, id: readUtf8(value, this.#tag.length), payload: NOTHING, dueMs: 0 });
  }

  #readState(found: JobKey, { key, value, expiry }: BackupRecord, offsetMs: number): void {
    const { queue, kind, place } = found;
    const job = this.#queued.get(nameOf(found));
    if (job === undefined) {
      const first = this.#firstOwned.get(queue);
      const isEarly = first === undefined || place < first;
      if (isEarly && KINDS_WITH_ID.includes(kind) && isOfMachine(value)) this.#unowned.add(nameOf(found));
      return;
    }
    if (kind === 'job') job.payload = new Uint8Array(value);
    else if (kind === 'wait') job.waiting = readUtf8(value);
    else if (kind === 'failed') job.failure = readUtf8(value);
    else if (kind === 'group') job.group = readUtf8(value, 0, value.indexOf(0));
    // A claim does not count as a delay: its consumer cannot finish the restored job.
    if (kind === 'later' || hasPrefix(key, DELAYED)) job.dueMs = endDateOf(expiry, offsetMs);
  }

  #readSent({ key, value }: BackupRecord): void {
    const message = readMessage(value);
    if (message === undefined || !hasPrefix(message.from, this.#tag)) return;
    const copy = readMessage(new Uint8Array(value)) as Message;
    this.#sent.push({ target: shardOfKey(key), number: numberOfKey(key), message: copy });
  }

  /** Returns the jobs that the partition would have had once its messages and purges were through. */
  entries(): Entry[] {
    let entries = this.#queued
      .values()
      .filter((job) => !this.#purges.some((purge) => isPurged(job, purge)))
      .map((job) => entryOf(encodeUtf8(job.queue), job.dueMs, encodeRestoredJob(job)))
      .toArray();
    const byTarget = Map.groupBy(this.#sent, ({ target }) => target);
    for (const [target, sent] of byTarget) {
      const cursor = this.#cursors.get(target) ?? { number: 0, atMs: 0 };
      for (const { message } of sent.filter(({ number, message }) => isAfter(message.atMs, number, cursor))) {
        if (message.kind === MESSAGE_PURGE)
          entries = entries.filter(({ key }) => !isInScope(readUtf8(key), readScope(message.extra)));
        else if (message.kind === MESSAGE_JOB || message.kind === MESSAGE_RESTORED_JOB) entries.push(sentJob(message));
      }
    }
    return entries.concat(this.#unpacked);
  }
}

const entryOf = (key: Uint8Array, timeMs: number, value: Uint8Array): Entry => ({
  kind: ENTRY_JOB,
  timeMs: Math.round(timeMs),
  key,
  value,
});

function sentJob({ kind, atMs, to, extra, body }: Message): Entry {
  const dueAfter = (delayMs: number): number => (delayMs === 0 ? 0 : atMs + delayMs);
  if (kind === MESSAGE_RESTORED_JOB) return entryOf(to, dueAfter(json.decode(extra) as number), body);
  const [id, delayMs, group] = json.decode(extra) as [string, number, string?];
  return entryOf(to, dueAfter(delayMs), encodeRestoredJob({ id, group, payload: body }));
}
