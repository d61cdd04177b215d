/**
 * The memory that a replica's indexes took, in the file `index-sizes` of its first log directory. The next start reserves
 * that much while it builds them. The file is only a hint: without it, every index is treated as new.
 */
import { join } from 'node:path';
import { AtomicJsonFile } from './atomic-json-file.ts';
import { readJson } from './files.ts';

/** The bytes of each index of one shard. */
export type IndexSizes = readonly (readonly [name: string, bytes: number])[];

interface SizesFile {
  clusterId: number;
  shards: IndexSizes[];
}

const isSize = ([name, bytes]: IndexSizes[number]): boolean =>
  typeof name === 'string' && Number.isSafeInteger(bytes) && bytes >= 0;

export class IndexSizesFile {
  readonly #path: string;
  readonly #clusterId: number;

  constructor(logDirectory: string, clusterId: number) {
    this.#path = join(logDirectory, 'index-sizes');
    this.#clusterId = clusterId;
  }

  /** Returns the sizes by shard, or undefined if the file is missing, damaged or describes other shards. */
  read(count: number): IndexSizes[] | undefined {
    try {
      const { clusterId, shards } = readJson<SizesFile>(this.#path);
      const isValid = clusterId === this.#clusterId && shards.length === count;
      return isValid && shards.every((sizes) => sizes.every(isSize)) ? shards : undefined;
    } catch {
      // reason: no state depends on the file, so it must not prevent a start.
      return undefined;
    }
  }

  /** Calls must not overlap. */
  async write(shards: IndexSizes[]): Promise<void> {
    const content = { clusterId: this.#clusterId, shards };
    await new AtomicJsonFile<SizesFile>(this.#path).writeBehind(
      () => content,
      () => true,
      () => {},
    );
  }
}
