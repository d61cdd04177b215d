/** Compares the replicas of real processes, which `replicas.ts` cannot watch, through their snapshot files. */
import { join } from 'node:path';
import { crc32c } from '../../../../src/base/crc32c.ts';
import type { Node } from '../../../../src/handles/node.ts';
import { SNAPSHOTS } from '../../../../src/storage/datadir/node-metadata.ts';
import { listSnapshots, openSnapshotFile, snapshotFileName } from '../../../../src/storage/snapshot/file-store.ts';
import { readSnapshot, readSnapshotName, type SnapshotName } from '../../../../src/storage/snapshot/format.ts';
import type { Operator } from './operator.ts';
import { hashOfImage } from './replicas.ts';

/** Yields the chunks of a snapshot file. */
export function* chunksOfFile(path: string): Generator<Uint8Array> {
  const source = openSnapshotFile(path);
  try {
    yield* readSnapshot(source, readSnapshotName(source) as SnapshotName, crc32c);
  } finally {
    source.close();
  }
}

const hashOfFile = (path: string): string =>
  hashOfImage(Array.from(chunksOfFile(path), (chunk) => new Uint8Array(chunk)));

/** Stops the calls that each host makes by itself, and requires that all members then store the same state at the same slot. */
export async function compareStoredStates(operator: Operator): Promise<void> {
  const { members, around } = operator;
  if (members.length === 1) return;
  for (const host of members) host.hasClient = false;
  for (const { shard, appliedWatermark } of (members[0].node as Node).status().shards) {
    if (appliedWatermark === 0) continue;
    const folders = members.map(({ paths }) => join(paths.directory, SNAPSHOTS, `group-${shard}`));
    let slot = 0;
    await operator.until(`all members have a snapshot of shard ${shard} at one slot`, () => {
      const newest = folders.map((folder) => listSnapshots(folder).at(-1) ?? 0);
      [slot] = newest;
      if (slot >= appliedWatermark && newest.every((other) => other === slot)) return true;
      for (const { node } of members) node?.snapshot(shard);
      return false;
    });
    const hashes = folders.map((folder) => hashOfFile(join(folder, snapshotFileName(slot))));
    const other = members[hashes.findIndex((hash) => hash !== hashes[0])];
    operator.tally('compared stored states');
    if (other !== undefined)
      around.world.fail(
        `nodes ${members[0].id} and ${other.id} have stored different states: at slot ${slot} of shard ${shard}`,
      );
  }
}
