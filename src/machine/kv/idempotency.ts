/**
 * Commands that may arrive twice: the reply to each is kept under its id for a while, so that a repeated one is answered with it and changes nothing
 * (machine/kv/protocol/layout). What is kept stands among the keys of the machine, behind all texts, and goes by its time to live.
 *
 * @hot
 */
import type { Command, Reply } from '../../api/state-machine.ts';
import { lastWord } from './block.ts';
import { ONCE_ID_BYTES, ONCE_KEY, ONCE_REPLY_BYTES_MAX } from './protocol/layout.ts';
import type { KvRecords } from './records.ts';

const ID_WORD = ONCE_KEY.length / 4;
const KEY_BYTES = ONCE_KEY.length + ONCE_ID_BYTES;
/** Of a reply that is too long to keep: status and revision. */
const HEAD_BYTES = 16;

export class IdempotencyTable {
  readonly #records: KvRecords;
  /** Of the last command: the prefix and its id. */
  readonly #key: Int32Array;

  constructor(records: KvRecords) {
    const key = new Uint8Array(KEY_BYTES);
    key.set(ONCE_KEY);
    this.#records = records;
    this.#key = new Int32Array(key.buffer);
  }

  /** Answers a command that was done already; false where it is new. */
  find(command: Command, reply: Reply): boolean {
    const from = (command.offset >> 2) + 2;
    for (let i = 0; i < ONCE_ID_BYTES / 4; i++) this.#key[ID_WORD + i] = command.words[from + i];
    const { store } = this.#records;
    const block = this.#records.live(this.#key, 0, KEY_BYTES, this.#hash(), command.logTimeMs);
    if (block === 0) return false;
    reply.length = store.valueLength(block);
    if (reply.length > reply.capacity) return true;
    const page = store.page(block);
    const at = store.valueAt(block);
    const to = reply.offset >> 2;
    for (let i = 0; i < (reply.length + 3) >> 2; i++) reply.words[to + i] = page[at + i];
    return true;
  }

  #hash(): number {
    return this.#records.store.hash(this.#key, 0, KEY_BYTES);
  }

  /** Keeps the reply to the command that was not found. */
  keep(reply: Reply, expiryMs: number): void {
    const { store, revision } = this.#records;
    const length = reply.length > ONCE_REPLY_BYTES_MAX ? HEAD_BYTES : reply.length;
    const hash = this.#hash();
    // The command itself may have put something there.
    const found = store.find(this.#key, 0, KEY_BYTES, hash);
    const block = found === 0 ? store.insert(this.#key, 0, KEY_BYTES, hash, length) : store.resize(found, hash, length);
    // An image tells by the revision what stood there at its moment.
    revision[0] = revision[0] + 1;
    store.setRevision(block, revision[0]);
    const page = store.page(block);
    const at = store.valueAt(block);
    const from = reply.offset >> 2;
    const count = (length + 3) >> 2;
    for (let i = 0; i < count; i++) page[at + i] = reply.words[from + i];
    if ((length & 3) > 0) page[at + count - 1] = lastWord(page[at + count - 1], length & 3);
    store.setExpiry(block, hash, expiryMs);
  }
}
