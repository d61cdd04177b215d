/**
 * Keeps an image that passes between two threads and may exceed the memory. Its first chunks stay in shared memory, and the
 * others go to a scratch file. As with a pager, what cannot be written stays in memory.
 */
import { crc32 } from 'node:zlib';
import { SynodError } from '../base/errors.ts';
import type { ScratchFile } from '../platform/scratch-file.ts';
import { NOT_RESTORED } from '../wire/kv/restore-format.ts';

/** A chunk, or its place in the file. */
export type SpooledChunk = Uint8Array | { position: number; length: number; checksum: number };

export class ImageSpool {
  readonly chunks: SpooledChunk[] = [];
  readonly #file: ScratchFile;
  #roomBytes: number;
  #end = 0;

  /** It overwrites the file from its start, once the image exceeds `memoryBytes`. */
  constructor(file: ScratchFile, memoryBytes: number) {
    this.#file = file;
    this.#roomBytes = memoryBytes;
  }

  /** Appends a copy of `chunk`. */
  add(chunk: Uint8Array): void {
    this.#roomBytes -= chunk.length;
    if (this.#roomBytes < 0 && this.#write(chunk)) return;
    const shared = new Uint8Array(new SharedArrayBuffer(chunk.length));
    shared.set(chunk);
    this.chunks.push(shared);
  }

  #write(chunk: Uint8Array): boolean {
    try {
      this.#file.write(chunk, chunk.length, this.#end);
    } catch {
      // reason: the temporary folder may be full or read-only, and the memory may still suffice.
      return false;
    }
    this.chunks.push({ position: this.#end, length: chunk.length, checksum: crc32(chunk) });
    this.#end += chunk.length;
    return true;
  }
}

/** Yields the chunks of a spooled image. Each stays valid. */
export function* readSpooled(file: ScratchFile, chunks: readonly SpooledChunk[]): Generator<Uint8Array> {
  for (const chunk of chunks) yield 'position' in chunk ? read(file, chunk) : chunk;
}

function read(file: ScratchFile, { position, length, checksum }: Exclude<SpooledChunk, Uint8Array>): Uint8Array {
  const bytes = new Uint8Array(length);
  try {
    file.read(bytes, length, position);
    if (crc32(bytes) !== checksum) throw new Error('a checksum is wrong');
    return bytes;
  } catch (cause) {
    const text = `A temporary file cannot be read (${(cause as Error).message}). Check the disk of TMPDIR. ${NOT_RESTORED}`;
    throw new SynodError('ERR_SYNOD_DIRECTORY', text, { cause });
  }
}
