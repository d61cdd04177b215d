/** Encodes the values of a store-backed machine as JSON, and refuses those that JSON would silently change. */
import { copyBytes } from '../api/calls.ts';
import { json } from '../api/codecs.ts';
import { writeSmallJson } from '../api/small-json.ts';
import { encodeUtf8 } from '../base/utf8.ts';

/** Returns the UTF-8 bytes of the JSON text. A 32-bit integer is returned as it is, to be written by `writeInteger`. */
export function storedJson(value: unknown): Uint8Array | number {
  if (typeof value === 'number' && (value | 0) === value) return value | 0;
  const small = writeSmallJson(value);
  if (small !== undefined) return copyBytes(small, 0, small.length);
  const text = JSON.stringify(value) as string | undefined;
  // The codec throws its usual error.
  if (text === undefined) return json.encode(value);
  refuseLossy(value);
  return encodeUtf8(text);
}

/** `value` has no cycle, because `JSON.stringify` has accepted it. */
function refuseLossy(value: unknown): void {
  if (typeof value === 'number' && !Number.isFinite(value))
    throw new TypeError(`The value contains ${value}, which JSON would store as null.`);
  if (typeof value !== 'object' || value === null) return;
  if (value instanceof Map || value instanceof Set || value instanceof Promise || ArrayBuffer.isView(value))
    throw new TypeError(
      `The value contains a ${value.constructor.name}, which JSON cannot store. Convert it, or give the machine the codec \`structured\`.`,
    );
  if (typeof (value as { toJSON?: unknown }).toJSON === 'function') return;
  if (Array.isArray(value)) for (const item of value) refuseLossy(item);
  else for (const name in value) refuseLossy((value as Record<string, unknown>)[name]);
}
