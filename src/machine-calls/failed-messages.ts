/** Lists, retries and removes the messages and timers that a store-backed machine keeps as failed (machine/messages/failed). */

import { BYTES_RECEIVER, callCommand, senderOf } from '../api/calls.ts';
import { type Codec, json } from '../api/codecs/codecs.ts';
import { SynodError } from '../base/errors.ts';
import { readUtf8 } from '../base/utf8.ts';
import { invalid } from '../store/check-options.ts';
import { type Host, KvCalls, keysOfShards } from '../store/kv-calls.ts';
import { isRerouted } from '../store/rerouting.ts';
import { RANGE_AFTER, RANGE_KEYS, RANGE_REVERSE, RESERVED_BYTES } from '../wire/kv/layout.ts';
import { DONE, encodeOperation, OP_REMOVE, OP_RETRY, readOutcome, UNSUPPORTED } from '../wire/kv/message-commands.ts';
import {
  FAILED_ID_BYTES,
  FAILED_TIMER_ID_BYTE,
  type KeyRange,
  keyWithId,
  type Message,
  rangeOfKind,
  readMessage,
} from '../wire/kv/message-format.ts';
import { RESERVED_FAILED } from '../wire/kv/reserved-kinds.ts';

/** A message that its receiver refused, and that `onReturn` did not take back. */
export interface FailedMessage<Command> {
  /** Identifies it for `retry` and `remove`. */
  id: string;
  /** The routing key that sent it. */
  from: string;
  /** The routing key that refused it. */
  to: string;
  /** The command that was sent. */
  readonly command: Command;
  /** The refusal, as `onReturn` would have received it. */
  error: {
    /** The `code` of the error that the receiver threw, or an `ERR_SYNOD_` code. */
    code: string | number;
  };
  /** When it was refused. */
  refusedAt: Date;
}

/** The failed messages of all shards, from `failedMessages`. */
export interface FailedMessages<Command> {
  /** Lists them shard by shard, oldest first. One that fails again during the listing is not listed twice. */
  list(): AsyncIterable<FailedMessage<Command>>;
  /** Sends the command again, after its sender's other messages. Resolves with false if no failed message has this id. */
  retry(id: string): Promise<boolean>;
  /** Deletes a failed message. Resolves with false if none has this id. */
  remove(id: string): Promise<boolean>;
}

/** A timer whose `onTimer` threw. */
export interface FailedTimer<Value> {
  /** Identifies it for `retry` and `remove`. */
  id: string;
  /** The routing key that set it. */
  key: string;
  /** The name that was passed to `setTimer`. */
  name: string;
  /** The value that was passed to `setTimer`, if any. */
  readonly value: Value;
  /** Why it failed. */
  error: {
    /** The `code` of the error that `onTimer` threw, or an `ERR_SYNOD_` code. */
    code: string | number;
  };
  /** When it failed. */
  failedAt: Date;
}

/** The failed timers of all shards, from `failedTimers`. */
export interface FailedTimers<Value> {
  /** Lists them shard by shard. One that fails again during the listing is not listed twice. */
  list(): AsyncIterable<FailedTimer<Value>>;
  /** Sets the timer again, so that it is due at once. Resolves with false if no failed timer has this id. */
  retry(id: string): Promise<boolean>;
  /** Deletes a failed timer. Resolves with false if none has this id. */
  remove(id: string): Promise<boolean>;
}

/** The failed messages or the failed timers. */
interface Source<Entry> {
  noun: string;
  range: KeyRange;
  entryOf(id: string, record: Message): Entry;
}

const ID_DIGITS = 2 * FAILED_ID_BYTES;
/** An id ends with the routing key, so that it leads to the right shard even after resharding. */
const ID = new RegExp(`^[0-9a-f]{${ID_DIGITS}}:.`, 's');
const FAILED = rangeOfKind(RESERVED_FAILED);
const FIRST_TIMER = keyWithId(RESERVED_FAILED, Uint8Array.of(FAILED_TIMER_ID_BYTE));

const textOf = (bytes: Uint8Array): string => readUtf8(bytes, 0, bytes.length);
const errorOf = ({ extra }: Message): { code: string | number } => ({ code: json.decode(extra) as string | number });

/** Returns the public id of the record under `key`. */
export const failedIdOf = (key: Uint8Array, { to }: Message): string =>
  `${Buffer.from(key.subarray(RESERVED_BYTES)).toString('hex')}:${textOf(to)}`;

export const decodeTimerValue = <Value>(codec: Codec<Value>, stored: Uint8Array): Value =>
  (stored.length === 0 ? undefined : codec.decode(stored.slice(1))) as Value;

