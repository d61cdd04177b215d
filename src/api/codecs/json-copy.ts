/** Copies ordinary data with the result that encoding and decoding it as JSON would have, but without the text. */
import { isRefusedEmpty } from './json-loss.ts';
import { knownName } from './json-names.ts';
import { addProperty, setProperty } from './small-json.ts';

/** A deeper value may be circular, which the codec reports. */
const DEPTH_MAX = 16;

/** Returns undefined if JSON would change or omit a part of the value. The caller must then use the codec. */
export function copyPlainJson(value: unknown, depth = 0): unknown {
  if (typeof value === 'string' || typeof value === 'boolean' || value === null) return value;
  // The addition turns -0 into 0.
  if (typeof value === 'number') return Number.isFinite(value) ? value + 0 : undefined;
  if (typeof value !== 'object' || depth === DEPTH_MAX || 'toJSON' in value) return undefined;
  if (Array.isArray(value)) return copyArray(value, depth + 1);
  const isPlain = Object.getPrototypeOf(value) === Object.prototype;
  return isPlain ? copyObject(value as Record<string, unknown>, depth + 1) : undefined;
}

function copyArray(array: readonly unknown[], depth: number): unknown {
  if (array.length === 0 && isRefusedEmpty(array)) return undefined;
  const copy: unknown[] = [];
  for (let i = 0; i < array.length; i++) {
    const member = copyPlainJson(array[i], depth);
    if (member === undefined) return undefined;
    copy.push(member);
  }
  return copy;
}

function copyObject(object: Record<string, unknown>, depth: number): unknown {
  const copy: Record<string, unknown> = {};
  let isEmpty = true;
  for (const text in object) {
    // biome-ignore lint/suspicious/noPrototypeBuiltins: reason: V8 removes this form of the check inside for-in
    const value = Object.prototype.hasOwnProperty.call(object, text) ? copyPlainJson(object[text], depth) : undefined;
    if (value === undefined) return undefined;
    // Whether a name is known differs between replicas, so it must not decide between this copy and the codec.
    const name = knownName(text);
    if (name !== undefined) setProperty(copy, name.site, name.text, value);
    else addProperty(copy, text, value);
    isEmpty = false;
  }
  return isEmpty && isRefusedEmpty(object) ? undefined : copy;
}

/** True if a value that `copyPlainJson` accepts has a member that the copy lacks: a symbol's, or a name in an array. */
export function hasUncopied(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return false;
  if (Object.getOwnPropertySymbols(value).length > 0) return true;
  if (Array.isArray(value)) return Object.values(value).length !== value.length || value.some(hasUncopied);
  for (const name in value) if (hasUncopied(value[name as keyof object])) return true;
  return false;
}

/** True if `value` equals `plain`, which `copyPlainJson` accepts, in its prototypes and the order of its members too. */
export function isSameJson(plain: unknown, value: unknown): boolean {
  if (typeof plain !== 'object' || plain === null) return Object.is(plain, value);
  if (typeof value !== 'object' || value === null || 'toJSON' in value) return false;
  if (Array.isArray(plain)) {
    if (!Array.isArray(value) || value.constructor !== plain.constructor || value.length !== plain.length) return false;
    for (let i = 0; i < plain.length; i++) if (!isSameJson(plain[i], value[i])) return false;
    return true;
  }
  if (Object.getPrototypeOf(value) !== Object.prototype) return false;
  const names = Object.keys(plain);
  let count = 0;
  for (const name in value)
    if (names[count++] !== name || !isSameJson(plain[name as keyof object], value[name as keyof object])) return false;
  return count === names.length;
}
