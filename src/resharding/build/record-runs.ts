/**
 * Carries records from the old shards to the new ones through one scratch file for each new shard. The old shards are
 * read one after the other and in key order, so a file consists of one sorted run for each old shard, and needs no sorting.
 *
 *   old shard 0 ─┬─▶ file 0   run of 0 │ run of 1 │ … ─▶ merge ─▶ new shard 0
 *   old shard 1 ─┴─▶ file 1   run of 0 │ run of 1 │ … ─▶ merge ─▶ new shard 1
 */
import { IMAGE_CHUNK_BYTES } from '../../wire/kv/layout.ts';
import { BlockFile, type Scratch } from './block-file.ts';
import { OutputChunk } from './built-records.ts';
import type { ReshardPlan } from './placement.ts';
import { type RecordCursor, recordWords, SPILLED } from './record-merge.ts';

interface Target {
  file: BlockFile;
  /** The records that wait for their block to fill. */
  block: OutputChunk;
  isOpen: boolean;
  /** Each run begins where the one before it ends. */
  runs: { source: number; end: number }[];
}

export class RecordRuns {
  readonly #targets: Target[];
  readonly #blockBytes: number;
  /** The targets with records from the old shard that is being read. */
  readonly #open: Target[] = [];

  constructor(scratch: Scratch, { from, to }: ReshardPlan) {
    // Writing holds a block for each new shard, and merging two for each old one.
    this.#blockBytes = Math.min(IMAGE_CHUNK_BYTES, scratch.bufferBytes / Math.max(from, to));
    this.#targets = Array.from({ length: to }, (_, shard) => ({
      file: new BlockFile(scratch, `records-${shard}`, scratch.bufferBytes / to),
      block: new OutputChunk(0),
      isOpen: false,
      runs: [],
    }));
  }

  /** The size of each new shard's file on the disk. */
  get storedBytes(): number[] {
    return this.#targets.map(({ file }) => file.storedBytes);
  }

  /** Adds the next record of the old shard that is being read. */
  add(shard: number, words: Int32Array, at: number): void {
    const target = this.#targets[shard];
    const { file, block } = target;
    if (!target.isOpen) this.#open.push(target);
    target.isOpen = true;
    block.append(words, at);
    if (4 * block.size < this.#blockBytes) return;
    file.append(block);
    block.shrink(this.#blockBytes);
  }

  /** Ends the runs of an old shard. */
  end(source: number): void {
    for (const target of this.#open.splice(0)) {
      const { file, block, runs } = target;
      if (block.size > 0) file.append(block);
      runs.push({ source, end: file.end });
      target.isOpen = false;
    }
  }

  /** Returns a cursor at the first record of each run of a new shard. */
  open(shard: number): RecordCursor[] {
    const { file, runs } = this.#targets[shard];
    return runs.map(({ source, end }, i) => new RunCursor(file, source, runs[i - 1]?.end ?? 0, end, this.#blockBytes));
  }

  /** Frees the disk space of a new shard's runs. */
  remove(shard: number): void {
    this.#targets[shard].file.remove();
  }
}

/** It alternates between two blocks, because the merge still uses a record after it has advanced beyond it. */
class RunCursor implements RecordCursor {
  readonly source: number;
  readonly chunk = SPILLED;
  words: Int32Array = new Int32Array(0);
  at = 0;
  readonly #file: BlockFile;
  readonly #end: number;
  readonly #blockBytes: number;
  #offset: number;
  #block = new OutputChunk(0);
  #previous = new OutputChunk(0);

  constructor(file: BlockFile, source: number, offset: number, end: number, blockBytes: number) {
    this.source = source;
    this.#file = file;
    this.#offset = offset;
    this.#end = end;
    this.#blockBytes = blockBytes;
    this.#load();
  }

  advance(): boolean {
    this.at += recordWords(this.words, this.at);
    if (this.at < this.#block.size) return true;
    if (this.#offset === this.#end) return false;
    this.#load();
    return true;
  }

  #load(): void {
    [this.#block, this.#previous] = [this.#previous, this.#block];
    this.#block.shrink(this.#blockBytes);
    this.#offset = this.#file.read(this.#offset, this.#block);
    this.words = this.#block.words;
    this.at = 0;
  }
}
