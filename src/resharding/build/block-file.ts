/**
 * A scratch file of checksummed blocks. Its end stays in a buffer, so a small file never reaches the disk.
 *
 *   block   LENGTH in words | CRC | words
 */
import { crc32 } from 'node:zlib';
import { cannotReshard } from '../refusals.ts';
import { OutputChunk } from './built-records.ts';

/** The files in which a build keeps what would otherwise grow in its memory. */
export interface Scratch {
  /** The memory that each step of the build shares among its buffers. */
  readonly bufferBytes: number;
  append(name: string, bytes: Uint8Array): void;
  /** Fills `target`, or as much of it as the file has. */
  read(name: string, offset: number, target: Uint8Array): void;
  remove(name: string): void;
}

const HEADER_WORDS = 2;

const bytesOf = (words: Int32Array, count: number): Uint8Array =>
  new Uint8Array(words.buffer, words.byteOffset, 4 * count);

export class BlockFile {
  readonly #scratch: Scratch;
  readonly #name: string;
  readonly #bufferBytes: number;
  readonly #header = new Int32Array(HEADER_WORDS);
  readonly #headerBytes = bytesOf(this.#header, HEADER_WORDS);
  #tail = new OutputChunk(0);
  /** The size of the part that is on the disk. */
  storedBytes = 0;

  constructor(scratch: Scratch, name: string, bufferBytes: number) {
    this.#scratch = scratch;
    this.#name = name;
    this.#bufferBytes = bufferBytes;
  }

  /** The offset of the next block. */
  get end(): number {
    return this.storedBytes + 4 * this.#tail.size;
  }

  /** Appends the words of `block`, and empties it. */
  append(block: OutputChunk): void {
    const { words, size } = block;
    this.#header[0] = size;
    this.#header[1] = crc32(block.take());
    this.#tail.append(this.#header, 0, HEADER_WORDS);
    this.#tail.append(words, 0, size);
    if (4 * this.#tail.size < this.#bufferBytes) return;
    const bytes = this.#tail.take();
    this.#scratch.append(this.#name, bytes);
    this.storedBytes += bytes.length;
    this.#tail.shrink(this.#bufferBytes);
  }

  /** Replaces the contents of `block` with the block at `offset`, and returns the offset of the next one. */
  read(offset: number, block: OutputChunk): number {
    const start = offset + 4 * HEADER_WORDS;
    block.size = 0;
    if (offset >= this.storedBytes) {
      const at = (offset - this.storedBytes) / 4;
      block.append(this.#tail.words, at + HEADER_WORDS, this.#tail.words[at]);
      return start + 4 * block.size;
    }
    this.#header[0] = 0;
    this.#scratch.read(this.#name, offset, this.#headerBytes);
    const size = this.#header[0];
    if (size <= 0 || start + 4 * size > this.storedBytes) throw this.#damaged(offset);
    block.resize(size);
    const bytes = bytesOf(block.words, size);
    this.#scratch.read(this.#name, start, bytes);
    if ((crc32(bytes) | 0) !== this.#header[1]) throw this.#damaged(offset);
    return start + bytes.length;
  }

  remove(): void {
    if (this.storedBytes > 0) this.#scratch.remove(this.#name);
    this.storedBytes = 0;
    this.#tail = new OutputChunk(0);
  }

  #damaged(offset: number): Error {
    return cannotReshard(
      `its scratch file ${this.#name} is damaged near byte ${offset}. Check the disk, and try again.`,
    );
  }
}
