/**
 * Finds the keys that a kv command may write, without applying it. It names too many rather than too few: both branches
 * of a transaction, and the keys of a duplicate. What time changes is left to machine/kv/unapplied-slots.
 * @hot
 */
import { type CommandCursor, commandCursor, isSingleKey } from '../../wire/kv/cursor.ts';
import { isReadingKind } from '../../wire/kv/encode.ts';
import {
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
  KV_PUTS,
  RESERVED_BYTES,
} from '../../wire/kv/layout.ts';

/** The first byte of the machine's own keys and of those of the recipes. */
export const RESERVED_KEY_BYTE = 0xff;
/** The kinds of the machine's own keys lie below this byte. Writing one, such as a lease, can change any other key. */
const OWN_KINDS_END = 0x20;

export type KeyVisitor = (bytes: Uint8Array, at: number, length: number) => void;

export class WrittenKeys {
  readonly #onKey: KeyVisitor;

  constructor(onKey: KeyVisitor) {
    this.#onKey = onKey;
  }

  /** Visits the keys of the command in the bytes [at, end). Returns false if the command may also write other keys. */
  visit(bytes: Uint8Array, at: number, end: number): boolean {
    return commandCursor.walk(bytes, at, end, this.#visitCommands);
  }

  readonly #visitCommands = (cursor: CommandCursor): boolean => {
    while (cursor.nextCommand()) if (cursor.isMalformed || !this.#visitCommand(cursor)) return false;
    return true;
  };

  #visitCommand(cursor: CommandCursor): boolean {
    const { bytes, op } = cursor;
    if (isSingleKey(op)) return this.#visitKey(bytes, cursor.keyAt, cursor.keyLength);
    if (op !== KV_ATOMIC && op !== KV_PUTS) return false;
    while (cursor.nextItem()) {
      const { kind } = cursor;
      if (isReadingKind(kind)) continue;
      const hasTarget = kind === ITEM_COPY || kind === ITEM_MOVE;
      if (hasTarget ? !this.#visitKey(bytes, cursor.valueAt, cursor.valueLength) : !writesOneKey(kind)) return false;
      if (!this.#visitKey(bytes, cursor.keyAt, cursor.keyLength)) return false;
    }
    return !cursor.isMalformed;
  }

  #visitKey(bytes: Uint8Array, at: number, length: number): boolean {
    if (bytes[at] === RESERVED_KEY_BYTE && bytes[at + RESERVED_BYTES - 1] < OWN_KINDS_END) return false;
    this.#onKey(bytes, at, length);
    return true;
  }
}

function writesOneKey(kind: number): boolean {
  if (kind === ITEM_PUT || kind === ITEM_DELETE || kind === ITEM_TOUCH || kind === ITEM_INCREMENT) return true;
  return kind === ITEM_TAKE || kind === ITEM_SPLICE || kind === ITEM_ADD || kind === ITEM_STAMP;
}
