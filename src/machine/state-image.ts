/**
 * Encodes and decodes the snapshot of a `defineMachine` machine whose state is a JavaScript value. A snapshot has one
 * of two forms:
 *
 *   the codec's bytes        if they restore the state exactly, or if only a custom codec can encode it
 *   MARK | binary format     every other state (machine/state-writers); MARK is a fixed first chunk
 *
 * The first form is preferred because earlier releases can read it during a rolling upgrade.
 */
import { isDeepStrictEqual } from 'node:util';
import { type Codec, json } from '../api/codecs.ts';
import { structured } from '../api/structured-codec.ts';
import { readState } from './state-reader.ts';
import { finishSteps, walkState } from './state-walk.ts';
import { BinaryWriter, CHUNK_BYTES, JsonWriter } from './state-writers.ts';

const MARK = new TextEncoder().encode('\0synod.state.1\0');

export interface StateImage {
  chunks: Uint8Array[];
  /** Set if restoring the snapshot will not reproduce the state exactly. The text gives the reason. */
  loss?: string;
}

/** True for `json`, and for `json.of()` without a schema. */
export const isJsonCodec = (codec: Codec<unknown>): boolean =>
  codec.encode === json.encode && codec.decode === json.decode;

export const isBuiltinCodec = (codec: Codec<unknown>): boolean => isJsonCodec(codec) || codec === structured;

/**
 * Encodes `state` for a snapshot, yielding periodically so that a large state does not block the thread. Throws if
 * neither the built-in binary format nor the machine's codec can encode it.
 */
export function* encodeState(state: unknown, codec: Codec<unknown>): Generator<void, StateImage> {
  if (isJsonCodec(codec)) {
    const text = new JsonWriter();
    yield* walkState(state, text);
    if (!text.isDone) return { chunks: text.chunks };
  }
  let binary = new BinaryWriter();
  yield* walkState(state, binary);
  if (binary.sharedBuffers.size > 0) {
    binary = new BinaryWriter(binary.sharedBuffers);
    yield* walkState(state, binary);
  }
  if (binary.unstorable !== undefined) return yield* encodeUnstorable(state, codec, binary.unstorable);
  if (codec === structured && !binary.isExtended) return { chunks: binary.chunks };
  const own = isBuiltinCodec(codec) || binary.hasReferences ? undefined : yield* encodeExactly(state, codec);
  return { chunks: own ?? [MARK, ...binary.chunks] };
}

/** Encodes `state` with the codec and returns the chunks, or undefined if they do not decode to an equal state. */
function* encodeExactly(state: unknown, codec: Codec<unknown>): Generator<void, Uint8Array[] | undefined> {
  try {
    const image = codec.encode(state).slice();
    yield;
    const restored = codec.decode(image.slice());
    yield;
    return isDeepStrictEqual(restored, state) ? inChunks(image) : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Encodes a state that the binary format cannot store, using the machine's codec. A custom codec may preserve the
 * user's classes. JSON turns them into plain objects, as in earlier releases, and the result then reports the loss.
 */
function* encodeUnstorable(state: unknown, codec: Codec<unknown>, what: string): Generator<void, StateImage> {
  const exact = isBuiltinCodec(codec) ? undefined : yield* encodeExactly(state, codec);
  if (exact !== undefined) return { chunks: exact };
  const loss = `the state contains ${what}, which the machine's codec does not restore. Use plain objects, arrays, Map, Set, Date, bigint and typed arrays, or give the machine a codec that does`;
  try {
    return { chunks: inChunks(codec.encode(state)), loss };
  } catch (cause) {
    throw new Error(loss, { cause });
  }
}

/** Returns why `state` would not survive a snapshot, or undefined if it would. */
export function stateProblem(state: unknown, codec: Codec<unknown>): string | undefined {
  try {
    return finishSteps(encodeState(state, codec)).loss;
  } catch (error) {
    return (error as Error).message;
  }
}

function inChunks(image: Uint8Array): Uint8Array[] {
  const chunks: Uint8Array[] = [];
  for (let at = 0; at === 0 || at < image.length; at += CHUNK_BYTES) chunks.push(image.subarray(at, at + CHUNK_BYTES));
  return chunks;
}

/**
 * Decodes a snapshot and returns the state. It yields periodically, so that a large state does not block the thread.
 */
export function* decodeState(image: Iterable<Uint8Array>, codec: Codec<unknown>): Generator<void, unknown> {
  const chunks: Uint8Array[] = [];
  for (const chunk of image) {
    chunks.push(new Uint8Array(chunk));
    yield;
  }
  if (chunks.length > 1 && Buffer.compare(chunks[0], MARK) === 0)
    return yield* readState(Buffer.concat(chunks.slice(1)));
  if (codec === structured) return yield* readState(Buffer.concat(chunks));
  return codec.decode(new Uint8Array(Buffer.concat(chunks)));
}
