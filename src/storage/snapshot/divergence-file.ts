/**
 * The file `diverged.json` beside a group's snapshots. It exists from the moment at which the replica's state was found
 * to be wrong or doubtful until a snapshot holds a state that a quorum has confirmed.
 */
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { Slot } from '../../base/types.ts';
import { syncDirectory } from '../../platform/sync-path.ts';
import { makeDirectory, readJson, writeDurably } from '../datadir/files.ts';

const NAME = 'diverged.json';

export interface Divergence {
  /** The replica's applied watermark at that moment. */
  slot: Slot;
  /** What made the replica stop, or `dispute` if no majority has decided against it. */
  evidence: 'replies' | 'state' | 'dispute';
}

export function readDivergence(directory: string): Divergence | undefined {
  const path = join(directory, NAME);
  return existsSync(path) ? readJson<Divergence>(path) : undefined;
}

export function writeDivergence(directory: string, divergence: Divergence): void {
  makeDirectory(directory);
  writeDurably(directory, join(directory, NAME), divergence);
}

export function removeDivergence(directory: string): void {
  rmSync(join(directory, NAME), { force: true });
  syncDirectory(directory);
}
