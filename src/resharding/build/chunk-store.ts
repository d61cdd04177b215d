/**
 * Keeps the records that resharding holds in memory in a few large buffers. `malloc` would keep small buffers after
 * they are freed, so the process would still hold these copies while the workers load theirs.
 */
import { addressSpaceLimit, checkRoomForBuffers } from '../../platform/address-space.ts';

/** A small state needs only the first buffer. */
const FIRST_BYTES = 2 ** 20;
/** Above 32 MiB, glibc always maps an allocation by itself, and returns it to the system when it is freed. */
const BUFFER_BYTES = 40 * 2 ** 20;

export class ChunkStore {
  #buffer = new Uint8Array(0);
  #end = 0;

  /** Returns a copy of `chunk` that starts at a multiple of four bytes. */
  keep(chunk: Uint8Array): Uint8Array {
    if (this.#end + chunk.length > this.#buffer.length) {
      const bytes = Math.max(chunk.length, this.#end === 0 ? FIRST_BYTES : BUFFER_BYTES);
      if (bytes > FIRST_BYTES) checkRoomForBuffers(bytes, addressSpaceLimit());
      this.#buffer = new Uint8Array(bytes);
      this.#end = 0;
    }
    const copy = this.#buffer.subarray(this.#end, this.#end + chunk.length);
    copy.set(chunk);
    this.#end += 4 * Math.ceil(chunk.length / 4);
    return copy;
  }
}
