/**
 * The ids of server-sent events. An id is normally the watch's cursor, which has one position per shard. With hundreds
 * of shards, such an id would exceed the header limits of proxies. A long cursor is therefore stored as records in the
 * kv store, where every node can read it, and the id holds only the positions that have changed since.
 *
 *   ~<stream>.<first>.<end>,7:120.0,912:33.0      records first to end - 1 of the stream, then these positions
 *
 * The first records hold a whole cursor. Each later record holds changed positions that no longer fitted in the id.
 */
import { randomBytes } from 'node:crypto';
import { deflateRawSync, inflateRawSync } from 'node:zlib';
import { bytes, type Codec } from '../../api/codecs.ts';
import { BEGIN } from '../../client/store/change-feed.ts';
import { recipeKeys } from '../../client/store/keyspace.ts';
import { KvCalls } from '../../client/store/kv-calls.ts';
import { StoreHandle } from '../../client/store/store.ts';
import type { ClientTarget } from './context.ts';

/**
 * The longest cursor that is sent as an event id directly. This is half of what nginx and this endpoint accept in a
 * header.
 */
const PLAIN_LENGTH_MAX = 4096;
/**
 * The maximum number of changed shard positions in an event id. A position takes at most 33 characters, and usually 10
 * to 15.
 */
const MOVES_MAX = 100;
const RECORD_LENGTH_MAX = 1 << 15;
/** The bytes of `payloadBytesMax` that are reserved for the key and the headers of a stored cursor record. */
const RECORD_OVERHEAD_BYTES = 160;
const KEPT_MS = 86_400_000;
/**
 * A node deletes its oldest cursor records when their total size exceeds this limit, so that watch clients cannot fill
 * the cluster's memory.
 */
const KEPT_BYTES_MAX = 1 << 25;
const READS_AT_ONCE = 32;
const STORED_ID = /^~([\da-f]{16})\.(\d{1,12})\.(\d{1,12})(?:,(.+))?$/;

/**
 * The part of a watch from which event ids are built: its whole cursor, and the shard positions that changed since the
 * last call.
 */
export interface Positions {
  readonly cursor: string;
  takeMoves(): string;
}

/**
 * The watch cursors that this node has stored in the kv store. Each record has its own name, so that the records spread
 * over the shards.
 */
export class CursorRecords {
  static readonly #all = new WeakMap<ClientTarget, CursorRecords>();
  readonly #calls: KvCalls;
  readonly #bytesMax: number;
  /** The size in bytes of each stored record, by record name, oldest first. */
  readonly #sizes = new Map<string, number>();
  #bytes = 0;

  constructor(target: ClientTarget, bytesMax = KEPT_BYTES_MAX) {
    this.#calls = KvCalls.of(target);
    this.#bytesMax = bytesMax;
  }

  static of(target: ClientTarget): CursorRecords {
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
      // A failed delete is ignored, because the record also has a time to live.
      this.#storeOf(oldest)
        .delete('id')
        .catch(() => {});
    }
    await this.#storeOf(name).put('id', value, { ttlMs: KEPT_MS });
  }

  /**
   * Returns the watch cursor that an event id refers to, or undefined if the stored records of that cursor are gone. An
   * id that refers to no records is itself the cursor, and is returned unchanged.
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
    return new StoreHandle(this.#calls, recipeKeys('sse', name), () => bytes as Codec<unknown>, undefined, undefined);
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
   * How many more characters of changed positions may be stored before the whole cursor is stored again. 0 or less
   * means that the next id cannot build on the stored records.
   */
  #lengthLeft = 0;
  #storedAt = 0;
  #written: Promise<unknown> = Promise.resolve();

  constructor(positions: Positions, records: CursorRecords, payloadBytesMax: number) {
    this.#positions = positions;
    this.#records = records;
    this.#recordLength = Math.min(RECORD_LENGTH_MAX, Math.max(32, payloadBytesMax - RECORD_OVERHEAD_BYTES));
  }

  /**
   * Called when the watch has restarted. The stored positions no longer apply, so the next id starts from the whole
   * cursor.
   */
  reset(): void {
    this.#lengthLeft = 0;
  }

  /**
   * Captures the watch's current position synchronously. Resolves with the event id for that position once the records
   * that the id refers to are durable.
   */
  async next(): Promise<string> {
    addParts(this.#moves, this.#positions.takeMoves());
    if (this.#lengthLeft <= 0 || !this.#isStored()) {
      const { cursor } = this.#positions;
      this.#moves.clear();
      if (cursor === BEGIN || cursor.length <= PLAIN_LENGTH_MAX) return this.#written.then(() => cursor);
      this.#first = this.#end;
      this.#storedAt = performance.now();
      this.#lengthLeft = 2 * cursor.length;
      this.#append(cursor);
    } else if (this.#moves.size > MOVES_MAX) {
      this.#append([...this.#moves.values()].join());
      this.#moves.clear();
    }
    const id = [`~${this.#stream}.${this.#first}.${this.#end}`, ...this.#moves.values()].join();
    return this.#written.then(() => id);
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
 * Adds the comma-separated positions in `text` to `parts`, keyed by shard. A later position of a shard replaces an
 * earlier one.
 */
function addParts(parts: Map<string, string>, text: string): Map<string, string> {
  for (const part of text.split(',')) if (part !== '') parts.set(part.slice(0, part.indexOf(':')), part);
  return parts;
}
