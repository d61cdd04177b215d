/**
 * String-based equivalents of the codecs `text`, `json` and `json.of`. They let a value be written directly into a command
 * without an intermediate byte array. The codecs are recognized by the identity of their functions, so a codec that
 * overrides `encode` or `decode` has no string-based equivalent.
 */
import { encodeUtf8 } from '../../base/utf8.ts';
import { type Codec, decodeNamed, type JsonSteps, json, jsonText, schemaSteps, text } from './codecs.ts';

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

function jsonForm({ codec, write, check }: JsonSteps): TextForm {
  return {
    toText(value) {
      try {
        return write(value);
      } catch {
        return undefined;
      }
    },
    fromText(stored) {
      try {
        return check(JSON.parse(stored));
      } catch {
        // Fall back to the codec, which either skips a leading byte order mark or throws the proper SynodError.
        return decodeNamed(codec, encodeUtf8(stored), 'the stored value');
      }
    },
  };
}

const JSON_TEXT = jsonForm({ codec: json, write: jsonText, check: (parsed) => parsed });
const schemaForms = new WeakMap<JsonSteps, TextForm>();

export function textFormOf({ encode, decode }: Codec<unknown>): TextForm | undefined {
  if (encode === text.encode && decode === text.decode) return TEXT;
  if (encode === json.encode && decode === json.decode) return JSON_TEXT;
  const steps = schemaSteps.get(encode);
  if (steps === undefined || steps.codec.decode !== decode) return undefined;
  if (!schemaForms.has(steps)) schemaForms.set(steps, jsonForm(steps));
  return schemaForms.get(steps);
}
