/**
 * String-based equivalents of the codecs `text` and `json`. They let a value be written directly into a command without
 * an intermediate byte array. The two codecs are recognized by the identity of their functions, so a codec that
 * overrides `encode` or `decode` has no string-based equivalent.
 */
import { encodeUtf8 } from '../../base/utf8.ts';
import { type Codec, decodeNamed, json, jsonText, text } from './codecs.ts';

export interface TextForm {
  /**
   * Converts a value to the string that the codec would store. Returns undefined if the codec rejects the value; the
   * caller then calls the codec's `encode`, which throws the proper error.
   */
  toText(value: unknown): string | undefined;
  fromText(stored: string): unknown;
}

const TEXT: TextForm = {
  toText: (value) => (typeof value === 'string' && value.isWellFormed() ? value : undefined),
  fromText: (stored) => stored,
};

const JSON_TEXT: TextForm = {
  toText(value) {
    try {
      return jsonText(value);
    } catch {
      return undefined;
    }
  },
  fromText(stored) {
    try {
      return JSON.parse(stored);
    } catch {
      // Fall back to the `json` codec, which either skips a leading byte order mark or throws the proper SynodError.
      return decodeNamed(json, encodeUtf8(stored), 'the stored value');
    }
  },
};

export function textFormOf({ encode, decode }: Codec<unknown>): TextForm | undefined {
  if (encode === text.encode && decode === text.decode) return TEXT;
  return encode === json.encode && decode === json.decode ? JSON_TEXT : undefined;
}
