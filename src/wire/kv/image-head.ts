/**
 * The first chunk of a store's image, which says what follows it. In 32-bit words:
 *
 *   versions 3 to 5   version │ offset, low │ revision ×2 │ floor ×2 │ history bytes │ offset, high │ keys ×2
 *   a memory dump     2 │ revision ×2 │ slots − 1 │ used slots │ arena words │ keys │ 32 free lists
 *
 * The other chunks are described in wire/kv/layout, and those of a dump in machine/kv/dump.
 */
import { assert } from '../../base/assert.ts';
import { align, fromWords, highWord, wordAt } from '../../base/bits.ts';
import { wordsOf } from '../../base/chunks.ts';
import { IMAGE_HEAD_BYTES, IMAGE_RECORD_BYTES, IMAGE_VERSION, IMAGE_VERSION_LATEST } from './layout.ts';

/** Releases up to 0.14 wrote a dump for a store at kv version 1. */
export const DUMP_VERSION = 2;
const DUMP_HEAD_BYTES = 4 * (7 + 32);
/**
 * Stands for the history's size while a store has kv version 1, which keeps none. Such an image is loaded without an
 * upgrade, so that the rest of an old log has its old results. Release 0.14 loads it at kv version 2.
 */
export const NO_HISTORY = -1;

export interface KvHead {
  version: number;
  revision: number;
  /** The wall-clock time minus the shard's log time, in ms, or 0 if the store has no calendar. */
  calendarOffset: number;
  keys: number;
}

export interface ImageHead extends KvHead {
  /** The last revision that the history does not cover. */
  floor: number;
  historyBytes: number;
}

export interface DumpHead extends ImageHead {
  tableWords: number;
  arenaWords: number;
}

export const isDump = (head: KvHead): head is DumpHead => head.version === DUMP_VERSION;

/** True if a machine's first chunk has the form of a store's. */
export function isKvHead(chunk: Uint8Array): boolean {
  if (chunk.length === DUMP_HEAD_BYTES) return wordAt(chunk, 0) === DUMP_VERSION;
  if (chunk.length !== IMAGE_HEAD_BYTES) return false;
  return wordAt(chunk, 0) >= IMAGE_VERSION && wordAt(chunk, 0) <= IMAGE_VERSION_LATEST;
}

export function readKvHead(chunk: Uint8Array): ImageHead | DumpHead {
  assert(isKvHead(chunk), 'a kv image must begin with a valid header');
  const words = wordsOf(chunk);
  const [version] = words;
  if (version === DUMP_VERSION) {
    const revision = fromWords(words[1], words[2]);
    const sizes = { keys: words[6], tableWords: 2 * (words[3] + 1), arenaWords: words[5] };
    return { version, revision, calendarOffset: 0, floor: revision, historyBytes: NO_HISTORY, ...sizes };
  }
  return {
    version,
    revision: fromWords(words[2], words[3]),
    calendarOffset: fromWords(words[1], words[7]),
    floor: fromWords(words[4], words[5]),
    historyBytes: words[6],
    keys: fromWords(words[8], words[9]),
  };
}

/** Encodes the head of an image that is no dump. By default, an empty history begins at its revision. */
export function encodeKvHead(head: KvHead, floor = head.revision, historyBytes = 0): Uint8Array {
  const { version, revision, calendarOffset: offset, keys } = head;
  const revisions = [revision, highWord(revision), floor, highWord(floor)];
  const words = Int32Array.of(version, offset, ...revisions, historyBytes, highWord(offset), keys, highWord(keys));
  return new Uint8Array(words.buffer);
}

/** Returns the head for the same image without its history, and with another revision. */
export function withoutHistory(chunk: Uint8Array, revision: number): Uint8Array {
  const head = readKvHead(chunk);
  if (!isDump(head)) return encodeKvHead({ ...head, revision }, revision, Math.min(head.historyBytes, 0));
  const copy = new Uint8Array(chunk);
  wordsOf(copy).set([revision, highWord(revision)], 1);
  return copy;
}

/** Returns the size of the key's record at the byte `at` of a chunk. */
export const imageRecordBytes = (chunk: Uint8Array, at: number): number =>
  IMAGE_RECORD_BYTES + align(wordAt(chunk, at), 4) + align(wordAt(chunk, at + 4), 4);
