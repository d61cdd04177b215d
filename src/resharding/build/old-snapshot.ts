/** Reads the snapshots from which resharding builds the new shards. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { Slot } from '../../base/types.ts';
import type { MemberSet } from '../../paxos/member-set.ts';
import { listSnapshots, openSnapshotFile, snapshotPath } from '../../storage/snapshot/file-store.ts';
import { type Crc, readSnapshot, readSnapshotMembers } from '../../storage/snapshot/format.ts';

export type SnapshotAddress = [dataDir: string, clusterId: number, group: number, watermark: Slot];

/** Estimates the size of a replica's state from the newest snapshot of each shard. */
export function storedStateBytes(dataDir: string, shards: number): number {
  return bytesOfSnapshots(Array.from({ length: shards }, (_, group) => new OldSnapshot(dataDir, 0, group)));
}

export function bytesOfSnapshots(snapshots: readonly OldSnapshot[]): number {
  return snapshots.reduce((sum, snapshot) => sum + (snapshot.exists ? snapshot.bytes : 0), 0);
}

/** A snapshot of an old shard in one replica. */
export class OldSnapshot {
  readonly watermark: Slot;
  /** The arguments that open this snapshot on another thread. */
  readonly address: SnapshotAddress;
  readonly #clusterId: number;
  readonly #group: number;
  readonly #path: string;

  /** Without `watermark`, it is the newest snapshot. */
  constructor(dataDir: string, clusterId: number, group: number, watermark?: Slot) {
    const folder = join(dataDir, 'snapshots', `group-${group}`);
    this.watermark = watermark ?? listSnapshots(folder).at(-1) ?? 0;
    this.address = [dataDir, clusterId, group, this.watermark];
    this.#clusterId = clusterId;
    this.#group = group;
    this.#path = snapshotPath(folder, this.watermark);
  }

  get exists(): boolean {
    return existsSync(this.#path);
  }

  get bytes(): number {
    const file = openSnapshotFile(this.#path);
    file.close();
    return file.size;
  }

  /** Undefined if the members have never changed. */
  get members(): MemberSet | undefined {
    const file = openSnapshotFile(this.#path);
    try {
      return readSnapshotMembers(file);
    } finally {
      file.close();
    }
  }

  /** Each chunk is valid only until the next is requested. */
  *use(crc: Crc, work: (chunks: Generator<Uint8Array>) => Generator<void>): Generator<void> {
    const file = openSnapshotFile(this.#path);
    const chunks = readSnapshot(
      file,
      { clusterId: this.#clusterId, group: this.#group, watermark: this.watermark },
      crc,
      true,
    );
    try {
      yield* work(chunks);
    } finally {
      chunks.return(undefined);
      file.close();
    }
  }
}
