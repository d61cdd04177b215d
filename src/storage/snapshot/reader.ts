/** Reads a shard's snapshots from outside its worker, either from files or from the memory that the worker shares. */
import { setImmediate as turn } from 'node:timers/promises';
import type { GroupId, Slot } from '../../base/types.ts';
import type { ImageMemory } from '../../platform/memory/volatile-memory.ts';
import { listSnapshots, openSnapshotFile, snapshotPath } from './file-store.ts';
import { type Crc, type SnapshotSource, SnapshotVerifier } from './format.ts';
import { MemorySnapshotStore } from './memory-store.ts';

/** The size of the parts in which a snapshot is read. */
const PART_BYTES = 1 << 20;

export interface OpenImage {
  readonly slot: Slot;
  readonly source: SnapshotSource;
  close(): Promise<void>;
}

export interface SnapshotReader {
  /** Opens the newest snapshot if its slot is at least `from`, and otherwise returns undefined. */
  open(from: Slot): Promise<OpenImage | undefined>;
}

/**
 * Returns a reader for the snapshot files in `directory`. It needs no coordination with the worker, because a published
 * file never changes, and an open file stays readable even if it is deleted.
 */
export function fileSnapshotReader(directory: string): SnapshotReader {
  return {
    async open(from) {
      const slot = listSnapshots(directory).at(-1) ?? 0;
      if (slot === 0 || slot < from) return undefined;
      try {
        const source = openSnapshotFile(snapshotPath(directory, slot));
        return { slot, source, close: async () => source.close() };
      } catch (error) {
        return gone(error);
      }
    },
  };
}

/**
 * Ignores ENOENT and rethrows other errors. A snapshot file may be deleted just after it was listed, when a newer
 * snapshot replaces it.
 */
function gone(error: unknown): undefined {
  if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
}

/**
 * Returns a reader for snapshots that are kept in shared memory. The worker may overwrite a snapshot's buffer during a
 * read, so the reader copies the snapshot and returns the copy only if its checksums match.
 */
export function memorySnapshotReader(memory: ImageMemory, clusterId: number, group: GroupId, crc: Crc): SnapshotReader {
  return {
    async open(from) {
      const images = new MemorySnapshotStore(memory, clusterId, group, crc);
      const slot = images.list().at(-1) ?? 0;
      if (slot === 0 || slot < from) return undefined;
      const copy = await copyImage(images, { clusterId, group, watermark: slot }, crc).catch(() => undefined);
      if (copy === undefined) return undefined;
      const read: SnapshotSource['read'] = (at, target, size) => target.set(copy.subarray(at, at + size));
      return { slot, source: { size: copy.length, read }, close: async () => {} };
    },
  };
}

async function copyImage(
  images: MemorySnapshotStore,
  name: { clusterId: number; group: GroupId; watermark: Slot },
  crc: Crc,
): Promise<Uint8Array> {
  const source = images.open(name.watermark);
  const copy = new Uint8Array(source.size);
  const read = (offset: number, target: Uint8Array, size: number): void =>
    target.set(copy.subarray(offset, offset + size));
  const verifier = new SnapshotVerifier(read, name, crc);
  try {
    for (let at = 0; at < copy.length; at += PART_BYTES) {
      const size = Math.min(PART_BYTES, copy.length - at);
      source.read(at, copy.subarray(at, at + size), size);
      verifier.advance(at + size);
      await turn();
    }
    verifier.finish(copy.length);
    return copy;
  } finally {
    verifier.close();
    source.close();
  }
}
