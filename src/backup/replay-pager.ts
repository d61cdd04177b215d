/** Lets an offline replay keep records on disk. */
import { randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { HostedMachine } from '../machine/hosted-machine.ts';
import { Pager, RUN_BYTES, WAIT_MS } from '../machine/paging/pager.ts';
import { COLD_FOLDER, DiskScratchFile, type ScratchFile } from '../platform/scratch-file.ts';
import { isPageable } from '../replica/worker/paging.ts';

/** A tool does not know the node's settings, and may run beside it, so it takes little of the memory. */
const MEMORY_BYTES = 128 << 20;

/** A replayed shard is freed by the garbage collector, and its file with it. */
const files = new FinalizationRegistry<ScratchFile>((file) => file.close());

/** Where the records of a replayed shard go, and from how much memory on. */
export interface ReplayScratch {
  folder: string;
  memoryBytes: number;
}

/** Returns undefined unless the node with this folder of snapshots has kept records on disk. */
export function scratchOfNode(snapshots: string): ReplayScratch | undefined {
  const folder = join(snapshots, COLD_FOLDER);
  return existsSync(folder) ? { folder, memoryBytes: MEMORY_BYTES } : undefined;
}

/** Returns a pager for one replay, or undefined if it can have none. */
export function replayPager(scratch: ReplayScratch | undefined, machine: HostedMachine): Pager | undefined {
  if (scratch === undefined || !isPageable(machine)) return undefined;
  const file = new DiskScratchFile(scratch.folder, randomUUID());
  const limits = { memoryBytes: scratch.memoryBytes, diskBytes: Infinity, runBytes: RUN_BYTES, waitMs: WAIT_MS };
  const pager = new Pager(file, limits);
  files.register(pager, file);
  return pager;
}
