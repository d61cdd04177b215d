/** `describe`, embedded or remote. It collects a routing key's records from the store of its shard, in several reads. */

import { BYTES_RECEIVER, callQuery, senderOf } from '../api/calls.ts';
import type { Codec } from '../api/codecs/codecs.ts';
import { checkOptionNames } from '../api/option-names.ts';
import { type CallOptions, OPTION_NAMES } from '../api/options.ts';
import { checkedKey, checkedWholeKey, isPartitionName, toStored } from '../api/partitions.ts';
import { keysOfShards, type Routing, shardOf } from '../api/routing.ts';
import { SynodError } from '../base/errors.ts';
import { KEY_BYTES_MAX } from '../base/limits.ts';
import { encodeUtf8, readUtf8 } from '../base/utf8.ts';
import { type ByteHost, KvCalls } from '../store/kv-calls.ts';
import { isRerouted } from '../store/rerouting.ts';
import { type RangeEntry, readAtomic, readInspection } from '../wire/kv/decode.ts';
import { encodeAtomic, item } from '../wire/kv/encode.ts';
import { PARKED_TIMER, RANGE_AFTER } from '../wire/kv/layout.ts';
import { DONE, encodeOperation, OPERATION_BYTES, readReport } from '../wire/kv/message-commands.ts';
import {
  deferredRange,
  FAILED_TIMER,
  type KeyRange,
  MESSAGE_COMMAND,
  type Message,
  messageKey,
  messageKeyKind,
  numberOfKey,
  rangeOfKind,
  readDeferredKey,
  readMessage,
  readNumbers,
  shardOfKey,
} from '../wire/kv/message-format.ts';
import { afterPrefix, OP_MEASURE } from '../wire/kv/partition-format.ts';
import { dueKey, parkedKey, timerKey } from '../wire/kv/reserved-keys.ts';
import { RESERVED_DEFERRED, RESERVED_FAILED, RESERVED_MESSAGE, RESERVED_TRIMMED } from '../wire/kv/reserved-kinds.ts';
import { KV_OK } from '../wire/kv/single-key.ts';
import {
  decodeTimerValue,
  type FailedMessage,
  type FailedTimer,
  failedIdOf,
  failedMessageOf,
  failedTimerOf,
} from './failed-messages.ts';

/** What `describe` tells of a partition. */
export interface PartitionDescription {
  /** The argument of `describe`. */
  key: string;
  /** The shard that holds it. */
  shard: number;
  /** The number of its values, and the bytes that they and their keys have. */
  size: {
    /** The number of values. */
    values: number;
    /** Their size in bytes. */
    bytes: number;
  };
}

/** What `describe` tells of a routing key. A value that the machine's codec cannot decode is given as bytes. */
export interface KeyDescription extends PartitionDescription {
  /** Its values, as `state.list('')` gives them. */
  values: {
    /** The value's name. */
    key: string;
    /** The decoded value. */
    value: unknown;
  }[];
  /** Its timers, ordered by name. */
  timers: {
    /** The name that was passed to `setTimer`. */
    name: string;
    /** Exact for a timer with a date, and otherwise to about a second. */
    dueAt: Date;
    /** The value that was passed to `setTimer`. */
    value: unknown;
  }[];
  /** The messages that it has sent, and that have yet to be applied. */
  pendingMessages: {
    /** The receiver's routing key. */
    to: string;
    /** The decoded command. */
    command: unknown;
    /** When it was sent. */
    sentAt: Date;
  }[];
  /** The messages that it has sent, and that have failed. */
  failedMessages: FailedMessage<unknown>[];
  /** Its timers whose handler threw. */
  failedTimers: FailedTimer<unknown>[];
  /** True if a list is incomplete. Each ends after 1,000 entries or about 4 MiB. */
  isTruncated: boolean;
}

const ENTRIES_MAX = 1000;
const LIST_BYTES_MAX = 1 << 22;
const MEASURED_BYTES = OPERATION_BYTES + 2 * Float64Array.BYTES_PER_ELEMENT;
const NOTHING = new Uint8Array(0);

export const needsDefinedMachine = (): SynodError =>
  new SynodError(
    'ERR_SYNOD_CONFIG',
    'describe needs a machine from defineMachine. To read a key of the store, call get.',
  );

