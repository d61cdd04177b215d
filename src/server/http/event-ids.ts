/**
 * Builds the ids of the server-sent events of a watch. An id is normally the watch's cursor: a string with the position
 * reached in each shard, from which a client can resume. With hundreds of shards, such an id would exceed the header
 * limits of proxies. A long cursor is therefore stored as numbered records in the kv store, where every node can read
 * it. The id then names these records, and lists only the positions that have changed since they were written.
 *
 *   ~<stream>.<first>.<end>,7:120.0,912:33.0      records first to end - 1, then new positions in shards 7 and 912
 *
 * The first records together hold a whole cursor. Each later record holds changed positions that no longer fitted in
 * the id.
 */
import { randomBytes } from 'node:crypto';
import { deflateRawSync, inflateRawSync } from 'node:zlib';
import { bytes, type Codec } from '../../api/codecs/codecs.ts';
import { recipeKeys } from '../../store/keyspace.ts';
import { KvCalls } from '../../store/kv-calls.ts';
import { StoreHandle } from '../../store/store.ts';
import type { ServedHandle } from '../served-handle.ts';

/**
 * A watch cursor of up to this length is used directly as an event id. Clients send the id back in a header, so the
 * limit is half of the header size that nginx and this endpoint accept.
 */
const PLAIN_LENGTH_MAX = 4096;
/**
 * The most per-shard watch positions that an event id lists itself; more are written to the kv store instead. A
 * position takes at most 33 characters, and usually 10 to 15.
 */
const MOVES_MAX = 100;
const RECORD_LENGTH_MAX = 1 << 15;
/**
 * A long watch cursor is stored in the kv store in pieces. Each piece leaves this many bytes of `payloadBytesMax` free
 * for its key and the command headers.
 */
const RECORD_OVERHEAD_BYTES = 160;
const KEPT_MS = 86_400_000;
/**
 * A node deletes the oldest watch cursors that it has saved in the kv store when their total size exceeds this limit,
 * so that watch clients cannot fill the cluster's memory.
 */
const KEPT_BYTES_MAX = 1 << 25;
const READS_AT_ONCE = 32;
const STORED_ID = /^~([\da-f]{16})\.(\d{1,12})\.(\d{1,12})(?:,(.+))?$/;

/**
 * The part of a watch from which event ids are built. `cursor` has the position reached in every shard, and `takeMoves`
 * returns only the positions that have changed since its last call.
 */
export interface Positions {
  readonly cursor: string;
  takeMoves(): string;
}

/**
 * Saves and loads watch cursors that are too long for an event id, as records in the kv store. Each record has a
 * different key, so that the records spread over the shards.
 */
export class CursorRecords {
  static readonly #all = new WeakMap<ServedHandle, CursorRecords>();
  readonly #calls: KvCalls;
  readonly #bytesMax: number;
  /** The size in bytes of each stored record, by record name, oldest first. */
  readonly #sizes = new Map<string, number>();
  #bytes = 0;

  constructor(target: ServedHandle, bytesMax = KEPT_BYTES_MAX) {
    this.#calls = KvCalls.of(target);
    this.#bytesMax = bytesMax;
  }

