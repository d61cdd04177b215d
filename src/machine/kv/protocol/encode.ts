/** Encoders of the commands and queries that an upgraded kv machine takes (machine/kv/protocol/layout); their answers are read in machine/kv/protocol/decode. */
import { highWord } from '../../../base/bits.ts';
import {
  ATOMIC_HEADER_BYTES,
  BESIDE_MARK_BYTES,
  CHECK_EQUALS,
  CHECK_PRESENT,
  CHECK_REVISION,
  ITEM_CLEAR,
  ITEM_DELETE,
  ITEM_GET,
  ITEM_HEADER_BYTES,
  ITEM_INCREMENT,
  ITEM_PUT,
  ITEM_TAKE,
  ITEM_TOUCH,
  KV_ATOMIC,
  KV_HISTORY,
  KV_ONCE,
  KV_RANGE,
  KV_UPGRADE,
  KV_UPGRADE_KEY,
  KV_VERSION,
  ONCE_HEADER_BYTES,
} from './layout.ts';
import { KV_DELETE, KV_GET } from './single-key.ts';

/** One check or operation of a command. */
export interface Item {
  kind: number;
  key: Uint8Array;
  value?: Uint8Array | undefined;
  operand?: number;
  ttl?: number;
}

export const item = {
  revision: (key: Uint8Array, revision: number): Item => ({ kind: CHECK_REVISION, key, operand: revision }),
  present: (key: Uint8Array): Item => ({ kind: CHECK_PRESENT, key }),
  equals: (key: Uint8Array, value: Uint8Array): Item => ({ kind: CHECK_EQUALS, key, value }),
  put: (key: Uint8Array, value: Uint8Array, ttl = 0): Item => ({ kind: ITEM_PUT, key, value, ttl }),
  get: (key: Uint8Array): Item => ({ kind: ITEM_GET, key }),
  delete: (key: Uint8Array): Item => ({ kind: ITEM_DELETE, key }),
  increment: (key: Uint8Array, by: number, ttl = 0): Item => ({ kind: ITEM_INCREMENT, key, operand: by, ttl }),
  /** Only where the key's revision is this one, unless it is 0. */
  touch: (key: Uint8Array, ttl: number, revision = 0): Item => ({ kind: ITEM_TOUCH, key, operand: revision, ttl }),
  clear: (from: Uint8Array, to: Uint8Array): Item => ({ kind: ITEM_CLEAR, key: from, value: to }),
  /** In microseconds: what is taken, and what the allowance holds. */
  take: (key: Uint8Array, costUs: number, holdsUs: number): Item => ({
    kind: ITEM_TAKE,
    key,
    operand: costUs,
    ttl: holdsUs,
  }),
};

const padded = (length: number): number => (length + 3) & ~3;

const encoder = new TextEncoder();

export function encodeUpgrade(): Uint8Array {
  const key = encoder.encode(KV_UPGRADE_KEY);
  const bytes = new Uint8Array(8 + key.length);
  new Int32Array(bytes.buffer).set([KV_UPGRADE | (key.length << 8), KV_VERSION]);
  bytes.set(key, 8);
  return bytes;
}

const UPGRADE = encodeUpgrade();

/** Also where the kv machine is beside another one. Like the machine, it does not look at the length of the key. Callers may pass anything. */
export function isUpgrade(command: Uint8Array): boolean {
  if (!ArrayBuffer.isView(command)) return false;
  const isBeside = command.length === BESIDE_MARK_BYTES + UPGRADE.length;
  if (!isBeside && command.length !== UPGRADE.length) return false;
  const inner = isBeside ? command.subarray(BESIDE_MARK_BYTES) : command;
  return UPGRADE.every((byte, at) => inner[at] === byte || (at > 0 && at < 4));
}

export function encodeAtomic(
  checks: readonly Item[],
  operations: readonly Item[],
  others: readonly Item[] = [],
): Uint8Array {
  const items = [...checks, ...operations, ...others];
  const sizes = items.map(({ key, value }) => ITEM_HEADER_BYTES + padded(key.length) + padded(value?.length ?? 0));
  const bytes = new Uint8Array(sizes.reduce((sum, size) => sum + size, ATOMIC_HEADER_BYTES));
  const words = new Int32Array(bytes.buffer);
  words.set([KV_ATOMIC, checks.length, operations.length, others.length]);
  let at = ATOMIC_HEADER_BYTES;
  items.forEach(({ kind, key, value, operand = 0, ttl = 0 }, i) => {
    const head = [kind | (key.length << 8), value?.length ?? 0, operand, highWord(operand), ttl, highWord(ttl)];
    words.set(head, at / 4);
    bytes.set(key, at + ITEM_HEADER_BYTES);
    if (value !== undefined) bytes.set(value, at + ITEM_HEADER_BYTES + padded(key.length));
    at += sizes[i];
  });
  return bytes;
}

/** Keys in [from, to); `to` empty: to the last one. Flags: RANGE_…; `limit` 0: as many as fit. */
export function encodeRange(from: Uint8Array, to: Uint8Array, limit = 0, flags = 0): Uint8Array {
  const bytes = new Uint8Array(16 + padded(from.length) + padded(to.length));
  new Int32Array(bytes.buffer).set([KV_RANGE | (flags << 8), limit, from.length, to.length]);
  bytes.set(from, 16);
  bytes.set(to, 16 + padded(from.length));
  return bytes;
}

/** Changes after a revision, without the first `skip` of them. */
export function encodeHistory(after: number, skip = 0): Uint8Array {
  return new Uint8Array(Int32Array.of(KV_HISTORY, skip, after, highWord(after)).buffer);
}

/** A command that may arrive twice, under an id of ONCE_ID_BYTES bytes. */
export function encodeOnce(id: Uint8Array, keptMs: number, command: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(ONCE_HEADER_BYTES + command.length);
  new Int32Array(bytes.buffer, 0, 2).set([KV_ONCE, keptMs]);
  bytes.set(id, 8);
  bytes.set(command, ONCE_HEADER_BYTES);
  return bytes;
}

/** False for a get, a deletion, and several of them at once, also where such a command may arrive twice. */
export function mayGrow(command: Uint8Array): boolean {
  const op = command[0];
  if (op === KV_GET || op === KV_DELETE) return false;
  if (op === KV_ONCE) return mayGrow(command.subarray(ONCE_HEADER_BYTES));
  if (op !== KV_ATOMIC || command.length < ATOMIC_HEADER_BYTES) return true;
  const words = new DataView(command.buffer, command.byteOffset, command.length);
  const checks = words.getInt32(4, true);
  const items = checks + words.getInt32(8, true) + words.getInt32(12, true);
  let at = ATOMIC_HEADER_BYTES;
  for (let i = 0; i < items; i++) {
    if (at + ITEM_HEADER_BYTES > command.length) return true;
    const sizes = words.getUint32(at, true);
    const kind = sizes & 0xff;
    if (i >= checks && kind !== ITEM_GET && kind !== ITEM_DELETE && kind !== ITEM_CLEAR) return true;
    at += ITEM_HEADER_BYTES + padded(sizes >>> 8) + padded(words.getUint32(at + 4, true));
  }
  return false;
}
