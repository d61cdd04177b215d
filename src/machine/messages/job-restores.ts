/**
 * Sends what a partition's restore does to the queues. A channel keeps its order, so each purge follows the partition's
 * earlier jobs, and precedes those of the backup, which in turn precede its new ones.
 *
 *   the switch ─▶ a purge to each shard          the last steps of the unpacking ─▶ the backup's jobs
 */

import { json } from '../../api/codecs/codecs.ts';
import { readUtf8 } from '../../base/utf8.ts';
import { encodeScope } from '../../wire/kv/job-owners.ts';
import { MESSAGE_PURGE, MESSAGE_RESTORED_JOB, type Message } from '../../wire/kv/message-format.ts';
import { NAME_CHARACTERS_MAX } from '../../wire/kv/queue-jobs.ts';
import type { Entry } from '../../wire/kv/restore-format.ts';
import type { JobSender } from '../kv/restored-partitions.ts';
import { MESSAGE_BYTES_MAX } from './message-writer.ts';
import type { Messaging } from './messaging.ts';

/** The jobs of a backup leave the rest of the backlog to the shard's other partitions. */
const BACKLOG_SHARE = 1 / 4;
/** A payload, and ample room for the job's state. Only a damaged entry is larger, and it might block its channel. */
const JOB_BYTES_MAX = 2 * MESSAGE_BYTES_MAX;
const NOTHING = new Uint8Array(0);

export class JobRestores implements JobSender {
  readonly #messages: Messaging;

  constructor(messages: Messaging) {
    this.#messages = messages;
  }

  get hasRoom(): boolean {
    const { outbox, backlog } = this.#messages;
    return outbox.storedBytes < BACKLOG_SHARE * backlog.limit;
  }

  purge(tag: Uint8Array, shards: number, calendarMs: number): void {
    const message = { kind: MESSAGE_PURGE, from: tag, to: NOTHING, body: NOTHING };
    for (let shard = 0; shard < shards; shard++)
      this.#send(shard, { ...message, extra: encodeScope([[shard, shards]]) }, calendarMs);
  }

  send(tag: Uint8Array, { key, value }: Entry, delayMs: number, calendarMs: number): void {
    const queue = readUtf8(key);
    if (queue === '' || queue.length > NAME_CHARACTERS_MAX || value.length > JOB_BYTES_MAX) return;
    const message = { kind: MESSAGE_RESTORED_JOB, from: tag, to: key, extra: json.encode(delayMs), body: value };
    this.#send(this.#messages.writer.shardOf(queue), message, calendarMs);
  }

  /** No handler reads these messages, so they wait for no version of the machine. */
  #send(target: number, message: Omit<Message, 'atMs' | 'version'>, calendarMs: number): void {
    const { staged } = this.#messages;
    staged.discard();
    staged.add(target, { ...message, version: 0 });
    staged.commit({ calendarMs });
  }
}
