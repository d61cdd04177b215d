/**
 * Holds encoded values that neither the caller nor a codec can change. Under the text and JSON codecs such a value
 * is a string, which saves the byte arrays on the way to and from a command. A string stands for its UTF-8 bytes.
 */
import { isDeepStrictEqual } from 'node:util';
import { copyBytes } from '../api/calls.ts';
import { type Codec, noValue } from '../api/codecs/codecs.ts';
import { textFormOf } from '../api/codecs/text-form.ts';
import type { Field } from '../api/staging-buffer.ts';
import { encodeUtf8, readUtf8 } from '../base/utf8.ts';
import { decodeWith, encodeCopy } from './operations.ts';

/** Copies the value `bytes[from, to)` out of a reply. */
export function fieldAt(codec: Codec<unknown>, bytes: Uint8Array, from: number, to: number): Field {
  const text = textFormOf(codec) && readUtf8(bytes, from, to);
  // Invalid UTF-8 is decoded as U+FFFD, so such a string would stand for other bytes.
  return text === undefined || text.includes('\ufffd') ? copyBytes(bytes, from, to - from) : text;
}

export function encodeField(codec: Codec<unknown>, value: unknown): Field {
  return textFormOf(codec)?.toText(value) ?? encodeCopy(codec, value);
}

/** Decodes a copy, because the caller may modify the result and the `bytes` codec returns its input. */
export function decodeField(codec: Codec<unknown>, field: Field): unknown {
  if (typeof field !== 'string') return decodeWith(codec, new Uint8Array(field));
  const form = textFormOf(codec);
  return form === undefined ? decodeWith(codec, encodeUtf8(field)) : form.fromText(field);
}

/**
 * Applies the caller's update function `change` to the stored value, and encodes the result. If the value is unchanged,
 * the stored bytes are reused, because encoding it again would apply a schema's transform a second time.
 */
export function encodeChanged(
  codec: Codec<unknown>,
  stored: Field | undefined,
  change: (value: unknown) => unknown,
): Field {
  const given = stored === undefined ? undefined : decodeField(codec, stored);
  const value = change(given);
  // A codec that can hold `undefined` would replace the value with it, or create the key. Only `put` may store it.
  if (value === undefined)
    throw noValue(
      'The update function returned undefined. Return the new value, or call delete or put. Nothing was written.',
    );
  if (stored === undefined) return encodeField(codec, value);
  // `change` may have modified an object in place.
  const before = typeof given === 'object' && given !== null ? decodeField(codec, stored) : given;
  return isUnchanged(codec, before, value) ? stored : encodeField(codec, value);
}

/** Deep equality ignores private fields and the order within a map, set or object, so the encodings must agree too. */
function isUnchanged(codec: Codec<unknown>, before: unknown, after: unknown): boolean {
  if (!isDeepStrictEqual(before, after)) return false;
  // The output of a schema need not be valid as its input, so encoding it may fail.
  const [one, other] = [before, after].map((value) => unlessThrown(() => encodeCopy(codec, value)));
  // Deep equality also takes any two Temporal values of one class for equal.
  const textOf = (value: unknown) => unlessThrown(() => JSON.stringify(value));
  if (one === undefined && other === undefined) return textOf(before) === textOf(after);
  if (isDeepStrictEqual(one, other)) return true;
  // A schema restores its own order of fields at each read, so a difference counts only if it survives a read.
  const reread = (bytes?: Uint8Array) => bytes && unlessThrown(() => encodeCopy(codec, decodeWith(codec, bytes)));
  const read = reread(one);
  return read !== undefined && isDeepStrictEqual(read, reread(other));
}

function unlessThrown<Result>(work: () => Result): Result | undefined {
  try {
    return work();
  } catch {
    return undefined;
  }
}
