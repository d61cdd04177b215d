/** Lets a replay outside a worker keep records on disk. */
import { randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { HostedMachine } from '../machine/hosted-machine.ts';
import type { KvMachine } from '../machine/kv/machine.ts';
import { Pager, RUN_BYTES, WAIT_MS } from '../machine/paging/pager.ts';
import { COLD_FOLDER, DiskScratchFile } from '../platform/scratch-file.ts';
import { isPageable } from '../replica/worker/paging.ts';

/** A tool does not know the node's settings, so it takes this share of the free memory. */
const FREE_SHARE = 1 / 4;
/** In a container and on macOS, the system's cache of files can leave almost no memory that counts as free. */
export const REPLAY_BYTES_MIN = 128 << 20;

/** Where the records of a replayed shard go, and from how much memory on. */
export interface ReplayScratch {
  folder: string;
  memoryBytes: number;
}

export const scratchIn = (folder: string): ReplayScratch => ({
  folder,
  memoryBytes: Math.max(REPLAY_BYTES_MIN, FREE_SHARE * process.availableMemory()),
});

/** Returns undefined unless the node with this folder of snapshots has kept records on disk. */
export function scratchOfNode(snapshots: string): ReplayScratch | undefined {
  const folder = join(snapshots, COLD_FOLDER);
  return existsSync(folder) ? scratchIn(folder) : undefined;
}

/** Disposing of it frees the machine's state and its file. The garbage collector would wait, because it counts neither. */
export interface ReplayPaging extends Disposable {
  pager: Pager;
}

/** Returns a pager for one replay, or undefined if it can have none. */
export function replayPaging(scratch: ReplayScratch | undefined, machine: HostedMachine): ReplayPaging | undefined {
  if (scratch === undefined || !isPageable(machine)) return undefined;
  const limits = { memoryBytes: scratch.memoryBytes, diskBytes: Infinity, runBytes: RUN_BYTES, waitMs: WAIT_MS };
  const pager = new Pager(new DiskScratchFile(scratch.folder, randomUUID()), limits);
  return {
    pager,
    [Symbol.dispose]() {
      (machine.store as KvMachine).close();
      pager.close();
    },
  };
}
