/**
 * Reads the kv part of an old shard's snapshot: first its header, and then its keys in chunks
 * (wire/kv/layout).
 */

import { assert } from '../../base/assert.ts';
import { fromWords, highWord } from '../../base/bits.ts';
import { emptyCommand, emptyReply } from '../../machine/command-batch.ts';
import { DUMP_VERSION, KvMachine } from '../../machine/kv/machine.ts';
import { encodeUpgrade } from '../../wire/kv/encode.ts';
import { IMAGE_VERSION, IMAGE_VERSION_LATEST } from '../../wire/kv/layout.ts';
import { KV_REPLY_BYTES } from '../../wire/kv/single-key.ts';

export interface KvHead {
  version: number;
  revision: number;
  /** The offset in milliseconds that converts the shard's replicated clock (its log time) to wall-clock time. */
  calendarOffset: number;
  keys: number;
}

export function nextChunk(chunks: Iterator<Uint8Array>): Uint8Array {
  const { value, done } = chunks.next();
  assert(done !== true, 'a snapshot image must have all its chunks');
  return value as Uint8Array;
}

export const wordsOf = (chunk: Uint8Array): Int32Array =>
  new Int32Array(chunk.buffer, chunk.byteOffset, chunk.length >> 2);

/**
 * Reads a serialized kv state up to its first key, yielding regularly. Returns the header and an iterator over the
 * chunks of keys. `first` is the state's first chunk, which the caller has already taken from `rest`.
 */
export function* openKvImage(
  first: Uint8Array,
  rest: Iterator<Uint8Array>,
): Generator<void, { head: KvHead; chunks: Iterator<Uint8Array> }> {
  const words = wordsOf(new Uint8Array(first));
  const [version] = words;
  if (version === DUMP_VERSION) {
    const upgraded = yield* upgradeDump(first, rest);
    return yield* openKvImage(nextChunk(upgraded), upgraded);
  }
  assert(version >= IMAGE_VERSION && version <= IMAGE_VERSION_LATEST, 'a kv image must have a known version');
  // Skip the change history that watches use. It cannot be merged, because the revisions of different shards have no
  // common order.
  for (let left = words[6]; left > 0;) left -= nextChunk(rest).length;
  return { head: readKvHead(words), chunks: rest };
}

export function readKvHead(words: Int32Array): KvHead {
  const revision = fromWords(words[2], words[3]);
  return {
    version: words[0],
    revision,
    calendarOffset: fromWords(words[1], words[7]),
    keys: fromWords(words[8], words[9]),
  };
}

/** Returns the first chunk of an image without history. */
export function encodeKvHead({ version, revision, calendarOffset: offset, keys }: KvHead): Uint8Array {
  const revisions = [revision, highWord(revision), revision, highWord(revision)];
  return new Uint8Array(Int32Array.of(version, offset, ...revisions, 0, highWord(offset), keys, highWord(keys)).buffer);
}

/**
 * Converts a snapshot in the oldest kv format, a raw memory dump, to the format that is sorted by key. It loads the
 * dump into a temporary machine, upgrades that machine and serializes it again.
 */
function* upgradeDump(first: Uint8Array, rest: Iterator<Uint8Array>): Generator<void, Iterator<Uint8Array>> {
  const machine = new KvMachine();
  function* dump(): Generator<Uint8Array> {
    yield first;
    for (;;) yield nextChunk(rest);
  }
  yield* machine.restore(copies(dump()));
  const bytes = new Uint8Array(encodeUpgrade());
  const command = { ...emptyCommand(), bytes, words: wordsOf(bytes), length: bytes.length };
  machine.apply(command, emptyReply(new Uint8Array(KV_REPLY_BYTES)));
  return machine.snapshot()[Symbol.iterator]();
}

/** Yields a copy of each chunk, because a machine may keep the chunks from which it restores. */
function* copies(chunks: Iterable<Uint8Array>): Generator<Uint8Array> {
  for (const chunk of chunks) yield chunk.slice();
}
