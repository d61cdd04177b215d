/** Keeps the value of a call that waits until a node has named its codec, because the caller may change it meanwhile. */
import { type Codec, exactJson, json } from '../api/codecs/codecs.ts';
import { copyPlainJson, isSameJson } from '../api/codecs/json-copy.ts';
import { structured } from '../api/codecs/structured-codec.ts';

/** A value on which the two codecs that a node can name may differ. An error is thrown when its codec is used. */
class Encodings {
  readonly json: () => string;
  readonly structured: () => Uint8Array;

  constructor(value: unknown) {
    this.json = attempt(() => exactJson(value, 'The command or query'));
    this.structured = attempt(() => structured.encode(value));
  }
}

/** Runs `work` now, and returns a function that returns its result or throws its error. */
export function attempt<Result>(work: () => Result): () => Result {
  try {
    const result = work();
    return () => result;
  } catch (error) {
    return () => {
      throw error;
    };
  }
}

export function keepValue(value: unknown): unknown {
  if (typeof value !== 'object') return value;
  try {
    const copy = copyPlainJson(value);
    if (copy !== undefined && isSameJson(copy, value)) return copy;
  } catch {
    // A getter has thrown, which the codec reports.
  }
  return new Encodings(value);
}

/** Returns a value that `codec` encodes as it would have encoded the argument of `keepValue`. */
export function keptFor(codec: Codec<unknown>, kept: unknown): unknown {
  if (!(kept instanceof Encodings)) return kept;
  return codec === json ? JSON.parse(kept.json()) : structured.decode(kept.structured());
}
