/**
 * Encodes the values of a `state: 'store'` machine as JSON, and rejects values that would not come back unchanged from
 * JSON.
 */

import { json, jsonText } from '../../api/codecs/codecs.ts';
import { refuseJsonLoss } from '../../api/codecs/json-loss.ts';
import { jsonRules } from '../../api/codecs/json-rules.ts';
import { SMALL_JSON_BYTES, writeSmallJson } from '../../api/codecs/small-json.ts';
import { spareCopy } from '../definition/spare-bytes.ts';

/**
 * Returns the UTF-8 bytes of the value's JSON text. As a shortcut, a 32-bit integer is returned as a number, which the
 * caller later formats with `writeInteger`. `wasLong` spares a value that is probably too long the attempt of the small writer.
 */
export function storedJson(value: unknown, wasLong = false): Uint8Array | number {
  if (typeof value === 'number' && (value | 0) === value) return value | 0;
  if (jsonRules.areOld) return storedOldJson(value, wasLong);
  const small = wasLong ? undefined : writeSmallJson(value);
  return small === undefined ? Buffer.from(jsonText(value)) : spareCopy(small, 0, small.length);
}

/** The order of these steps decides which error an old command gets. */
function storedOldJson(value: unknown, wasLong: boolean): Uint8Array {
  const early = wasLong ? (JSON.stringify(value) as string | undefined) : undefined;
  const small = early !== undefined && early.length > SMALL_JSON_BYTES ? undefined : writeSmallJson(value);
  if (small !== undefined) return spareCopy(small, 0, small.length);
  const text = early ?? (JSON.stringify(value) as string | undefined);
  // JSON cannot represent this value, so call the codec, which throws its usual error.
  if (text === undefined) return json.encode(value);
  refuseJsonLoss(value, 'The value');
  return Buffer.from(text);
}
