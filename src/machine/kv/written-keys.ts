/**
 * Finds the keys that a kv command may write, without applying it. It names too many rather than too few: both branches
 * of a transaction, and the keys of a duplicate. What time changes is left to machine/kv/unapplied-slots.
 * @hot
 */
import { align } from '../../base/bits.ts';
import { emptyCommand } from '../command-batch.ts';
import { isReadingKind } from './protocol/encode.ts';
import {
  IDEMPOTENT_HEADER_BYTES,
  ITEM_ADD,
  ITEM_COPY,
  ITEM_DELETE,
  ITEM_INCREMENT,
  ITEM_MOVE,
  ITEM_PUT,
  ITEM_SPLICE,
  ITEM_STAMP,
  ITEM_TAKE,
  ITEM_TOUCH,
  KV_ATOMIC,
  KV_IDEMPOTENT,
  KV_ONCE,
  KV_PUTS,
  KV_RUN,
  ONCE_HEADER_BYTES,
  PUTS_HEADER_BYTES,
  PUTS_KEY_BITS,
  PUTS_MAX,
  RESERVED_BYTES,
  RUN_HEADER_BYTES,
} from './protocol/layout.ts';
import { KV_HEADER_BYTES, KV_INCREMENT, KV_PUT, kvCommandBytes } from './protocol/single-key.ts';
import { TransactionReader } from './transaction-reader.ts';

/** The first byte of the machine's own keys and of those of the recipes. */
export const RESERVED_KEY_BYTE = 0xff;
/** The kinds of the machine's own keys lie below this byte. Writing one, such as a lease, can change any other key. */
const OWN_KINDS_END = 0x20;
/** A run may hold a command with an id. */
const WRAPPERS_MAX = 2;

export type KeyVisitor = (bytes: Uint8Array, at: number, length: number) => void;

export class WrittenKeys {
  readonly #onKey: KeyVisitor;
  readonly #command = emptyCommand();
  readonly #items = new TransactionReader();

  constructor(onKey: KeyVisitor) {
    this.#onKey = onKey;
  }

  /** Visits the keys of the command in the bytes [at, end). Returns false if the command may also write other keys. */
  visit(bytes: Uint8Array, words: Int32Array, at: number, end: number): boolean {
    this.#command.bytes = bytes;
    this.#command.words = words;
    return this.#visit(at, end, 0);
  }

  #visit(at: number, end: number, wrappers: number): boolean {
    if (end - at < KV_HEADER_BYTES || wrappers > WRAPPERS_MAX) return false;
    const first = this.#command.words[at >> 2];
    const op = first & 0xff;
    if (op >= KV_PUT && op <= KV_INCREMENT)
      return this.#visitKey(at + kvCommandBytes(op, 0, 0), (first >>> 8) & 0xffff, end);
    if (op === KV_ONCE) return this.#visit(at + ONCE_HEADER_BYTES, end, wrappers + 1);
    if (op === KV_IDEMPOTENT) return this.#visit(at + IDEMPOTENT_HEADER_BYTES, end, wrappers + 1);
    if (op === KV_RUN) return this.#visitRun(at, end, wrappers + 1);
    if (op === KV_PUTS) return this.#visitPuts(at, end);
    return op === KV_ATOMIC && this.#visitItems(at, end);
  }

  #visitRun(from: number, end: number, wrappers: number): boolean {
    for (let at = from + RUN_HEADER_BYTES; at < end; ) {
      const length = this.#command.words[at >> 2];
      at += 4;
      if (!(length <= end - at && this.#visit(at, at + length, wrappers))) return false;
      at += align(length, 4);
    }
    return true;
  }

  #visitPuts(at: number, end: number): boolean {
    const { words } = this.#command;
    const count = words[(at >> 2) + 1];
    const sizes = (at + PUTS_HEADER_BYTES) >> 2;
    if (count > PUTS_MAX) return false;
    for (let i = 0, key = 4 * (sizes + count); i < count; i++) {
      const length = words[sizes + i] & ((1 << PUTS_KEY_BITS) - 1);
      if (!this.#visitKey(key, length, end)) return false;
      key += length;
    }
    return true;
  }

  #visitItems(at: number, end: number): boolean {
    const items = this.#items;
    this.#command.offset = at;
    this.#command.length = end - at;
    if (!items.open(this.#command, true)) return false;
    items.rewind();
    while (items.next()) {
      const { kind } = items;
      if (isReadingKind(kind)) continue;
      const hasTarget = kind === ITEM_COPY || kind === ITEM_MOVE;
      if (hasTarget ? !this.#visitKey(4 * items.valueAt, items.valueLength, end) : !writesOneKey(kind)) return false;
      if (!this.#visitKey(4 * items.keyAt, items.keyLength, end)) return false;
    }
    return true;
  }

  #visitKey(at: number, length: number, end: number): boolean {
    const { bytes } = this.#command;
    if (at + length > end) return false;
    if (bytes[at] === RESERVED_KEY_BYTE && bytes[at + RESERVED_BYTES - 1] < OWN_KINDS_END) return false;
    this.#onKey(bytes, at, length);
    return true;
  }
}

function writesOneKey(kind: number): boolean {
  if (kind === ITEM_PUT || kind === ITEM_DELETE || kind === ITEM_TOUCH || kind === ITEM_INCREMENT) return true;
  return kind === ITEM_TAKE || kind === ITEM_SPLICE || kind === ITEM_ADD || kind === ITEM_STAMP;
}
