/** A temporary file without a name. It is never synced, and the system frees it when it is closed or its process ends. */
import { closeSync, mkdirSync, openSync, readSync, rmSync, writeSync } from 'node:fs';
import { join } from 'node:path';

/** The folder of the scratch files, among a replica's snapshots. It stays empty, and shows that records have left the memory. */
export const COLD_FOLDER = 'cold';

/** The pager's port to the disk. A simulator replaces it, and so owns its latency, errors and space. */
export interface ScratchFile {
  /** Fills the first `length` bytes of `target`, or throws. */
  read(target: Uint8Array, length: number, position: number): void;
  /** Stores the first `length` bytes of `source`, or throws. */
  write(source: Uint8Array, length: number, position: number): void;
  /** Returns monotonic milliseconds, which include the time that the other calls have taken. */
  nowMs(): number;
  close(): void;
}

export class DiskScratchFile implements ScratchFile {
  readonly #directory: string;
  readonly #name: string;
  /** It is -1 until the first write. */
  #descriptor: number;

  /**
   * No other file may get the same `name` in `directory` at the same time. The first write creates that folder. With the
   * `descriptor` of another thread's file, it uses that file, and must not close it.
   */
  constructor(directory: string, name: string, descriptor = -1) {
    this.#descriptor = descriptor;
    this.#directory = directory;
    this.#name = name;
  }

  get descriptor(): number {
    return this.#descriptor;
  }

  #open(): void {
    const path = join(this.#directory, this.#name);
    mkdirSync(this.#directory, { recursive: true, mode: 0o700 });
    this.#descriptor = openSync(path, 'w+', 0o600);
    rmSync(path);
  }

  read(target: Uint8Array, length: number, position: number): void {
    for (let at = 0; at < length;) {
      const count = readSync(this.#descriptor, target, at, length - at, position + at);
      if (count === 0) throw new Error('the file ends early');
      at += count;
    }
  }

  write(source: Uint8Array, length: number, position: number): void {
    if (this.#descriptor < 0) this.#open();
    for (let at = 0; at < length;) at += writeSync(this.#descriptor, source, at, length - at, position + at);
  }

  nowMs(): number {
    return performance.now();
  }

  close(): void {
    if (this.#descriptor >= 0) closeSync(this.#descriptor);
    this.#descriptor = -1;
  }
}