/** `key` is a routing key, or a partition's name in braces. */
export async function describe(
  host: ByteHost,
  { codec }: { codec: Codec<unknown> },
  key: string,
  options: CallOptions | undefined,
): Promise<PartitionDescription | KeyDescription> {
  checkOptionNames('describe', options, OPTION_NAMES.call);
  const calls = KvCalls.of(host);
  const step = calls.steps(options);
  for (;;) {
    const routing = await calls.routing(step());
    const description = await new Describer(calls, codec, key, step).describe(routing, routing.isStoreBacked === true);
    if (!isRerouted(host, routing)) return description;
  }
}

class Describer {
  readonly #calls: KvCalls;
  readonly #codec: Codec<unknown>;
  readonly #key: string;
  readonly #step: () => CallOptions | undefined;
  #isTruncated = false;

  constructor(calls: KvCalls, codec: Codec<unknown>, key: string, step: () => CallOptions | undefined) {
    this.#calls = calls;
    this.#codec = { encode: codec.encode, decode: (bytes) => decodeOrKeep(codec, bytes) };
    this.#key = key;
    this.#step = step;
  }

  async describe(routing: Routing, isStoreBacked: boolean): Promise<PartitionDescription | KeyDescription> {
    const key = this.#key;
    const shard = shardOf(key, routing);
    const { isPartitioned } = routing;
    if (isPartitioned && key.startsWith('{') && key.endsWith('}') && isPartitionName(key.slice(1, -1)))
      return { key, shard, size: await this.#measure(encodeUtf8(key)) };
    const stored = isPartitioned ? toStored(checkedWholeKey(key)) : isStoreBacked && checkedKey(key);
    const prefix = encodeUtf8(`{${stored}}`);
    const hasValues = stored && prefix.length <= KEY_BYTES_MAX;
    const [size, values, timers, pending, failed] = await Promise.all([
      hasValues ? this.#measure(prefix) : { values: 0, bytes: 0 },
      hasValues ? this.#list({ from: prefix, to: afterPrefix(prefix) }) : [],
      this.#timers(),
      this.#pending(routing, shard),
      this.#messages(rangeOfKind(RESERVED_FAILED), ({ to }) => to),
    ]);
    const codec = this.#codec;
    const [failedMessages, failedTimers]: [FailedMessage<unknown>[], FailedTimer<unknown>[]] = [[], []];
    for (const { key: name, message } of failed)
      if (message.kind === FAILED_TIMER)
        failedTimers.push({ ...failedTimerOf(failedIdOf(name, message), message, codec) });
      else failedMessages.push({ ...failedMessageOf(failedIdOf(name, message), message, codec) });
    return {
      ...{ key, shard, size },
      values: values.map((entry) => ({ key: readUtf8(entry.key, prefix.length), value: codec.decode(entry.value) })),
      timers,
      pendingMessages: pending
        .map(({ to, body, atMs }) => ({
          to: readUtf8(to),
          command: codec.decode(body),
          sentAt: new Date(atMs),
        }))
        .sort((one, other) => one.sentAt.getTime() - other.sentAt.getTime()),
      ...{ failedMessages, failedTimers, isTruncated: this.#isTruncated },
    };
  }

  async #measure(prefix: Uint8Array): Promise<PartitionDescription['size']> {
    const size = { values: 0, bytes: 0 };
    for (let first = prefix; first.length > 0;) {
      const query = encodeOperation(OP_MEASURE, [prefix.length], Buffer.concat([prefix, first]));
      const asked = callQuery(senderOf(this.#calls.host), this.#key, query, BYTES_RECEIVER, this.#step());
      const reply = await asked.catch((error: SynodError) => {
        if (error.code === 'ERR_SYNOD_MACHINE_FAILED' && error.retryable !== true) return NOTHING;
        throw error;
      });
      if (reply[0] !== DONE)
        throw new SynodError(
          'ERR_SYNOD_UPGRADING',
          "describe needs this release at the node, and in the machine's own package.",
        );
      const [values, bytes] = readNumbers(reply, 2, OPERATION_BYTES);
      size.values += values;
      size.bytes += bytes;
      first = reply.subarray(MEASURED_BYTES);
    }
    return size;
  }

  /** Returns the first entries of a range that pass a test. */
  async #list({ from, to }: KeyRange, isWanted = (_entry: RangeEntry) => true, route = this.#key) {
    const listed: RangeEntry[] = [];
    let firstRevision: number | undefined;
    for (let range = { from, to, flags: 0 }, bytes = 0; ;) {
      const { entries, hasMore, revision } = await this.#calls.range(route, range, this.#step());
      firstRevision ??= revision;
      for (const entry of entries.filter(isWanted)) {
        if (listed.length === ENTRIES_MAX || bytes > LIST_BYTES_MAX) {
          this.#isTruncated = true;
          return listed;
        }
        listed.push(entry);
        bytes += entry.value.length;
      }
      if (!hasMore) return listed;
      const last = entries[entries.length - 1];
      // A channel can grow as fast as it is read, so its later messages are skipped.
      const isLater = last.revision > firstRevision && messageKeyKind(last.key) === RESERVED_MESSAGE;
      range = { from: isLater ? messageKey(shardOfKey(last.key) + 1, 0) : last.key, to, flags: RANGE_AFTER };
    }
  }

  async #messages(range: KeyRange, ownerOf: (message: Message) => Uint8Array | undefined, route?: string) {
    const own = Buffer.from(this.#key);
    const isOwn = ({ value }: RangeEntry): boolean => {
      const message = readMessage(value);
      return own.equals((message && ownerOf(message)) ?? NOTHING);
    };
    const entries = await this.#list(range, isOwn, route);
    return entries.map(({ key, value }) => ({ key, message: readMessage(value) as Message }));
  }

  /** A message that its target has deferred moves to that shard. The reads follow it, so it may be found twice. */
  async #pending(routing: Routing, shard: number): Promise<Message[]> {
    const senderOf = ({ kind, from }: Message) => (kind === MESSAGE_COMMAND ? from : undefined);
    const found = new Map<string, Message>();
    for (const { key, message } of await this.#messages(rangeOfKind(RESERVED_MESSAGE), senderOf))
      found.set(`${shardOfKey(key)} ${numberOfKey(key)}`, message);
    const hasDeferred = ({ value }: RangeEntry): boolean => readReport(value, 2).count > 0;
    const [{ from }, { to }] = [0, -1].map((pair) => deferredRange(RESERVED_DEFERRED, shard, pair));
    for (const channel of await this.#list(rangeOfKind(RESERVED_TRIMMED), hasDeferred)) {
      if (found.size > ENTRIES_MAX) break;
      const target = shardOfKey(channel.key);
      for (const { key, message } of await this.#messages({ from, to }, senderOf, keysOfShards(routing)[target]))
        found.set(`${target} ${readDeferredKey(key).number}`, message);
    }
    this.#isTruncated ||= found.size > ENTRIES_MAX;
    return [...found.values()].slice(0, ENTRIES_MAX);
  }

  async #timers(): Promise<KeyDescription['timers']> {
    const route = encodeUtf8(this.#key);
    const from = timerKey(route, NOTHING);
    if (from.length > KEY_BYTES_MAX) return [];
    const names = await this.#list({ from, to: afterPrefix(from) });
    const timers = names.map(({ key, value }) => this.#timer(route, key.subarray(from.length), value));
    return (await Promise.all(timers)).flat();
  }

  /** Reads a timer as machine/timers stores it. The result is empty if it has fired or changed meanwhile. */
  async #timer(route: Uint8Array, name: Uint8Array, times: Uint8Array): Promise<KeyDescription['timers']> {
    const [dueMs, dateMs] = readNumbers(times, 2);
    const due = dueKey(dueMs, route, name);
    const parked = parkedKey(PARKED_TIMER, due);
    const query = () => encodeAtomic([], [item.inspect(parked), item.get(parked), item.get(due)]);
    const [inspected, ...copies] = (await this.#calls.query(this.#key, query, readAtomic, this.#step())).results;
    const found = copies.find(({ status }) => status === KV_OK);
    if (found === undefined) return [];
    const leftMs = inspected.status === KV_OK ? readInspection(inspected).remainingMs : 0;
    const dueAt = new Date(dateMs || Date.now() + leftMs);
    return [{ name: readUtf8(name), dueAt, value: decodeTimerValue(this.#codec, found.value) }];
  }
}

function decodeOrKeep(codec: Codec<unknown>, bytes: Uint8Array): unknown {
  try {
    return codec.decode(bytes);
  } catch {
    // reason: a damaged value is what an operator may be looking for.
    return bytes;
  }
}
