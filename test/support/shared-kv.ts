/** A kv machine with a read window, and a reader of it. */

import { emptyCommand, emptyReply } from '../../src/machine/command-batch.ts';
import { KvMachine } from '../../src/machine/kv/machine.ts';
import { ShardReader } from '../../src/machine/kv/shard-reader.ts';
import { createStatusBlock } from '../../src/rings/status-block.ts';
import { encodeUpgrade } from '../../src/wire/kv/encode.ts';
import { MachineCalls } from './machine-calls.ts';

export class SharedKv {
  readonly status: SharedArrayBuffer;
  readonly machine = new KvMachine();
  readonly calls = new MachineCalls(this.machine);
  position = 0;

  constructor(status = createStatusBlock()) {
    this.status = status;
    this.machine.share(status);
    this.slot(() => this.calls.apply(encodeUpgrade(4)));
  }

  slot(change: () => void): void {
    this.machine.window?.hide();
    change();
    this.machine.window?.publish(++this.position, 0);
  }
}

export class WindowReader {
  readonly seen = new Float64Array(1);
  readonly shard: ShardReader;
  readonly reply = emptyReply(new Uint8Array(1 << 15));
  readonly #bytes = new Uint8Array(2048);
  readonly #query = { ...emptyCommand(), bytes: this.#bytes, words: new Int32Array(this.#bytes.buffer) };

  constructor(...status: SharedArrayBuffer[]) {
    this.shard = new ShardReader(status, this.seen);
  }

  /** Returns undefined if the query is left to a worker. */
  read(query: Uint8Array): Uint8Array | undefined {
    this.#bytes.set(query);
    this.#query.offset = 0;
    this.#query.length = query.length;
    const length = this.shard.query(this.#query, this.reply);
    return length < 0 ? undefined : this.reply.bytes.subarray(0, length);
  }
}