export function failedMessageOf<Command>(id: string, returned: Message, codec: Codec<Command>): FailedMessage<Command> {
  return {
    id,
    from: textOf(returned.to),
    to: textOf(returned.from),
    // A command that cannot be decoded must not hide the others.
    get command() {
      return codec.decode(returned.body);
    },
    error: errorOf(returned),
    refusedAt: new Date(returned.atMs),
  };
}

export function failedTimerOf<Value>(id: string, timer: Message, codec: Codec<Value>): FailedTimer<Value> {
  return {
    id,
    key: textOf(timer.to),
    name: textOf(timer.from),
    get value() {
      return decodeTimerValue(codec, timer.body);
    },
    error: errorOf(timer),
    failedAt: new Date(timer.atMs),
  };
}

/**
 * Gives access to the messages that a store-backed machine keeps as failed.
 *
 * @param codec The machine's codec.
 * @example
 * const failed = failedMessages(cluster);
 * for await (const { id, error } of failed.list()) if (error.code === 'CLOSED') await failed.retry(id);
 */
// biome-ignore lint/suspicious/noExplicitAny: reason: a command whose type is not named may be anything
export function failedMessages<Command = any>(
  host: Host,
  codec: Codec<Command> = json as Codec<Command>,
): FailedMessages<Command> {
  return open(host, codec, {
    noun: 'message',
    range: { from: FAILED.from, to: FIRST_TIMER },
    entryOf: (id, returned) => failedMessageOf(id, returned, codec),
  });
}

/**
 * Gives access to the timers that a store-backed machine keeps as failed, because `onTimer` threw.
 *
 * @param codec The machine's codec.
 * @example
 * const failed = failedTimers(cluster);
 * for await (const { id, name } of failed.list()) if (name === 'release') await failed.retry(id);
 */
// biome-ignore lint/suspicious/noExplicitAny: reason: a value whose type is not named may be anything
export function failedTimers<Value = any>(host: Host, codec: Codec<Value> = json as Codec<Value>): FailedTimers<Value> {
  return open(host, codec, {
    noun: 'timer',
    range: { from: FIRST_TIMER, to: FAILED.to },
    entryOf: (id, timer) => failedTimerOf(id, timer, codec),
  });
}

function open<Entry extends { id: string }>(host: Host, codec: Pick<Codec<unknown>, 'decode'>, source: Source<Entry>) {
  const calls = KvCalls.of(host);
  if (typeof codec?.decode !== 'function') throw invalid('codec', "the machine's codec, such as json", codec);
  const apply = async (operation: number, id: string): Promise<boolean> => {
    if (typeof id !== 'string' || !ID.test(id))
      throw invalid('id', `the id of a failed ${source.noun}, from list()`, id);
    const command = encodeOperation(operation, [], Buffer.from(id.slice(0, ID_DIGITS), 'hex'));
    const reply = await callCommand(senderOf(calls.host), id.slice(ID_DIGITS + 1), command, BYTES_RECEIVER);
    const { status } = readOutcome(reply);
    if (status !== UNSUPPORTED) return status === DONE;
    const text = `Failed ${source.noun}s need a store-backed machine.`;
    throw new SynodError('ERR_SYNOD_UPGRADING', `${text} Nothing was done.`);
  };
  return {
    list: () => listAll(calls, source),
    retry: (id: string) => apply(OP_RETRY, id),
    remove: (id: string) => apply(OP_REMOVE, id),
  };
}

/** Starts over if the shard count changes. A remote client may learn of an earlier change only from this listing. */
async function* listAll<Entry extends { id: string }>(calls: KvCalls, source: Source<Entry>): AsyncGenerator<Entry> {
  const { host } = calls;
  const listed = new Set<string>();
  for (;;) {
    const routing = await host.routing;
    for (const route of keysOfShards(routing))
      for await (const message of listShard(calls, route, source)) {
        if (isRerouted(host, routing)) break;
        if (listed.has(message.id)) continue;
        listed.add(message.id);
        yield message;
      }
    if (!isRerouted(host, routing)) return;
  }
}

async function* listShard<Entry>(calls: KvCalls, route: string, source: Source<Entry>): AsyncGenerator<Entry> {
  // A retried message may fail again under a new id, so the listing covers only those that exist now.
  const all = source.range;
  const start = await calls.range(route, { ...all, limit: 1, flags: RANGE_REVERSE | RANGE_KEYS });
  if (start.entries.length === 0) return;
  for (let range = { from: all.from, to: Uint8Array.of(...start.entries[0].key, 0), flags: 0 }; ;) {
    const { entries } = await calls.range(route, range);
    if (entries.length === 0) return;
    range = { ...range, from: entries[entries.length - 1].key, flags: RANGE_AFTER };
    for (const { key, value, revision } of entries) {
      const record = readMessage(value);
      if (record === undefined || revision > start.revision) continue;
      yield source.entryOf(failedIdOf(key, record), record);
    }
  }
}
