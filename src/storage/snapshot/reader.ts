/** Reads a shard's snapshots from outside its worker, either from files or from the memory that the worker shares. */
import { readSync } from 'node:fs';
import { open as openFile } from 'node:fs/promises';
import { setImmediate as turn } from 'node:timers/promises';
import { crc32c } from '../../base/crc32c.ts';
import type { GroupId, Slot } from '../../base/types.ts';
import type { ImageMemory } from '../../platform/memory/volatile-memory.ts';
import { listSnapshots, snapshotPath } from './file-store.ts';
import {
  type Crc,
  isEdited,
  readSnapshot,
  readSnapshotMembers,
  readSnapshotName,
  SnapshotEncoder,
  type SnapshotName,
  type SnapshotSource,
  SnapshotVerifier,
} from './format.ts';
import { MemorySnapshotStore } from './memory-store.ts';

/** The size of the parts in which a snapshot is read. */
const PART_BYTES = 1 << 20;

export interface OpenImage {
  readonly slot: Slot;
  readonly bytes: number;
  /** Yields the snapshot's bytes in consecutive parts. Call it only once. The caller owns the yielded buffers. */
  parts(): AsyncGenerator<Uint8Array>;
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
      const file = await openFile(snapshotPath(directory, slot)).catch(gone);
      if (file === undefined) return undefined;
      const { size: bytes } = await file.stat();
      async function* parts(): AsyncGenerator<Uint8Array> {
        for (let at = 0; at < bytes; ) {
          const part = new Uint8Array(Math.min(PART_BYTES, bytes - at));
          const { bytesRead } = await (file as NonNullable<typeof file>).read(part, 0, part.length, at);
          if (bytesRead === 0) throw new Error('a published snapshot became shorter');
          at += bytesRead;
          yield part.subarray(0, bytesRead);
        }
      }
      const close = (): Promise<void> => file.close();
      const source: SnapshotSource = {
        size: bytes,
        read: (at, target, size) => void readSync(file.fd, target, 0, size, at),
      };
      try {
        if (!isEdited(source)) return { slot, bytes, parts, close };
        let plainBytes = 0;
        for await (const { length } of withoutEdits(source)) plainBytes += length;
        return { slot, bytes: plainBytes, parts: () => withoutEdits(source), close };
      } catch (error) {
        await close();
        throw error;
      }
    },
  };
}

/** Encodes an edited snapshot as a plain one, because a backup is restored from a stream. */
async function* withoutEdits(source: SnapshotSource): AsyncGenerator<Uint8Array> {
  const name = readSnapshotName(source) as SnapshotName;
  const blocks: Uint8Array[] = [];
  const encoder = new SnapshotEncoder(name, crc32c, (block) => blocks.push(block.slice()), readSnapshotMembers(source));
  try {
    for (const chunk of readSnapshot(source, name, crc32c, true)) {
      encoder.putWhole(chunk);
      yield* blocks.splice(0);
      await turn();
    }
    encoder.end();
    yield* blocks;
  } finally {
    encoder.close();
  }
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
      async function* parts(): AsyncGenerator<Uint8Array> {
        yield copy as Uint8Array;
      }
      return { slot, bytes: copy.length, parts, close: async () => {} };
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
