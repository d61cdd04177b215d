/**
 * Maps stored keys and routing keys to the names that a program uses. An owner is a key of the store, a recipe's instance,
 * a routing key of a machine, or a partition. It is written as a letter for its type, followed by binary text.
 *
 *   session:7 ─▶ ksession:7      {ann}balance ─▶ mann      {acme}{order:1}total ─▶ pacme      a job ─▶ rqueue\0mail
 */

import { binaryText } from '../../base/binary-text.ts';
import { textOrHex } from '../../base/valid-utf8.ts';
import { ONCE_KEY, RESERVED_BYTES } from './layout.ts';
import { REDIS_RECIPE } from './reserved-keys.ts';
import { RESERVED_PARKED } from './reserved-kinds.ts';
import type { KeyForm } from './usage-protocol.ts';

const OPENING_BRACE = 0x7b;
const CLOSING_BRACE = 0x7d;
/** The byte of a reserved key that is its kind, or the first letter of its recipe. */
const KIND_AT = RESERVED_BYTES - 1;
const FIRST_RECIPE_BYTE = 0x20;
const PARKED_BYTES = RESERVED_BYTES + 4;
const TYPES: Readonly<Record<string, string>> = { k: 'store', m: 'machine', p: 'partition' };

function isReserved(bytes: Uint8Array, from: number, to: number): boolean {
  for (let i = 0; i < KIND_AT; i++) if (bytes[from + i] !== ONCE_KEY[i]) return false;
  return to - from > KIND_AT;
}

const isParked = (bytes: Uint8Array, from: number, to: number): boolean =>
  isReserved(bytes, from, to) && bytes[from + KIND_AT] === RESERVED_PARKED && to - from > PARKED_BYTES;

/** True if the reserved key at `from` is in a Redis database from 1 on. Each such key is its own owner. */
function isRedisKey(bytes: Uint8Array, from: number): boolean {
  for (let i = 0; i < REDIS_RECIPE.length; i++)
    if (bytes[from + KIND_AT + i] !== REDIS_RECIPE.charCodeAt(i)) return false;
  return true;
}

/** Returns the offset after the first `byte` in `bytes[from, to)`, or `to`. */
function after(byte: number, bytes: Uint8Array, from: number, to: number): number {
  for (let at = from; at < to; at++) if (bytes[at] === byte) return at + 1;
  return to;
}

/** Returns the end of the prefix of the stored key `bytes[from, to)` that names its owner, or `from` for an engine's record. */
export function ownerEnd(bytes: Uint8Array, from: number, to: number, form: KeyForm): number {
  if (bytes[from] === OPENING_BRACE && form.isStoreBacked === true) return after(CLOSING_BRACE, bytes, from, to);
  if (!isReserved(bytes, from, to) || isRedisKey(bytes, from)) return to;
  const at = isParked(bytes, from, to) ? from + PARKED_BYTES : from;
  if (!isReserved(bytes, at, to) || bytes[at + KIND_AT] < FIRST_RECIPE_BYTE) return from;
  return after(0, bytes, after(0, bytes, at + KIND_AT, to), to);
}

/** Returns the owner of a stored key or of a prefix that ends at `ownerEnd`, or undefined for an engine's record. */
export function ownerOfStoredKey(bytes: Uint8Array, from: number, to: number, form: KeyForm): string | undefined {
  const end = ownerEnd(bytes, from, to, form);
  if (end === from) return undefined;
  if (isReserved(bytes, from, end)) {
    const at = from + (isParked(bytes, from, end) ? PARKED_BYTES : 0) + KIND_AT;
    return `r${binaryText(bytes, at, bytes[end - 1] === 0 && !isRedisKey(bytes, from) ? end - 1 : end)}`;
  }
  const isValue = form.isStoreBacked === true && bytes[from] === OPENING_BRACE && bytes[end - 1] === CLOSING_BRACE;
  if (!isValue) return `k${binaryText(bytes, from, end)}`;
  return `${form.isPartitioned === true ? 'p' : 'm'}${binaryText(bytes, from + 1, end - 1)}`;
}

export function ownerOfRoutingKey(bytes: Uint8Array, from: number, to: number, form: KeyForm): string | undefined {
  return form.isPartitioned === true ? ownerOfStoredKey(bytes, from, to, form) : `m${binaryText(bytes, from, to)}`;
}

export function nameOfOwner(owner: string): { type: string; key: string } {
  const shown = (binary: string): string => textOrHex(Buffer.from(binary, 'latin1'));
  if (owner[0] !== 'r') return { type: TYPES[owner[0]], key: shown(owner.slice(1)) };
  const [type, name = '', ...key] = owner.slice(1).split('\0');
  return type === REDIS_RECIPE ? { type: `${type}/${name}`, key: shown(key.join('\0')) } : { type, key: shown(name) };
}
