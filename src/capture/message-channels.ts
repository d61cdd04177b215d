/**
 * Compares the two ends of each message channel in a set of shard images (wire/kv/message-format). The set
 * is consistent if every channel has trimmed ≤ delivered ≤ sent. Images that were cut at unrelated slots may not be.
 *
 *   delivered < trimmed   lost: the source has removed messages whose effects the target lacks
 *   delivered > sent      orphaned: the target has the effects of messages whose sending the source lacks
 */

import { isStoreBacked } from '../api/machine-identity.ts';
import { align } from '../base/bits.ts';
import { GROUPS_MAX } from '../base/limits.ts';
import { imageParts } from '../replica/apply/image-parts.ts';
import { machineOfImage } from '../replica/apply/machine-version.ts';
import { imageRecordBytes } from '../wire/kv/image-head.ts';
import { IMAGE_RECORD_BYTES, ONCE_KEY } from '../wire/kv/layout.ts';
import {
  type Cursor,
  isAfter,
  messageKeyKind,
  readCursor,
  readNumbers,
  shardOfKey,
  viewOf,
} from '../wire/kv/message-format.ts';
import { RESERVED_DELIVERED, RESERVED_MESSAGE, RESERVED_TRIMMED } from '../wire/kv/reserved-kinds.ts';

const CHANNELS_NAMED = 5;

/** What a loss of writes has done to the messages from one shard to another. Each count is a lower bound. */
export interface MessageLoss {
  /** The shard that sent the messages. */
  source: number;
  /** The shard that they went to. */
  target: number;
  /** The number of messages that count as delivered, but whose effects are missing. */
  lost: number;
  /** The number of messages that have been applied, although the commands that sent them are missing. */
  orphaned: number;
}

/** A kv record with one of the reserved keys for messages. Its parts are views of the image. */
export interface MessageEntry {
  kind: number;
  /** The lengths, the expiry and the revision. */
  header: Uint8Array;
  key: Uint8Array;
  value: Uint8Array;
}

/** Returns the kv record at `chunk[at]` if its key is one of those for messages. */
export function messageEntryAt(chunk: Uint8Array, at: number): MessageEntry | undefined {
  const keyAt = at + IMAGE_RECORD_BYTES;
  if (chunk[keyAt] !== ONCE_KEY[0]) return undefined;
  const view = viewOf(chunk);
  const key = chunk.subarray(keyAt, keyAt + view.getInt32(at, true));
  const kind = messageKeyKind(key);
  if (kind === 0) return undefined;
  const valueAt = keyAt + align(key.length, 4);
  const value = chunk.subarray(valueAt, valueAt + view.getInt32(at + 4, true));
  return { kind, header: chunk.subarray(at, keyAt), key, value };
}

/** Yields the chunks of a shard's image. `visit` sees each entry for messages, and may change it, before its chunk. */
export function* visitMessageEntries(
  chunks: Iterator<Uint8Array>,
  visit: (entry: MessageEntry) => void,
): Generator<Uint8Array> {
  let hasMessages = false;
  for (const [part, chunk] of imageParts(chunks, 'user')) {
    if (part === 'head') hasMessages = isStoreBacked(machineOfImage(chunk));
    for (let at = 0; hasMessages && part === 'records' && at < chunk.length; at += imageRecordBytes(chunk, at)) {
      const entry = messageEntryAt(chunk, at);
      if (entry !== undefined) visit(entry);
    }
    yield chunk;
  }
}

interface Channel {
  source: number;
  target: number;
  trimmed: number;
  /** The dates of the messages that follow `trimmed`. */
  dates: number[];
  cursor: Cursor;
}

export class MessageChannels {
  readonly #channels = new Map<number, Channel>();

  /** Yields the chunks of a shard's image, and notes its channels. */
  read(shard: number, chunks: Iterator<Uint8Array>): Generator<Uint8Array> {
    return visitMessageEntries(chunks, (entry) => this.note(shard, entry));
  }

  /** The entries of a shard must come in the order of their keys. */
  note(shard: number, { kind, key, value }: MessageEntry): void {
    if (kind === RESERVED_MESSAGE) this.#channel(shard, shardOfKey(key)).dates.push(readNumbers(value, 1)[0]);
    else if (kind === RESERVED_TRIMMED) this.#channel(shard, shardOfKey(key)).trimmed = readCursor(value).number;
    else if (kind === RESERVED_DELIVERED) this.#channel(shardOfKey(key), shard).cursor = readCursor(value);
  }

  #channel(source: number, target: number): Channel {
    const index = source * GROUPS_MAX + target;
    let channel = this.#channels.get(index);
    if (channel === undefined) {
      channel = { source, target, trimmed: 0, dates: [], cursor: readCursor(new Uint8Array(0)) };
      this.#channels.set(index, channel);
    }
    return channel;
  }

  cursorOf(source: number, target: number): Cursor {
    return this.#channel(source, target).cursor;
  }

  /** The inconsistent channels. Their targets count the same numbers when their next message arrives. */
  get losses(): MessageLoss[] {
    const losses = [...this.#channels.values()].flatMap(({ source, target, trimmed, dates, cursor }) => {
      const applied = dates.findLastIndex((atMs, i) => !isAfter(atMs, trimmed + i + 1, cursor)) + 1;
      const gap = trimmed + applied - cursor.number;
      return gap === 0 ? [] : [{ source, target, lost: Math.max(0, gap), orphaned: Math.max(0, -gap) }];
    });
    return losses.sort((one, other) => one.source - other.source || one.target - other.target);
  }

  /** The sums of `losses` and of the losses that the targets have already counted. */
  get totals(): Counts {
    return sum([...this.losses, ...[...this.#channels.values()].map(({ cursor }) => cursor)]);
  }
}

type Counts = Pick<MessageLoss, 'lost' | 'orphaned'>;

function sum(all: readonly Counts[]): Counts {
  const total = (name: keyof Counts): number => all.reduce((count, one) => count + one[name], 0);
  return { lost: total('lost'), orphaned: total('orphaned') };
}

export function describeMessageLosses(losses: readonly MessageLoss[]): string {
  const { lost, orphaned } = sum(losses);
  const named = losses.slice(0, CHANNELS_NAMED).map(({ source, target }) => `from shard ${source} to ${target}`);
  const more = losses.length > CHANNELS_NAMED ? ` and ${losses.length - CHANNELS_NAMED} more` : '';
  return `The shards disagree about the messages ${named.join(', ')}${more}: at least ${lost} were sent but have no effect, and at least ${orphaned} have taken effect without the command that sent them. Later messages are delivered. Check the application's data.`;
}
