/**
 * The refused messages that their senders did not take back, and the failed timers (machine/messages/failed-timers). They
 * stay until an operator retries or removes them.
 */

import { item } from '../../wire/kv/encode.ts';
import { RESERVED_BYTES } from '../../wire/kv/layout.ts';
import { FAILED_TIMER, KIND_AT, keyWithId, rangeOfKind, readMessage } from '../../wire/kv/message-format.ts';
import { hasPrefix } from '../../wire/kv/partition-format.ts';
import { RESERVED_FAILED } from '../../wire/kv/reserved-kinds.ts';
import { MESSAGE_OVERHEAD_BYTES } from './outbox.ts';
import type { ReservedStore } from './reserved-store.ts';

export class FailedMessages {
  count = 0;
  /** How many of them are timers. */
  timerCount = 0;
  bytes = 0;
  timerBytes = 0;
  readonly #store: ReservedStore;

  constructor(store: ReservedStore) {
    this.#store = store;
  }

  rebuild(): void {
    this.count = this.timerCount = this.bytes = this.timerBytes = 0;
    for (const { value } of this.#store.list(rangeOfKind(RESERVED_FAILED))) this.#note(value, 1);
  }

  add(id: Uint8Array, record: Uint8Array): void {
    this.take(id);
    this.#store.write([item.put(keyWithId(RESERVED_FAILED, id), record)]);
    this.#note(record, 1);
  }

  /** Removes a failed message and returns its record, or undefined if there is none with this id. */
  take(id: Uint8Array): Uint8Array | undefined {
    const key = keyWithId(RESERVED_FAILED, id);
    const record = this.#store.get(key);
    if (record === undefined) return undefined;
    this.#store.write([item.delete(key)]);
    this.#note(record, -1);
    return record;
  }

  /** Removes those of the routing keys that begin with `prefix`. Each record is a step. */
  *removeAll(prefix: Uint8Array): Generator<void> {
    for (const { key, value } of this.#store.list(rangeOfKind(RESERVED_FAILED))) {
      const owner = readMessage(value)?.to;
      if (owner !== undefined && hasPrefix(owner, prefix)) this.take(key.subarray(RESERVED_BYTES));
      yield;
    }
  }

  #note(record: Uint8Array, sign: 1 | -1): void {
    // Stored data may hold a record that a caller wrote, and that was never counted.
    this.count = Math.max(0, this.count + sign);
    const bytes = sign * (record.length + MESSAGE_OVERHEAD_BYTES);
    this.bytes += bytes;
    if (record[KIND_AT] !== FAILED_TIMER) return;
    this.timerCount += sign;
    this.timerBytes += bytes;
  }
}
