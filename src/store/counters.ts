/** Keeps counters, which `increment` stores as decimal text, apart from the values of the codec `structured`. */

import { type Codec, json } from '../api/codecs/codecs.ts';
import { structured } from '../api/codecs/structured-codec.ts';
import { SynodError } from '../base/errors.ts';

/**
 * The `structured` codec, extended to read the counters that are stored as decimal text beside its values. A value that
 * starts with '-' or a digit from 1 to 9 is decoded as a number.
 */
export const STRUCTURED_OR_COUNTER: Codec<unknown> = {
  encode: (value) => structured.encode(value),
  decode: (stored) => (/[-1-9]/.test(String.fromCharCode(stored[0])) ? json : structured).decode(stored),
};

/** Refuses a counter under `structured`, because the byte '0' is also its encoding of null. */
export function checkCounter(codec: Codec<unknown>): void {
  if (codec !== STRUCTURED_OR_COUNTER) return;
  throw new SynodError(
    'ERR_SYNOD_CONFIG',
    'increment cannot be used with the codec `structured`, which would read a counter of 0 as null. Use the codec json for counters.',
  );
}
