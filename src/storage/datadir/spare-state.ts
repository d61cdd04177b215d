/**
 * The restored state of a node that receives its state from another member. It is kept in `spare-snapshots/` until
 * the replacement is durable here, so a start with the wrong members deletes nothing.
 */
import { existsSync, readdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { syncDirectory } from './files.ts';

const SNAPSHOTS = 'snapshots';
const SPARE = 'spare-snapshots';

/** True if every shard has a snapshot in the directory. */
export function hasEverySnapshot(directory: string, shards: number): boolean {
  const folders = Array.from({ length: shards }, (_, group) => join(directory, SNAPSHOTS, `group-${group}`));
  return folders.every((one) => existsSync(one) && readdirSync(one).some((name) => name.endsWith('.snap')));
}

export function setStateAside(directory: string): void {
  if (!existsSync(join(directory, SNAPSHOTS)) || existsSync(join(directory, SPARE))) return;
  renameSync(join(directory, SNAPSHOTS), join(directory, SPARE));
  syncDirectory(directory);
}

/** Undoes `setStateAside`. The node must not have received anything from a peer. */
export function putStateBack(directory: string): void {
  if (!existsSync(join(directory, SPARE))) return;
  rmSync(join(directory, SNAPSHOTS), { recursive: true, force: true });
  renameSync(join(directory, SPARE), join(directory, SNAPSHOTS));
  syncDirectory(directory);
}

/** Deletes the spare state if every shard has received its replacement. */
export function dropSpareState(directory: string, shards: number): void {
  const spare = join(directory, SPARE);
  if (existsSync(spare) && hasEverySnapshot(directory, shards)) rmSync(spare, { recursive: true });
}

export function hasSpareState(directory: string): boolean {
  return existsSync(join(directory, SPARE));
}
