/**
 * Encodes the values of a `state: 'store'` machine as JSON, and rejects values that would not come back unchanged from
 * JSON.
 */
import { json } from '../../api/codecs.ts';
import { refuseJsonLoss } from '../../api/json-loss.ts';
import { writeSmallJson } from '../../api/small-json.ts';
import { spareCopy } from '../definition/spare-bytes.ts';

/**
 * Returns the UTF-8 bytes of the value's JSON text. As a shortcut, a 32-bit integer is returned as a number, which the
 * caller later formats with `writeInteger`.
 */
export function storedJson(value: unknown): Uint8Array | number {
  if (typeof value === 'number' && (value | 0) === value) return value | 0;
  const small = writeSmallJson(value);
  if (small !== undefined) return spareCopy(small, 0, small.length);
  const text = JSON.stringify(value) as string | undefined;
  // JSON cannot represent this value, so call the codec, which throws its usual error.
  if (text === undefined) return json.encode(value);
  refuseJsonLoss(value, 'The value');
  return Buffer.from(text);
}