  static of(target: ServedHandle): CursorRecords {
    if (!CursorRecords.#all.has(target)) CursorRecords.#all.set(target, new CursorRecords(target));
    return CursorRecords.#all.get(target) as CursorRecords;
  }

  has(name: string): boolean {
    return this.#sizes.has(name);
  }

  async write(name: string, text: string): Promise<void> {
    const value = deflateRawSync(text);
    this.#sizes.set(name, RECORD_OVERHEAD_BYTES + value.length);
    this.#bytes += RECORD_OVERHEAD_BYTES + value.length;
    for (const [oldest, size] of this.#sizes) {
      if (this.#bytes <= this.#bytesMax) break;
      this.#sizes.delete(oldest);
      this.#bytes -= size;
      // A failed delete is ignored, because the record will expire by itself.
      this.#storeOf(oldest)
        .delete('id')
        .catch(() => {});
    }
    await this.#storeOf(name).put('id', value, { ttlMs: KEPT_MS });
  }

  /**
   * Converts an event id back into the watch cursor from which a client resumes. A short cursor is its own id, and is
   * returned unchanged. A long cursor is loaded from the kv store; the result is undefined if it is no longer stored.
   */
  async cursorOf(id: string): Promise<string | undefined> {
    const [, stream, first, end, moves] = STORED_ID.exec(id) ?? [];
    if (stream === undefined) return id;
    let text = '';
    for (let from = Number(first); from < Number(end); from += READS_AT_ONCE) {
      const length = Math.min(READS_AT_ONCE, Number(end) - from);
      const reads = Array.from({ length }, (_, i) => this.#storeOf(`${stream}.${from + i}`).get('id'));
      for (const entry of await Promise.all(reads)) {
        if (entry === undefined) return undefined;
        text += inflateRawSync(entry.value as Uint8Array, { maxOutputLength: RECORD_LENGTH_MAX }).toString();
      }
    }
    return [...addParts(new Map(), text + (moves ?? '')).values()].join();
  }

  #storeOf(name: string): StoreHandle {
    return new StoreHandle(this.#calls, recipeKeys('sse', name), () => bytes as Codec<unknown>);
  }
}

/** Generates the event ids of one stream of server-sent events. */
export class EventIds {
  readonly #positions: Positions;
  readonly #records: CursorRecords;
  readonly #recordLength: number;
  readonly #stream = randomBytes(8).toString('hex');
  #first = 0;
  #end = 0;
  readonly #moves = new Map<string, string>();
  /**
   * A long watch cursor is saved in the kv store once in full, and afterwards as increments. This is the number of
   * characters that the increments may still take. At 0 or below, the next event id starts from a full cursor again.
   */
  #lengthLeft = 0;
  #storedAt = 0;
  /** Undefined until the first record is written. */
  #written: Promise<unknown> | undefined;

  constructor(positions: Positions, records: CursorRecords, payloadBytesMax: number) {
    this.#positions = positions;
    this.#records = records;
    this.#recordLength = Math.min(RECORD_LENGTH_MAX, Math.max(32, payloadBytesMax - RECORD_OVERHEAD_BYTES));
  }

  /**
   * Called when the watch has restarted. The positions saved so far no longer apply, so the next event id is built from
   * the watch's full cursor instead of from increments.
   */
  reset(): void {
    this.#lengthLeft = 0;
  }

  /**
   * Captures the watch's current position synchronously, and returns an event id for that position. If the id
   * refers to a cursor saved in the kv store, it returns a promise that resolves once that cursor is durable.
   */
  next(): string | Promise<string> {
    if (this.#lengthLeft <= 0 || !this.#isStored()) {
      const { cursor } = this.#positions;
      if (cursor.length <= PLAIN_LENGTH_MAX) return this.#onceWritten(cursor);
      this.#positions.takeMoves();
      this.#moves.clear();
      this.#first = this.#end;
      this.#storedAt = performance.now();
      this.#lengthLeft = 2 * cursor.length;
      this.#append(cursor);
    } else if (addParts(this.#moves, this.#positions.takeMoves()).size > MOVES_MAX) {
      this.#append([...this.#moves.values()].join());
      this.#moves.clear();
    }
    return this.#onceWritten([`~${this.#stream}.${this.#first}.${this.#end}`, ...this.#moves.values()].join());
  }

  #onceWritten(id: string): string | Promise<string> {
    return this.#written?.then(() => id) ?? id;
  }

  #isStored(): boolean {
    return this.#records.has(`${this.#stream}.${this.#first}`) && performance.now() - this.#storedAt < KEPT_MS / 2;
  }

  #append(parts: string): void {
    const text = `${parts},`;
    const writes = [this.#written];
    for (let at = 0; at < text.length; at += this.#recordLength)
      writes.push(this.#records.write(`${this.#stream}.${this.#end++}`, text.slice(at, at + this.#recordLength)));
    this.#lengthLeft -= text.length;
    this.#written = Promise.all(writes).then(() => {});
  }
}

/**
 * Adds the comma-separated `shard:position` entries of a watch cursor in `text` to the map `parts`, keyed by shard. A
 * later entry for a shard replaces an earlier one.
 */
function addParts(parts: Map<string, string>, text: string): Map<string, string> {
  for (const part of text.split(',')) if (part !== '') parts.set(part.slice(0, part.indexOf(':')), part);
  return parts;
}
