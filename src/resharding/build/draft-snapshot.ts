/** The snapshot file of a new shard that is written before the pause, and edited and named in it. */
import { closeSync, fsyncSync, openSync, renameSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import type { SnapshotHeader } from '../../capture/snapshot-file.ts';
import { dataFileMode, makeDataDirectory } from '../../platform/private-files.ts';
import { syncDirectory } from '../../platform/sync-path.ts';
import { mintId } from '../../storage/datadir/files.ts';
import { snapshotFileName } from '../../storage/snapshot/file-store.ts';
import { type Crc, SnapshotEncoder, startOfBody } from '../../storage/snapshot/format.ts';

/** Syncing much more at once would delay the WAL of the shards that still serve. */
const SYNC_BYTES = 8 << 20;

export class DraftSnapshot {
  readonly #folder: string;
  readonly #path: string;
  readonly #crc: Crc;
  readonly #seed = mintId() | 0;
  #end = startOfBody(this.#seed);

  constructor(stage: string, group: number, crc: Crc) {
    this.#folder = join(stage, `group-${group}`);
    this.#path = join(this.#folder, 'draft');
    this.#crc = crc;
  }

  /** Writes the chunks durably, and passes each of them on. */
  *write(chunks: Iterable<Uint8Array>): Generator<Uint8Array> {
    makeDataDirectory(this.#folder);
    const file = openSync(this.#path, 'w', dataFileMode(this.#path));
    const encoder = new SnapshotEncoder(this.#end, this.#crc, writerAt(file, this.#end.offset));
    try {
      for (const chunk of chunks) {
        encoder.putWhole(chunk);
        yield chunk;
      }
      this.#end = encoder.position;
      fsyncSync(file);
    } finally {
      encoder.close();
      closeSync(file);
    }
  }

  /** Appends the encoded edits (storage/snapshot/edits.ts), and makes the file a durable snapshot. */
  *complete(header: SnapshotHeader, edits: Iterable<Uint8Array>): Generator<void> {
    const file = openSync(this.#path, 'r+');
    const encoder = new SnapshotEncoder(this.#end, this.#crc, writerAt(file, this.#end.offset));
    try {
      for (const chunk of edits) yield encoder.putWhole(chunk);
      encoder.end();
      new SnapshotEncoder(header, this.#crc, writerAt(file, 0), header.members).join(this.#seed, this.#end);
      fsyncSync(file);
    } finally {
      encoder.close();
      closeSync(file);
    }
    renameSync(this.#path, join(this.#folder, snapshotFileName(header.watermark)));
    syncDirectory(this.#folder);
  }
}

function writerAt(file: number, offset: number): (block: Uint8Array) => void {
  let synced = offset;
  return (block) => {
    for (let done = 0; done < block.length;) done += writeSync(file, block, done, block.length - done, offset + done);
    offset += block.length;
    if (offset - synced < SYNC_BYTES) return;
    fsyncSync(file);
    synced = offset;
  };
}
