/** `proposeAtomic` and `readAtomic`, embedded or remote. Each sends its entries as one command or one query. */

import { checkPair, listOf } from '../api/batch.ts';
import { callQuery, type Sender } from '../api/calls.ts';
import { checkOptionNames } from '../api/option-names.ts';
import type { CommandOptions, ReadOptions } from '../api/options.ts';
import { OPTION_NAMES } from '../api/options.ts';
import { checkedWholeKey, otherPartition, partitionOf } from '../api/partitions.ts';
import { groupOfKey } from '../api/routing.ts';
import { notActive } from '../api/transactions-option.ts';
import { SynodError } from '../base/errors.ts';
import { KEY_BYTES_MAX } from '../base/limits.ts';
import { ATOMIC_KEY } from '../store/command-ids.ts';
import {
  ATOMIC_DONE,
  ATOMIC_FAILED,
  ATOMIC_REFUSED,
  ATOMIC_SHARDED,
  atEntry,
  ENTRIES_MAX,
  entryEnd,
  joinEntries,
  LENGTH_BYTES,
  REFUSAL_HEADER_BYTES,
} from '../wire/atomic-protocol.ts';
import { commandReceiver } from '../wire/command-replies.ts';
import { readQueryError } from '../wire/refusals.ts';
import { TYPED_INDEX_DROPPED, TYPED_INDEX_PENDING, type TypedProtocol, TypedReceiver } from '../wire/typed-protocol.ts';
import { proposeValue } from './machine-call.ts';

export type Entry = readonly [key: string, value: unknown];

/** Checks the arguments of a call, apart from its values, and returns a copy of the list. */
export function checkedEntries(
  call: 'proposeAtomic' | 'readAtomic',
  entries: Iterable<Entry>,
  options?: object,
): Entry[] {
  checkOptionNames(call, options, call === 'readAtomic' ? OPTION_NAMES.read : OPTION_NAMES.command);
  const list = listOf(entries, ENTRIES_MAX + 1);
  if (list.length > ENTRIES_MAX)
    throw new SynodError(
      'ERR_SYNOD_CONFIG',
      `${call} takes at most ${ENTRIES_MAX} entries. Split the call, or use fewer keys.`,
    );
  let index = 0;
  try {
    for (; index < list.length; index++) {
      checkPair(list[index]);
      // No entry is routed, so nothing else would check its key. A short one fits in any encoding.
      const key = list[index][0];
      if (typeof key !== 'string' || key === '' || 3 * key.length > KEY_BYTES_MAX) groupOfKey(key, 1);
    }
  } catch (error) {
    throw atEntry(error, index);
  }
  return list;
}

/** Sends results of `checkedEntries`. */
export class AtomicSender {
  readonly #sender: Sender;
  readonly #protocol: TypedProtocol;
  readonly #ofQueries = new TypedReceiver(() => this.#protocol);
  readonly #receiver = commandReceiver(() => this.#protocol);

  constructor(sender: Sender, single: TypedProtocol) {
    this.#sender = sender;
    this.#protocol = atomicProtocol(single);
  }

  propose(entries: Entry[], options: CommandOptions | undefined): Promise<unknown> {
    return proposeValue(this.#sender, this.#protocol, this.#receiver, this.#routeOf(entries), entries, options);
  }

  /** The route also owns the transaction's id, and differs from every routing key. Encoding refuses an invalid key. */
  #routeOf(entries: Entry[]): string {
    return this.#protocol.isPartitioned && entries.length > 0 ? partitionOf(entries[0][0]) : ATOMIC_KEY;
  }

  read(entries: Entry[], options: ReadOptions | undefined): Promise<unknown> {
    return callQuery(
      this.#sender,
      this.#routeOf(entries),
      this.#protocol.encodeQuery(ATOMIC_KEY, entries),
      this.#ofQueries,
      options,
    );
  }
}

/** Returns the protocol whose commands and queries are lists of entries. A payload is valid until the next one. */
export function atomicProtocol(single: TypedProtocol): TypedProtocol {
  const checked = (entry: Entry): Uint8Array => single.encodeCommand(entry[0], entry[1]);
  const asGiven = (entry: Entry): Uint8Array => single.encodeQuery(entry[0], entry[1]);
  const join = (entries: Entry[], encode: (entry: Entry) => Uint8Array): Uint8Array => {
    if (!single.isPartitioned || entries.length === 0) return joinEntries(entries, encode);
    const partition = partitionOf(entries[0][0]);
    return joinEntries(entries, (entry) => {
      if (!entry[0].startsWith(partition)) throw otherPartition(checkedWholeKey(entry[0]), partition);
      return encode(entry);
    });
  };
  return {
    ...single,
    // The fingerprint of an id covers the keys too.
    valueAt: () => 0,
    encodeInput: (entries) => join(entries as Entry[], asGiven),
    encodeCommand: (_key, entries) => join(entries as Entry[], checked),
    encodeQuery: (_key, entries) => join(entries as Entry[], asGiven),
    decodeReply(bytes, offset = 0, length = bytes.length) {
      if (bytes[offset] !== ATOMIC_DONE) throw refusalOf(single, bytes, offset, offset + length);
      const replies: unknown[] = [];
      for (let at = offset + 1, end = 0; at < offset + length; at = end) {
        end = entryEnd(bytes, at, offset + length);
        if (end < 0) throw new SynodError('ERR_SYNOD_VALUE', 'The reply of the transaction is malformed.');
        replies.push(single.decodeReply(bytes, at + LENGTH_BYTES, end - at - LENGTH_BYTES));
      }
      return replies;
    },
  };
}

function refusalOf(single: TypedProtocol, bytes: Uint8Array, offset: number, end: number): unknown {
  const [status, entry, from] = [bytes[offset], bytes[offset + 1], offset + REFUSAL_HEADER_BYTES];
  if (status === ATOMIC_FAILED) return atEntry(readQueryError(bytes, from, end), entry);
  if (status === TYPED_INDEX_PENDING || status === TYPED_INDEX_DROPPED) single.decodeReply(bytes, offset, end - offset);
  if (status === ATOMIC_SHARDED)
    return new SynodError(
      'ERR_SYNOD_UPGRADING',
      'Transactions begin once the cluster has changed to one shard. Nothing was done.',
    );
  try {
    if (status === ATOMIC_REFUSED) single.decodeReply(bytes, from, end - from);
  } catch (error) {
    return atEntry(error, entry);
  }
  return notActive();
}
