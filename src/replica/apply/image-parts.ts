/**
 * Names the chunks of a shard's image, for the tools that read or rewrite it without running a machine.
 *
 *   head │ sessions │ reply … │ audit … │ mark │ storeHead │ history … │ records … │ own …
 *
 * `mark` precedes a store that runs beside a user's machine, whose chunks are `own`. Either of the two may be missing. A
 * store from an earlier release may have `dump` chunks in place of the history and the records.
 */
import { nextChunk } from '../../base/chunks.ts';
import { AUDIT_CHUNKS } from '../../machine/kv/audit.ts';
import { imageRecordBytes, isDump, isKvHead, readKvHead } from '../../wire/kv/image-head.ts';
import { isMark } from '../../wire/kv/sidecar-mark.ts';
import { machineOfImage } from './machine-version.ts';
import { IMAGE_HEADER, IMAGE_SESSION } from './session-table.ts';

type StorePart = 'storeHead' | 'dump' | 'history' | 'records';
export type ImagePart = 'head' | 'sessions' | 'reply' | 'audit' | 'mark' | StorePart | 'own';

/** Copies of the chunks with which an image begins. It has at most one of `storeHead` and `own`. */
export interface ImageFront {
  head: Uint8Array;
  sessions: Uint8Array;
  mark?: Uint8Array;
  storeHead?: Uint8Array;
  own?: Uint8Array;
}

/**
 * Yields each chunk with its part, and takes it from `chunks` only then. A chunk is valid until the next one is requested.
 *
 * `machine` is the name of the built-in machine, 'user' if a user's machine has written the image, or '' if that is
 * unknown. While a user's machine is being added, a shard that has not switched to it has the image of the kv machine.
 */
export function* imageParts(chunks: Iterator<Uint8Array>, machine = ''): Generator<[ImagePart, Uint8Array]> {
  const head = nextChunk(chunks);
  const isUsers = machine === 'user' || machineOfImage(head) !== undefined;
  yield ['head', head];
  const sessions = new Uint8Array(nextChunk(chunks));
  const table = new Float64Array(sessions.buffer);
  yield ['sessions', sessions];
  for (let i = 0; i < table[1]; i++)
    if (table[IMAGE_HEADER + i * IMAGE_SESSION] !== 0) yield ['reply', nextChunk(chunks)];
  if (machine === 'audit') for (let i = 0; i < AUDIT_CHUNKS; i++) yield ['audit', nextChunk(chunks)];
  const first: Uint8Array | undefined = chunks.next().value;
  if (first === undefined) return;
  if (isMark(first)) {
    yield ['mark', first];
    yield* storeParts(nextChunk(chunks), chunks);
  } else if (!isUsers && (machine === 'kv' || machine === 'audit' || isKvHead(first))) yield* storeParts(first, chunks);
  else yield ['own', first];
  for (let next = chunks.next(); next.done !== true; next = chunks.next()) yield ['own', next.value];
}

function* storeParts(first: Uint8Array, chunks: Iterator<Uint8Array>): Generator<[StorePart, Uint8Array]> {
  const head = readKvHead(first);
  yield ['storeHead', first];
  for (let left = isDump(head) ? 4 * (head.tableWords + head.arenaWords) : head.historyBytes; left > 0;) {
    const chunk = nextChunk(chunks);
    left -= chunk.length;
    yield [isDump(head) ? 'dump' : 'history', chunk];
  }
  for (let left = isDump(head) ? 0 : head.keys; left > 0;) {
    const chunk = nextChunk(chunks);
    for (let at = 0; at < chunk.length; at += imageRecordBytes(chunk, at)) left -= 1;
    yield ['records', chunk];
  }
}

/** Reads an image up to the first chunk of its store or of its user's machine, and leaves the rest in `chunks`. */
export function readImageFront(chunks: Iterator<Uint8Array>, machine = ''): ImageFront {
  const front: Partial<Record<ImagePart, Uint8Array>> = {};
  for (const [part, chunk] of imageParts(chunks, machine)) {
    if (part !== 'reply' && part !== 'audit') front[part] = new Uint8Array(chunk);
    if (part === 'storeHead' || part === 'own') break;
  }
  return front as ImageFront;
}
