/**
 * Moves the messages of a store-backed machine to the channels of the new shards (rule B2). Messages that their target
 * has applied are dropped, and the others are numbered from 1 in each new channel. Two routing keys have one channel
 * before and after, so their messages keep their order. A deferred message returns to its channel, ahead of those that
 * were not delivered.
 *
 * Each old shard is captured at its own moment, so the relays must have stopped before the barrier.
 */

import { groupOfKey, tagOf } from '../../api/routing.ts';
import { align } from '../../base/bits.ts';
import { PLEASE_REPORT } from '../../base/errors.ts';
import { MessageChannels, type MessageEntry } from '../../capture/message-channels.ts';
import { encodeScope, readScope } from '../../wire/kv/job-owners.ts';
import { IMAGE_RECORD_BYTES } from '../../wire/kv/layout.ts';
import {
  channelKey,
  encodeCursor,
  encodeMessage,
  isAfter,
  MESSAGE_PURGE,
  type Message,
  messageKey,
  numberOfKey,
  readMessage,
  shardOfKey,
} from '../../wire/kv/message-format.ts';
import {
  RESERVED_DEFERRED,
  RESERVED_DELIVERED,
  RESERVED_FAILED,
  RESERVED_MESSAGE,
} from '../../wire/kv/reserved-kinds.ts';
import { cannotReshard } from '../refusals.ts';
import { textOfKey } from './placement.ts';
import { RECORD_REVISION } from './record-merge.ts';

interface Stored {
  shard: number;
  key: Uint8Array;
  message: Message;
}

/** A key and its value in a new shard. */
interface Moved {
  shard: number;
  key: Uint8Array;
  value: Uint8Array;
}

export class MessageRepartition {
  /** The new shard count. */
  readonly #shards: number;
  readonly #channels = new MessageChannels();
  readonly #sent: Stored[] = [];
  readonly #deferred: Stored[] = [];
  readonly #failed: Stored[] = [];

  constructor(shards: number) {
    this.#shards = shards;
  }

  /** The entry's bytes must stay valid. Holds are not kept. */
  add(shard: number, entry: MessageEntry): void {
    this.#channels.note(shard, entry);
    const { kind, key, value } = entry;
    if (kind !== RESERVED_MESSAGE && kind !== RESERVED_FAILED && kind !== RESERVED_DEFERRED) return;
    const message = readMessage(value);
    if (message === undefined) throw cannotReshard(`shard ${shard} holds a malformed message. ${PLEASE_REPORT}`);
    if (kind === RESERVED_DEFERRED) this.#deferred.push({ shard: shardOfKey(key), key: messageKey(shard, 0), message });
    else (kind === RESERVED_MESSAGE ? this.#sent : this.#failed).push({ shard, key, message });
  }

  /** Returns the kv records of the new shards in the order of their keys. Call it after all old shards have been read. */
  records(): { shard: number; words: Int32Array }[] {
    const failed = this.#failed.map(({ shard, key, message }) => ({
      shard: this.#place(shard, message.to),
      key,
      value: encodeMessage(message),
    }));
    return [...this.#renumber(), ...failed, ...this.#lossCounts()]
      .sort((one, other) => Buffer.compare(one.key, other.key))
      .map(({ shard, key, value }) => ({ shard, words: encodeRecord(key, value) }));
  }

  #renumber(): Moved[] {
    const pending = this.#sent.filter(({ shard, key, message }) =>
      isAfter(message.atMs, numberOfKey(key), this.#channels.cursorOf(shard, shardOfKey(key))),
    );
    // The id of a failed message consists of its date, channel and number. A moved message must not get the same id.
    const earliestMs = this.#failed.reduce((latest, { message }) => Math.max(latest, message.atMs + 1), 0);
    const counts = new Map<string, number>();
    // Dates must not decrease within a channel. The sort is stable, so it keeps the order of each old one.
    return [...this.#deferred, ...pending]
      .sort((one, other) => one.message.atMs - other.message.atMs)
      .flatMap((one) => this.#withTargets(one))
      .map(({ shard: oldSource, message, target }) => {
        const shard = this.#place(oldSource, message.from);
        const number = (counts.get(`${shard} ${target}`) ?? 0) + 1;
        counts.set(`${shard} ${target}`, number);
        const value = encodeMessage({ ...message, atMs: Math.max(message.atMs, earliestMs) });
        return { shard, key: messageKey(target, number), value };
      });
  }

  /** The queues of a purge may now be in any shard. */
  #withTargets({ shard, key, message }: Stored): { shard: number; target: number; message: Message }[] {
    if (message.kind !== MESSAGE_PURGE) return [{ shard, target: this.#place(shardOfKey(key), message.to), message }];
    return Array.from({ length: this.#shards }, (_, target) => {
      const extra = encodeScope([...readScope(message.extra), [target, this.#shards]]);
      return { shard, target, message: { ...message, extra } };
    });
  }

  /** The old channels are the only evidence of what a recovery has lost, so shard 0 takes over their counts. */
  #lossCounts(): Moved[] {
    const { lost, orphaned } = this.#channels.totals;
    const value = encodeCursor({ number: 0, atMs: 0, lost, orphaned });
    return lost + orphaned === 0 ? [] : [{ shard: 0, key: channelKey(RESERVED_DELIVERED, 0), value }];
  }

  /** A command that was sent as bytes has no routing key. */
  #place(oldShard: number, route: Uint8Array): number {
    return route.length === 0 ? oldShard % this.#shards : groupOfKey(tagOf(textOfKey(route)), this.#shards);
  }
}

/** Nothing reads the revision of these keys, so each gets the lowest. */
function encodeRecord(key: Uint8Array, value: Uint8Array): Int32Array {
  const valueAt = IMAGE_RECORD_BYTES + align(key.length, 4);
  const bytes = new Uint8Array(valueAt + align(value.length, 4));
  bytes.set(key, IMAGE_RECORD_BYTES);
  bytes.set(value, valueAt);
  const words = new Int32Array(bytes.buffer);
  words.set([key.length, value.length]);
  words[RECORD_REVISION] = 1;
  return words;
}
