/**
 * When a cluster is restored from a backup, one member sends its state to all others. Each of the others moves its own
 * restored snapshots to `spare-snapshots/` and keeps them until the received state is durable. That way no data is
 * deleted if the node is started with a wrong member list and never receives the state.
 */
import { existsSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { syncDirectory } from '../../platform/sync-path.ts';
import { listSnapshots } from '../snapshot/file-store.ts';

const SNAPSHOTS = 'snapshots';
const SPARE = 'spare-snapshots';
/** The folders that may hold a directory's state. */
export const STATE_FOLDERS = [SNAPSHOTS, SPARE] as const;

/** True if every shard has a snapshot in the directory. */
export function hasEverySnapshot(directory: string, shards: number): boolean {
  const folders = Array.from({ length: shards }, (_, group) => join(directory, SNAPSHOTS, `group-${group}`));
  return folders.every((one) => listSnapshots(one).length > 0);
}

export function setStateAside(directory: string): void {
  if (!existsSync(join(directory, SNAPSHOTS)) || existsSync(join(directory, SPARE))) return;
  renameSync(join(directory, SNAPSHOTS), join(directory, SPARE));
  syncDirectory(directory);
}

/**
 * Moves the node's own restored snapshots back from `spare-snapshots/` to `snapshots/`, undoing `setStateAside`. The
 * node must not have received any state from a peer.
 */
export function putStateBack(directory: string): void {
  if (!existsSync(join(directory, SPARE))) return;
  rmSync(join(directory, SNAPSHOTS), { recursive: true, force: true });
  renameSync(join(directory, SPARE), join(directory, SNAPSHOTS));
  syncDirectory(directory);
}

/**
 * Deletes `spare-snapshots/`, the node's own restored snapshots, once every shard has a snapshot that replaces them.
 */
export function dropSpareState(directory: string, shards: number): void {
  const spare = join(directory, SPARE);
  if (existsSync(spare) && hasEverySnapshot(directory, shards)) rmSync(spare, { recursive: true });
}

export function hasSpareState(directory: string): boolean {
  return existsSync(join(directory, SPARE));
}
