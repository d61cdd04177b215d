/** Reads and writes the reserved keys of messages in the shard's kv machine. It serves the paths that may allocate. */

import { CommandWriter } from '../../wire/kv/command-writer.ts';
import { type RangeEntry, readRange } from '../../wire/kv/decode.ts';
import type { Item } from '../../wire/kv/encode.ts';
import { KV_VERSION_REQUIRED, RANGE_AFTER } from '../../wire/kv/layout.ts';
import type { KeyRange } from '../../wire/kv/message-format.ts';
import { KV_OK, KV_REPLY_BYTES } from '../../wire/kv/single-key.ts';
import type { EngineKv } from '../kv-port.ts';
import { KeyBuffer, KvPort } from '../kv-port.ts';

const key = new KeyBuffer(new Uint8Array(0));
/** The port copies each command at once, so all share one buffer. */
const writer = new CommandWriter();
const NO_ITEMS: readonly Item[] = [];

/** The kv machine has refused a transaction, and changed nothing. */
export class MalformedWrite extends Error {}

export class ReservedStore {
  readonly port: KvPort;
  /** The log time at which keys are read and written. */
  logTimeMs = 0;

  constructor(kv: EngineKv) {
    this.port = new KvPort(kv);
  }

  get(name: Uint8Array): Uint8Array | undefined {
    const length = this.port.read(key.set(name), this.logTimeMs);
    return length < 0 ? undefined : this.port.buffers.reply.bytes.slice(KV_REPLY_BYTES, KV_REPLY_BYTES + length);
  }

  /** Leaves a page of the range in the port's reply, and returns false if that page is empty. */
  readPage(from: Uint8Array, to: Uint8Array, limit = 0, flags = 0): boolean {
    const { request, reply } = this.port.buffers;
    request.logTimeMs = this.logTimeMs;
    this.port.call('query', writer.range(from, to, limit, flags));
    return reply.words[0] === KV_OK && reply.words[1] > 0;
  }

  first({ from, to }: KeyRange): RangeEntry | undefined {
    const { reply } = this.port.buffers;
    return this.readPage(from, to, 1) ? readRange(reply.bytes.slice(0, reply.length)).entries[0] : undefined;
  }

  *list({ from, to }: KeyRange): Generator<RangeEntry> {
    const { reply } = this.port.buffers;
    for (let start = from, flags = 0; this.readPage(start, to, 0, flags); flags = RANGE_AFTER) {
      const { entries } = readRange(reply.bytes.slice(0, reply.length));
      yield* entries;
      start = entries[entries.length - 1].key;
    }
  }

  /** Applies one transaction. */
  write(operations: readonly Item[]): void {
    const { request, reply } = this.port.buffers;
    request.logTimeMs = this.logTimeMs;
    this.port.requireVersion(KV_VERSION_REQUIRED);
    this.port.call('apply', writer.atomic(NO_ITEMS, operations, NO_ITEMS));
    if (reply.words[0] !== KV_OK)
      throw new MalformedWrite(`The kv machine answered a transaction with status ${reply.words[0]}.`);
  }
}
