/**
 * The folder for the files that a build needs only while it runs. It lies in the staging directory, so whatever deletes
 * a failed or interrupted build deletes it too. Its files are never synced, because no later process reads them.
 */
import { closeSync, openSync, readSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { dataFileMode } from '../../platform/private-files.ts';
import { makeDirectory, unwritable, writeWhole } from '../../storage/datadir/files.ts';
import type { Scratch } from './block-file.ts';

const BUFFER_BYTES = 4 << 20;
/** With less for each shard, the build would spend its time opening files. */
const SHARD_BUFFER_BYTES = 4096;

export class ScratchFolder implements Scratch, Disposable {
  readonly bufferBytes: number;
  readonly path: string;
  /** True once the folder exists. A small build never creates it. */
  isUsed = false;
  /** Only one file is open at a time, because there may be more shards than file descriptors. */
  #open: { name: string; file: number } | undefined;

  /** `shards` is the larger of the two counts. */
  constructor(stage: string, shards: number) {
    this.bufferBytes = Math.max(BUFFER_BYTES, shards * SHARD_BUFFER_BYTES);
    this.path = join(stage, 'scratch');
  }

  append(name: string, bytes: Uint8Array): void {
    try {
      if (!this.isUsed) makeDirectory(this.path);
      this.isUsed = true;
      writeWhole(this.#fileOf(name), bytes);
    } catch (error) {
      throw unwritable(this.path, error);
    }
  }

  read(name: string, offset: number, target: Uint8Array): void {
    const file = this.#fileOf(name);
    for (let done = 0, got = 1; got > 0 && done < target.length; done += got)
      got = readSync(file, target, done, target.length - done, offset + done);
  }

  remove(name: string): void {
    this[Symbol.dispose]();
    rmSync(join(this.path, name));
  }

  /** Deletes the folder. Call it before the stage is used, which must hold only snapshots. */
  delete(): void {
    this[Symbol.dispose]();
    if (this.isUsed) rmSync(this.path, { recursive: true });
  }

  /** Closes the open file. */
  [Symbol.dispose](): void {
    const open = this.#open;
    this.#open = undefined;
    if (open !== undefined) closeSync(open.file);
  }

  #fileOf(name: string): number {
    if (this.#open?.name === name) return this.#open.file;
    this[Symbol.dispose]();
    const path = join(this.path, name);
    this.#open = { name, file: openSync(path, 'a+', dataFileMode(path)) };
    return this.#open.file;
  }
}
