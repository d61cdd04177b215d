/**
 * The file `ends` in a node's directory says, for each shard, where the cluster's log ended at some recent time
 * (coordinator/log-ends.ts). It lets a stopped node show that an idle shard has missed nothing.
 *
 *   checksum │ cluster id │ for each shard: time │ slot          all doubles
 *
 * No start needs it, and every earlier version stays true. It is therefore overwritten in place, and never synced.
 */
import { constants, readFileSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { crc32c } from '../../base/crc32c.ts';
import type { Slot } from '../../base/types.ts';
import { dataFileMode } from '../../platform/private-files.ts';

const NAME = 'ends';
const HEAD = 2;
const DOUBLE_BYTES = 8;

/** The cluster had chosen no slot from `slot` on before the time `atMs`. The node has stored all earlier ones. */
export interface LogEnd {
  atMs: number;
  slot: Slot;
}

export interface LogEndsFile {
  read(): LogEnd[];
  write(ends: readonly LogEnd[]): Promise<void>;
}

interface LogEndsOwner {
  directory: string;
  clusterId: number;
  shards: number;
}

/** The time between two reports of a member. It grows with their size. */
export const reportEveryMs = (shards: number): number => Math.max(1000, shards);
/** A member's report is used for this long. */
export const reportAgeMsMax = (shards: number): number => 2 * reportEveryMs(shards);

export const logEndsFile = (owner: LogEndsOwner): LogEndsFile => ({
  read: () => readLogEndsFile(owner),
  write: (ends) => writeLogEndsFile(owner, ends),
});

const checksumOf = (numbers: Float64Array): number =>
  crc32c(new Uint8Array(numbers.buffer), DOUBLE_BYTES, numbers.byteLength - DOUBLE_BYTES, 0);

/** Returns an end for each shard. Its time is 0 if nothing is known, as in a directory of 0.13. */
function readLogEndsFile({ directory, clusterId, shards }: LogEndsOwner): LogEnd[] {
  const numbers = new Float64Array(HEAD + 2 * shards);
  try {
    readFileSync(join(directory, NAME)).copy(new Uint8Array(numbers.buffer));
  } catch {
    // reason: a file that cannot be read proves nothing, like a missing or torn one.
  }
  if (numbers[0] !== checksumOf(numbers) || numbers[1] !== clusterId) numbers.fill(0);
  return Array.from({ length: shards }, (_, shard) => ({
    atMs: numbers[HEAD + 2 * shard],
    slot: numbers[HEAD + 2 * shard + 1],
  }));
}

async function writeLogEndsFile({ directory, clusterId }: LogEndsOwner, ends: readonly LogEnd[]): Promise<void> {
  const numbers = Float64Array.from([0, clusterId, ...ends.flatMap(({ atMs, slot }) => [atMs, slot])]);
  numbers[0] = checksumOf(numbers);
  const path = join(directory, NAME);
  const file = await open(path, constants.O_WRONLY | constants.O_CREAT, dataFileMode(path));
  try {
    await file.writeFile(new Uint8Array(numbers.buffer));
  } finally {
    await file.close();
  }
}
