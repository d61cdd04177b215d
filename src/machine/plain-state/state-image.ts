/**
 * Encodes and decodes the snapshot of a `defineMachine` machine whose state is a JavaScript value. A snapshot has one
 * of two forms:
 *
 *   MARK | binary format     MARK is a fixed first chunk; the format is that of machine/plain-state/state-writers
 *   the codec's bytes        if only the codec can encode the state; a stored snapshot may have it for any state
 */

import { isDeepStrictEqual } from 'node:util';
import type { Codec } from '../../api/codecs/codecs.ts';
import { structured } from '../../api/codecs/structured-codec.ts';
import { finishSteps } from '../../base/steps.ts';
import { isBuiltinCodec, isJsonCodec } from '../definition/builtin-codecs.ts';
import { readJsonState } from './state-json-reader.ts';
import { readState } from './state-reader.ts';
import { walkState } from './state-walk.ts';
import { ACCESSOR, BinaryWriter, CHUNK_BYTES } from './state-writers.ts';

const MARK = new TextEncoder().encode('\0synod.state.1\0');
/** An image is loaded into one `Buffer`. */
const IMAGE_BYTES_MAX = 2 ** 32 - 1;
/** A longer JSON image is parsed in steps. */
const JSON_PARSE_BYTES_MAX = 1 << 24;

/**
 * Encodes `state` for a snapshot, yielding periodically so that a large state does not block the thread. Throws if
 * neither the built-in binary format nor the machine's codec can encode it in a form that is restored exactly.
 */
export function* encodeState(state: unknown, codec: Codec<unknown>): Generator<void, Uint8Array[]> {
  const image = yield* chooseImage(state, codec);
  const bytes = image.reduce((sum, { length }) => sum + length, 0);
  if (bytes <= IMAGE_BYTES_MAX) return image;
  throw new Error(
    `the state of one shard takes ${bytes} bytes, and the limit is 4 GiB. Use more shards, or state: 'store'`,
  );
}

function* chooseImage(state: unknown, codec: Codec<unknown>): Generator<void, Uint8Array[]> {
  let binary = new BinaryWriter();
  yield* walkState(state, binary);
  if (binary.sharedBuffers.size > 0) {
    binary = new BinaryWriter(binary.sharedBuffers);
    yield* walkState(state, binary);
  }
  const { unstorable, hasAccessor } = binary;
  if (unstorable === undefined) return [MARK, ...binary.chunks];
  // Only a custom codec may preserve the user's classes.
  const exact = isBuiltinCodec(codec) ? undefined : yield* encodeExactly(state, codec, hasAccessor);
  if (exact !== undefined) return exact;
  throw new Error(
    `the state contains ${unstorable}, which the machine's codec does not restore. Use plain objects, arrays, Map, Set, Date, bigint and typed arrays. A machine that has no data yet can also have a codec that does`,
  );
}

/** A codec may reuse its buffer for the next reply, and `slice` of a `Buffer` would not copy it. */
const encodeCopy = (state: unknown, codec: Codec<unknown>): Uint8Array => new Uint8Array(codec.encode(state));

/** Encodes `state` with the codec and returns the chunks, or undefined if they do not decode to an equal state. */
function* encodeExactly(
  state: unknown,
  codec: Codec<unknown>,
  hasAccessor: boolean,
): Generator<void, Uint8Array[] | undefined> {
  try {
    const image = encodeCopy(state, codec);
    yield;
    const restored = codec.decode(image.slice());
    yield;
    if (hasAccessor) {
      // The comparison below would take a constant for the getter that returned it.
      const again = new BinaryWriter();
      yield* walkState(restored, again);
      if (!again.hasAccessor) return undefined;
    }
    return isDeepStrictEqual(restored, state) ? inChunks(image) : undefined;
  } catch {
    return undefined;
  }
}

/** Returns why `state` would not survive a snapshot, or undefined if it would. */
export function stateProblem(state: unknown, codec: Codec<unknown>): string | undefined {
  try {
    finishSteps(encodeState(state, codec));
    return undefined;
  } catch (error) {
    return (error as Error).message;
  }
}

/** True if a result of `stateProblem` is about a getter or setter. */
export const isAccessorProblem = (problem: string): boolean => problem.includes(ACCESSOR);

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
    return yield* readState(Buffer.concat(chunks.splice(1)));
  const bytes = Buffer.concat(chunks.splice(0));
  if (codec === structured) return yield* readState(bytes);
  if (isJsonCodec(codec) && bytes.length > JSON_PARSE_BYTES_MAX) return yield* readJsonState(bytes);
  return codec.decode(new Uint8Array(bytes));
}
