/**
 * Edits of a snapshot's chunks. Resharding writes its snapshots while the old shards still change, and appends what has
 * changed as edits (format.ts). Readers see only the result.
 *
 *   edit   CHUNK │ OFFSET │ REMOVED bytes │ INSERTED bytes │ those bytes, padded to a multiple of 4
 */
import { align, doubled } from '../../base/bits.ts';

/** Edits are sorted by position. An edited chunk may be split before or after an insertion, and is dropped if empty. */
export interface Edit {
  /** The index of a chunk. The index after the last chunk names an empty one. */
  chunk: number;
  offset: number;
  removed: number;
  inserted: Uint8Array;
}

const HEADER_BYTES = 16;
const CHUNK_BYTES = 1 << 16;

/** Packs edits into chunks. A pause may have to write many, so adding one allocates nothing. */
export class EditEncoder {
  #words = new Int32Array(256);
  #end = 0;

  get isFull(): boolean {
    return 4 * this.#end >= CHUNK_BYTES;
  }

  /** The edit inserts `length` bytes, which begin at word `at` of `source`. */
  add(chunk: number, offset: number, removed: number, length: number, source: Int32Array, at: number): void {
    const start = this.#end;
    const count = (length + 3) >> 2;
    this.#end += HEADER_BYTES / 4 + count;
    while (this.#end > this.#words.length) this.#words = doubled(this.#words);
    const words = this.#words;
    words[start] = chunk;
    words[start + 1] = offset;
    words[start + 2] = removed;
    words[start + 3] = length;
    for (let i = 0, to = this.#end - count; i < count; i++) words[to + i] = source[at + i];
  }

  /** The chunk is valid until the next edit is added. */
  take(): Uint8Array {
    const chunk = new Uint8Array(this.#words.buffer, 0, 4 * this.#end);
    this.#end = 0;
    return chunk;
  }
}

/** Packs a few edits into one chunk. */
export function encodeEdits(edits: readonly Edit[]): Uint8Array {
  const encoder = new EditEncoder();
  for (const { chunk, offset, removed, inserted } of edits) {
    const padded = new Uint8Array(align(inserted.length, 4));
    padded.set(inserted);
    encoder.add(chunk, offset, removed, inserted.length, new Int32Array(padded.buffer), 0);
  }
  return encoder.take();
}

export function* decodeEdits(chunks: Iterable<Uint8Array>): Generator<Edit> {
  for (const bytes of chunks) {
    const words = new Int32Array(bytes.buffer, bytes.byteOffset, bytes.length / 4);
    for (let at = 0; at < words.length; at += (HEADER_BYTES + align(words[at + 3], 4)) / 4) {
      const from = 4 * at + HEADER_BYTES;
      yield {
        chunk: words[at],
        offset: words[at + 1],
        removed: words[at + 2],
        inserted: bytes.subarray(from, from + words[at + 3]),
      };
    }
  }
}

export function* applyEdits(chunks: Iterable<Uint8Array>, edits: Iterator<Edit>): Generator<Uint8Array> {
  let edit: Edit | undefined = edits.next().value;
  let index = 0;
  function* piecesOf(chunk: Uint8Array): Generator<Uint8Array> {
    let from = 0;
    for (; edit?.chunk === index; edit = edits.next().value) {
      yield chunk.subarray(from, edit.offset);
      yield edit.inserted;
      from = edit.offset + edit.removed;
    }
    yield chunk.subarray(from);
  }
  for (const chunk of chunks) {
    if (edit?.chunk === index) yield* joined(piecesOf(chunk));
    else yield chunk;
    index += 1;
  }
  yield* joined(piecesOf(new Uint8Array(0)));
}

function* joined(pieces: Iterable<Uint8Array>): Generator<Uint8Array> {
  const pending: Uint8Array[] = [];
  let length = 0;
  const take = (): Uint8Array => {
    const chunk = new Uint8Array(length);
    for (let piece = pending.pop(); piece !== undefined; piece = pending.pop()) {
      length -= piece.length;
      chunk.set(piece, length);
    }
    return chunk;
  };
  for (const piece of pieces) {
    pending.push(piece);
    length += piece.length;
    if (length >= CHUNK_BYTES) yield take();
  }
  if (length > 0) yield take();
}
