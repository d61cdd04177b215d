/**
 * Encodes the values of a `state: 'store'` machine as JSON, and rejects values that would not come back unchanged from
 * JSON.
 */
import { copyBytes } from '../api/calls.ts';
import { json } from '../api/codecs.ts';
import { refuseJsonLoss } from '../api/json-loss.ts';
import { writeSmallJson } from '../api/small-json.ts';
import { SHORT_LENGTH } from '../base/utf8.ts';

/**
 * Returns the UTF-8 bytes of the value's JSON text. As a shortcut, a 32-bit integer is returned as a number, which the
 * caller later formats with `writeInteger`.
 */
export function storedJson(value: unknown): Uint8Array | number {
  if (typeof value === 'number' && (value | 0) === value) return value | 0;
  const small = writeSmallJson(value);
  // A longer `Uint8Array` would be allocated outside the heap, which costs far more than a part of the `Buffer` pool.
  if (small !== undefined) return small.length > SHORT_LENGTH ? Buffer.from(small) : copyBytes(small, 0, small.length);
  const text = JSON.stringify(value) as string | undefined;
  // JSON cannot represent this value, so call the codec, which throws its usual error.
  if (text === undefined) return json.encode(value);
  refuseJsonLoss(value, 'The value');
  return Buffer.from(text);
}
