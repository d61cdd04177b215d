/**
 * Finds a key in the image of a new shard that will be patched. It is a B+ tree in a scratch file, which is written once,
 * in key order. Only its root stays in memory.
 *
 *   in a leaf     KEY_LENGTH | source | chunk | at | size | hash | key
 *   in a branch   KEY_LENGTH | the offset of a node ×2 | 0 ×3 | the last key of that node
 */
import { fromWords, highWord } from '../../base/bits.ts';
import { compareKeys } from '../../machine/kv/block.ts';
import type { BlockFile } from './block-file.ts';
import { OutputChunk } from './built-records.ts';
import { RECORD_KEY } from './record-merge.ts';

/** The place of a record among the chunks of keys, in words. For a key that has none, it is the empty place before the next. */
export interface Place {
  chunk: number;
  at: number;
  size: number;
  hash: number;
}

export interface FoundPlace extends Place {
  /** The old shard of a spilled record, or NOT_SPILLED. */
  source: number;
}

export const NOT_SPILLED = -1;
/** A patch reads about one node for each of its keys. */
export const NODE_BYTES_MAX = 4096;

/** The size of the entry for a record, or of an entry itself: the key is at the same offset in both. */
export const entryWords = (words: Int32Array, at: number): number => RECORD_KEY + ((words[at] + 3) >> 2);

const compare = (node: Int32Array, entry: number, words: Int32Array, at: number): number =>
  compareKeys(node, entry + RECORD_KEY, node[entry], words, at + RECORD_KEY, words[at]);

/** `at` is the offset of the last entry while the node is written, and of the current one while it is read. */
interface Level {
  node: OutputChunk;
  at: number;
}

export class PlaceIndex {
  readonly #file: BlockFile;
  readonly #nodeBytes: number;
  /** The unfinished node of each level, from the leaves up. */
  #levels: Level[] = [{ node: new OutputChunk(0), at: 0 }];
  #height = 0;
  #chunks = 0;

  constructor(file: BlockFile, nodeBytes: number) {
    this.#file = file;
    this.#nodeBytes = nodeBytes;
  }

  /** Adds the record at `words[at]`, which follows all earlier ones and is at the same offset in the chunk `chunk`. */
  add(words: Int32Array, at: number, source: number, chunk: number, size: number, hash: number): void {
    const { node, at: entry } = this.#append(0, words, at);
    node.words[entry + 1] = source;
    node.words[entry + 2] = chunk;
    node.words[entry + 3] = at;
    node.words[entry + 4] = size;
    node.words[entry + 5] = hash;
  }

  /** Ends the index of an image with so many chunks of keys. */
  end(chunks: number): void {
    for (let depth = 0; depth < this.#levels.length - 1; depth++) this.#store(depth);
    this.#height = this.#levels.length - 1;
    this.#levels = this.#levels.slice(-1);
    this.#chunks = chunks;
  }

  #append(depth: number, words: Int32Array, at: number): Level {
    this.#levels[depth] ??= { node: new OutputChunk(0), at: 0 };
    const level = this.#levels[depth];
    // With fewer than two entries in a node, the tree would grow without end.
    if (4 * level.node.size >= this.#nodeBytes && level.at > 0) this.#store(depth);
    level.at = level.node.append(words, at, entryWords(words, at));
    return level;
  }

  #store(depth: number): void {
    const { node, at } = this.#levels[depth];
    const parent = this.#append(depth + 1, node.words, at);
    const offset = this.#file.end;
    parent.node.words.set([offset, highWord(offset), 0, 0, 0], parent.at + 1);
    this.#file.append(node);
  }

  /** Returns a function that finds the keys of records, which it must be given in ascending order. */
  finder(): (words: Int32Array, at: number) => FoundPlace {
    const path = Array.from({ length: this.#height }, () => ({ node: new OutputChunk(0), at: 0 }));
    path.push({ node: this.#levels[0].node, at: 0 });
    return (words, at) => {
      if (!this.#seek(path, 0, words, at)) return { source: NOT_SPILLED, chunk: this.#chunks, at: 0, size: 0, hash: 0 };
      const [leaf, entry] = [path[0].node.words, path[0].at];
      const place = { source: NOT_SPILLED, chunk: leaf[entry + 2], at: leaf[entry + 3], size: 0, hash: 0 };
      if (compare(leaf, entry, words, at) !== 0) return place;
      return { ...place, source: leaf[entry + 1], size: leaf[entry + 4], hash: leaf[entry + 5] };
    };
  }

  /** Advances a level to its first entry that is not below a record's key. Returns false if no such entry exists. */
  #seek(path: readonly Level[], depth: number, words: Int32Array, at: number): boolean {
    const level = path[depth];
    const { node } = level;
    for (;;) {
      for (; level.at < node.size; level.at += entryWords(node.words, level.at))
        if (compare(node.words, level.at, words, at) >= 0) return true;
      if (depth === this.#height || !this.#seek(path, depth + 1, words, at)) return false;
      const parent = path[depth + 1];
      this.#file.read(fromWords(parent.node.words[parent.at + 1], parent.node.words[parent.at + 2]), node);
      level.at = 0;
    }
  }
}
