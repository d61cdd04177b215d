/**
 * Keeps out of a backup what a drop has hidden, and its sweep has yet to remove (machine/kv/dropped-partitions). The
 * records of sweeps sort last, and the number of keys comes first, so that takes three passes over an image from `withoutPast`:
 *
 *   find: the sweeps ─▶ omit: the number of hidden records ─▶ omit: the image without them
 */

import { binaryText } from '../base/binary-text.ts';
import { align, wordAt } from '../base/bits.ts';
import { tagOffsetOf } from '../machine/kv/dropped-partitions.ts';
import { imageParts } from '../replica/apply/image-parts.ts';
import { machineOfImage } from '../replica/apply/machine-version.ts';
import { revisionOf } from '../resharding/build/record-merge.ts';
import { encodeKvHead, imageRecordBytes, readKvHead } from '../wire/kv/image-head.ts';
import { IMAGE_RECORD_BYTES, RESERVED_BYTES } from '../wire/kv/layout.ts';
import { readNumbers } from '../wire/kv/message-format.ts';
import { hasPrefix } from '../wire/kv/partition-format.ts';
import { reservedKey } from '../wire/kv/reserved-keys.ts';
import { RESERVED_SWEEP } from '../wire/kv/reserved-kinds.ts';

const SWEEPS = reservedKey(RESERVED_SWEEP, 0);
const CLOSING_BRACE = 0x7d;

export class DroppedRecords {
  /** The revision of each drop, by its tag. */
  readonly #drops = new Map<string, number>();
  #hiddenCount = 0;

  get isEmpty(): boolean {
    return this.#drops.size === 0;
  }

  /** Yields the image as it is. */
  find(image: Generator<Uint8Array>): Generator<Uint8Array> {
    return editKeys(image, 0, (chunk) => {
      for (let at = 0; at < chunk.length; at += imageRecordBytes(chunk, at)) {
        const [key, length] = [at + IMAGE_RECORD_BYTES, wordAt(chunk, at)];
        if (!hasPrefix(chunk, SWEEPS, key, key + length)) continue;
        const [revision] = readNumbers(chunk, 1, key + align(length, 4));
        this.#drops.set(binaryText(chunk, key + RESERVED_BYTES, key + length), revision);
      }
      return chunk;
    });
  }

  /** Yields the image without the hidden records. Its number of keys is right from the second call on. */
  *omit(image: Generator<Uint8Array>): Generator<Uint8Array> {
    if (this.isEmpty) return yield* image;
    const omitted = this.#hiddenCount;
    this.#hiddenCount = 0;
    yield* editKeys(image, omitted, (chunk) => {
      const bytes = new Uint8Array(chunk);
      const words = new Int32Array(bytes.buffer);
      let length = 0;
      for (let at = 0, end = 0; at < chunk.length; at = end) {
        end = at + imageRecordBytes(chunk, at);
        if (this.#isHidden(bytes, words, at)) this.#hiddenCount += 1;
        else {
          bytes.copyWithin(length, at, end);
          length += end - at;
        }
      }
      return bytes.subarray(0, length);
    });
  }

  #isHidden(bytes: Uint8Array, words: Int32Array, at: number): boolean {
    const [keyAt, length] = [at + IMAGE_RECORD_BYTES, words[at >> 2]];
    const key = bytes.subarray(keyAt + tagOffsetOf(bytes, words, keyAt, length), keyAt + length);
    return revisionOf(words, at >> 2) <= (this.#drops.get(binaryText(key, 0, key.indexOf(CLOSING_BRACE) + 1)) ?? -1);
  }
}

/** Replaces each chunk of a partitioned machine's keys, and lowers their number by `omitted`. */
function* editKeys(
  image: Generator<Uint8Array>,
  omitted: number,
  edit: (chunk: Uint8Array) => Uint8Array,
): Generator<Uint8Array> {
  let isPartitioned = false;
  for (const [part, chunk] of imageParts(image, 'user')) {
    if (part === 'head') isPartitioned = machineOfImage(chunk)?.kind === 'partitioned';
    if (isPartitioned && part === 'records') {
      const edited = edit(chunk);
      if (edited.length > 0) yield edited;
    } else if (part === 'storeHead' && omitted > 0) {
      const head = readKvHead(chunk);
      yield encodeKvHead({ ...head, keys: head.keys - omitted }, head.floor, head.historyBytes);
    } else yield chunk;
  }
}
