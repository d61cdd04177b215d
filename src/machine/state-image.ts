/**
 * The snapshot image of a plain state.
 *
 *   codec's bytes                 a custom codec, or a state that the built-in codec keeps exactly
 *   MARK | v8.serialize(state)    every other state; the mark is a chunk of its own
 *
 * The first form is preferred because earlier releases can read it during a rolling upgrade.
 */
import { deserialize, serialize } from 'node:v8';
import { type Codec, json } from '../api/codecs.ts';
import { structured } from '../api/structured-codec.ts';

const MARK = new TextEncoder().encode('\0synod.state.v8\0');
const CHUNK_BYTES = 1 << 18;

/** What a state needs from its image, in ascending order. */
const JSON_VALUES = 0;
const STRUCTURED_VALUES = 1;
const CLONED_VALUES = 2;

/** Walks a state and returns the format that keeps it. Throws if no format does. */
function formatNeeded(state: unknown): number {
  const seen = new Set<object>();
  const pending: object[] = [];
  let needed = JSON_VALUES;
  const need = (format: number): void => {
    needed = Math.max(needed, format);
  };
  const visit = (value: unknown): void => {
    if (typeof value === 'string' || typeof value === 'boolean' || value === null) return;
    if (typeof value === 'function' || typeof value === 'symbol') throw unstorable(`a ${typeof value}`);
    if (typeof value !== 'object') {
      if (!Number.isFinite(value) || Object.is(value, -0)) need(STRUCTURED_VALUES);
    } else if (seen.size === seen.add(value).size) need(CLONED_VALUES);
    else pending.push(value);
  };
  visit(state);
  for (let value = pending.pop(); value !== undefined; value = pending.pop()) {
    const prototype: unknown = Object.getPrototypeOf(value);
    if (prototype === Object.prototype || prototype === null) Object.values(value).forEach(visit);
    else if (prototype === Array.prototype) for (const item of value as unknown[]) visit(item);
    else if (prototype === Map.prototype || prototype === Set.prototype) {
      need(STRUCTURED_VALUES);
      (value as Map<unknown, unknown>).forEach(visit);
      if (value instanceof Map) for (const key of value.keys()) visit(key);
    } else if (prototype === Date.prototype || prototype === Uint8Array.prototype) need(STRUCTURED_VALUES);
    else if (ArrayBuffer.isView(value) || value instanceof ArrayBuffer || value instanceof RegExp) need(CLONED_VALUES);
    else throw unstorable(`an instance of ${value.constructor?.name}`);
  }
  return needed;
}

function unstorable(what: string): Error {
  return new Error(
    `the state contains ${what}, which a snapshot cannot restore. Use plain objects, arrays, Map, Set, Date, bigint and typed arrays, or give the machine a codec`,
  );
}

export const isBuiltinCodec = (codec: Codec<unknown>): boolean => codec === json || codec === structured;

/** Returns why `state` would not survive a snapshot, or undefined if it would. */
export function stateProblem(state: unknown, codec: Codec<unknown>): string | undefined {
  try {
    if (isBuiltinCodec(codec)) formatNeeded(state);
    return undefined;
  } catch (error) {
    return (error as Error).message;
  }
}

/** `prefersSpeed` selects the V8 format over the much slower `structured` codec. */
export function encodeState(state: unknown, codec: Codec<unknown>, prefersSpeed: boolean): Uint8Array[] {
  const kept = codec === structured && !prefersSpeed ? STRUCTURED_VALUES : JSON_VALUES;
  const usesCodec = !isBuiltinCodec(codec) || formatNeeded(state) <= kept;
  return usesCodec ? inChunks(codec.encode(state)) : [MARK, ...inChunks(serialize(state))];
}

export function inChunks(image: Uint8Array): Uint8Array[] {
  const chunks: Uint8Array[] = [];
  for (let at = 0; at === 0 || at < image.length; at += CHUNK_BYTES)
    chunks.push(
      new Uint8Array(image.buffer as ArrayBuffer, image.byteOffset + at, Math.min(CHUNK_BYTES, image.length - at)),
    );
  return chunks;
}

export function decodeState(image: Iterable<Uint8Array>, codec: Codec<unknown>): unknown {
  const chunks = Array.from(image, (chunk) => new Uint8Array(chunk));
  const isCloned = chunks.length > 1 && Buffer.compare(chunks[0], MARK) === 0;
  if (!isCloned) return codec.decode(new Uint8Array(Buffer.concat(chunks)));
  // Restored typed arrays are views into the input, so it must not be memory of the shared Buffer pool.
  return deserialize(new Uint8Array(Buffer.concat(chunks.slice(1))));
}
