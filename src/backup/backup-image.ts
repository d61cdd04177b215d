/** Encodes a shard's state for a backup: as a plain snapshot, without the parts that hold deleted values. */
import { setImmediate as turn } from 'node:timers/promises';
import { release } from '../base/release.ts';
import type { Slot } from '../base/types.ts';
import { encodeImage } from '../capture/snapshot-file.ts';
import { type Crc, readSnapshot, type SnapshotName, snapshotBytes } from '../storage/snapshot/format.ts';
import type { OpenImage } from '../storage/snapshot/reader.ts';
import { DroppedRecords } from './dropped-records.ts';
import { withoutPast } from './rewritten-image.ts';

/** The event loop runs after this many bytes. */
const PART_BYTES = 1 << 20;

export interface BackupImage {
  readonly slot: Slot;
  /** Returns the size of the parts. It must be called before them. */
  measure(): Promise<number>;
  /** Yields the snapshot's bytes in consecutive parts. Call it only once. The caller owns the yielded buffers. */
  parts(): AsyncGenerator<Uint8Array>;
  close(): Promise<void>;
}

export async function* encodeParts(
  name: SnapshotName,
  crc: Crc,
  chunks: Iterable<Uint8Array>,
): AsyncGenerator<Uint8Array> {
  // The blocks gather in one buffer, so that a part is the only garbage. It grows, because a shard may be small.
  let gathered = Buffer.alloc(0);
  const parts: Uint8Array[] = [];
  let bytes = 0;
  const cut = (): void => {
    parts.push(Buffer.from(gathered.subarray(0, bytes)));
    bytes = 0;
  };
  const append = (block: Uint8Array): void => {
    if (bytes + block.length > PART_BYTES) cut();
    if (bytes + block.length > gathered.length) {
      const smaller = gathered;
      gathered = Buffer.allocUnsafe(Math.min(PART_BYTES, 2 * (bytes + block.length)));
      smaller.copy(gathered, 0, 0, bytes);
      release(smaller);
    }
    gathered.set(block, bytes);
    bytes += block.length;
  };
  for (const _step of encodeImage(name, crc, chunks, append)) {
    if (parts.length === 0) continue;
    yield* parts.splice(0);
    await turn();
  }
  cut();
  release(gathered);
  yield* parts;
}

/** Takes over a stored snapshot. `machine` is as in `withoutPast`. */
export function backupImageOf(stored: OpenImage, name: SnapshotName, machine: string, crc: Crc): BackupImage {
  function* chunks(): Generator<Uint8Array> {
    const all = readSnapshot(stored.source, name, crc, true);
    try {
      yield* withoutPast(all, machine);
    } finally {
      all.return(undefined);
    }
  }
  const dropped = new DroppedRecords();
  return {
    slot: stored.slot,
    async measure() {
      const bytes = await measure(dropped.find(chunks()));
      return dropped.isEmpty ? bytes : measure(dropped.omit(chunks()));
    },
    parts: () => encodeParts(name, crc, dropped.omit(chunks())),
    close: stored.close,
  };
}

/** Takes over a stored snapshot with all that a replay of later slots needs, for the archive. */
export function wholeImageOf(stored: OpenImage, name: SnapshotName, crc: Crc): BackupImage {
  const chunks = (): Iterable<Uint8Array> => readSnapshot(stored.source, name, crc, true);
  return {
    slot: stored.slot,
    measure: () => measure(chunks()),
    parts: () => encodeParts(name, crc, chunks()),
    close: stored.close,
  };
}

async function measure(chunks: Iterable<Uint8Array>): Promise<number> {
  const empty = snapshotBytes([]);
  let [bytes, turnedAt] = [empty, 0];
  for (const chunk of chunks) {
    bytes += snapshotBytes([chunk]) - empty;
    if (bytes - turnedAt < PART_BYTES) continue;
    turnedAt = bytes;
    await turn();
  }
  return bytes;
}
