/**
 * Walks a kv command without applying it. The bytes need not be aligned, and nothing is allocated.
 *
 *   RUN? ─▶ nextCommand: ONCE or IDEMPOTENT? ─▶ the command itself ─▶ nextItem: its checks, operations or puts
 *
 * It checks only that the parts fit together, so the kv machine may still refuse what it yields. The machine accepts no
 * deeper nesting, and the cursor yields such a wrapper as a command.
 * @hot
 */
import { align, wordAt } from '../../base/bits.ts';
import {
  ATOMIC_HEADER_BYTES,
  IDEMPOTENT_HEADER_BYTES,
  ITEM_HEADER_BYTES,
  ITEM_PUT,
  KV_ATOMIC,
  KV_IDEMPOTENT,
  KV_ONCE,
  KV_PUTS,
  KV_RUN,
  ONCE_HEADER_BYTES,
  PUTS_HEADER_BYTES,
  PUTS_KEY_BITS,
  PUTS_MAX,
  RUN_HEADER_BYTES,
} from './layout.ts';
import { KV_INCREMENT, KV_PUT, kvCommandBytes } from './single-key.ts';

const NO_BYTES = new Uint8Array(0);

export const isSingleKey = (op: number): boolean => op >= KV_PUT && op <= KV_INCREMENT;

export class CommandCursor {
  bytes: Uint8Array = NO_BYTES;
  /** True if the commands are those of a RUN. */
  isInRun = false;

  /** The opcode of the current command, or 0 if it is missing. Its bytes are [at, end). */
  op = 0;
  at = 0;
  end = 0;
  /** KV_ONCE or KV_IDEMPOTENT if the command has an id, and otherwise 0. */
  wrapper = 0;
  /** True if the command is missing, or its key or one of the items so far does not fit in it. */
  isMalformed = false;

  /** The KIND of the current item, with its flags. The puts of a PUTS command have ITEM_PUT, and no value or header. */
  kind = 0;
  isCheck = false;
  itemAt = 0;
  /** The key of the current item, or of a single-key command. */
  keyAt = 0;
  keyLength = 0;
  valueAt = 0;
  valueLength = 0;

  #nextCommand = 0;
  #payloadEnd = 0;
  #hasCommand = false;
  #nextItem = 0;
  #itemsLeft = 0;
  #checksLeft = 0;

  /** Returns what `read` makes of the payload `bytes[from, end)`, which has no sidecar mark. `read` must not call this. */
  walk<Result>(bytes: Uint8Array, from: number, end: number, read: (cursor: CommandCursor) => Result): Result {
    this.bytes = bytes;
    this.isInRun = end - from >= RUN_HEADER_BYTES && bytes[from] === KV_RUN;
    this.#nextCommand = this.isInRun ? from + RUN_HEADER_BYTES : from;
    this.#payloadEnd = end;
    this.#hasCommand = !this.isInRun || this.#nextCommand < end;
    const result = read(this);
    // A cursor is long-lived, and must not keep a caller's buffer or a closed lane alive.
    this.bytes = NO_BYTES;
    return result;
  }

  /** Advances to the first or next command. Returns false after the last one. */
  nextCommand(): boolean {
    if (!this.#hasCommand) return false;
    let at = this.#nextCommand;
    let end = this.#payloadEnd;
    this.#hasCommand = false;
    if (this.isInRun) {
      const length = wordAt(this.bytes, at);
      at += 4;
      const fits = length > 0 && length <= end - at;
      end = fits ? at + length : at;
      this.#nextCommand = at + align(length, 4);
      this.#hasCommand = fits && this.#nextCommand < this.#payloadEnd;
    }
    this.#enter(at, end);
    return true;
  }

  #enter(from: number, end: number): void {
    const { bytes } = this;
    const first = from < end ? bytes[from] : 0;
    const at = from + (first === KV_ONCE ? ONCE_HEADER_BYTES : first === KV_IDEMPOTENT ? IDEMPOTENT_HEADER_BYTES : 0);
    const op = at < end ? bytes[at] : 0;
    this.wrapper = at === from ? 0 : first;
    this.op = op;
    this.at = at;
    this.end = end;
    this.#itemsLeft = 0;
    this.isMalformed = op === KV_ATOMIC ? !this.#openAtomic() : op === KV_PUTS ? !this.#openPuts() : op === 0;
    if (!isSingleKey(op)) return;
    this.keyAt = at + kvCommandBytes(op, 0, 0);
    this.keyLength = bytes[at + 1] | (bytes[at + 2] << 8);
    this.isMalformed = this.keyAt + this.keyLength > end;
  }

  #openAtomic(): boolean {
    const { bytes, at } = this;
    const room = this.end - at - ATOMIC_HEADER_BYTES;
    if (room < 0) return false;
    const checks = wordAt(bytes, at + 4);
    const operations = wordAt(bytes, at + 8);
    const others = wordAt(bytes, at + 12);
    if ((checks | operations | others) < 0 || checks > room || operations > room || others > room) return false;
    this.#nextItem = at + ATOMIC_HEADER_BYTES;
    this.#checksLeft = checks;
    this.#itemsLeft = checks + operations + others;
    return this.#itemsLeft > 0 || room === 0;
  }

  #openPuts(): boolean {
    const count = wordAt(this.bytes, this.at + 4);
    const sizes = this.at + PUTS_HEADER_BYTES;
    if (count < 1 || count > PUTS_MAX || sizes + 4 * count > this.end) return false;
    this.#nextItem = sizes;
    this.#itemsLeft = count;
    this.keyAt = sizes + 4 * count;
    this.keyLength = 0;
    this.kind = ITEM_PUT;
    this.isCheck = false;
    return true;
  }

  /** Advances to the next item of an ATOMIC or PUTS command. Returns false after the last one, or if it is malformed. */
  nextItem(): boolean {
    if (this.#itemsLeft === 0) return false;
    this.#itemsLeft -= 1;
    if (this.op === KV_PUTS ? this.#readPut() : this.#readItem()) return true;
    this.isMalformed = true;
    this.#itemsLeft = 0;
    return false;
  }

  #readPut(): boolean {
    this.keyAt += this.keyLength;
    this.keyLength = wordAt(this.bytes, this.#nextItem) & ((1 << PUTS_KEY_BITS) - 1);
    this.#nextItem += 4;
    return this.keyAt + this.keyLength <= this.end;
  }

  #readItem(): boolean {
    const { bytes, end } = this;
    const at = this.#nextItem;
    if (at + ITEM_HEADER_BYTES > end) return false;
    const keyLength = wordAt(bytes, at) >>> 8;
    const valueAt = at + ITEM_HEADER_BYTES + align(keyLength, 4);
    const valueLength = wordAt(bytes, at + 4);
    if (valueLength < 0 || valueLength > end - valueAt) return false;
    this.kind = bytes[at];
    this.isCheck = this.#checksLeft-- > 0;
    this.itemAt = at;
    this.keyAt = at + ITEM_HEADER_BYTES;
    this.keyLength = keyLength;
    this.valueAt = valueAt;
    this.valueLength = valueLength;
    this.#nextItem = valueAt + align(valueLength, 4);
    return this.#itemsLeft > 0 || this.#nextItem === end;
  }
}

/** The cursor that the functions of a thread share. */
export const commandCursor = new CommandCursor();
