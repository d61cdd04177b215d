/**
 * The ids of server-sent events. An id is normally the watch's cursor, which has one position per shard. With hundreds
 * of shards that would exceed the header limits of proxies, so the positions are stored in the cluster, where every node
 * can read them, and the id holds only those that have moved since.
 *
 *   ~<stream>.<first>.<end>,7:120.0,912:33.0      records first to end - 1 of the stream, then these positions
 *
 * The first records hold a whole cursor, and each later one the positions that no longer fitted the id.
 */
import { randomBytes } from 'node:crypto';
import { deflateRawSync, inflateRawSync } from 'node:zlib';
import { bytes, type Codec } from '../../api/codecs.ts';
import { BEGIN } from '../../client/store/change-feed.ts';
import { recipeKeys } from '../../client/store/keyspace.ts';
import { KvCalls } from '../../client/store/kv-calls.ts';
import { StoreHandle } from '../../client/store/store.ts';
import type { ClientTarget } from './context.ts';

/** Half of what nginx and this endpoint accept in a header. */
const PLAIN_LENGTH_MAX = 4096;
/** A position takes at most 33 characters, and usually 10 to 15. */
const MOVES_MAX = 100;
const RECORD_LENGTH_MAX = 1 << 15;
/** The part of `payloadBytesMax` that is left for the key and the headers of a record. */
const RECORD_OVERHEAD_BYTES = 160;
const KEPT_MS = 86_400_000;
/** A node deletes its oldest records beyond this size, so readers cannot fill the cluster's memory. */
const KEPT_BYTES_MAX = 1 << 25;
const READS_AT_ONCE = 32;
const STORED_ID = /^~([\da-f]{16})\.(\d{1,12})\.(\d{1,12})(?:,(.+))?$/;

/** What the ids need from a watch. */
export interface Positions {
  readonly cursor: string;
  takeMoves(): string;
}

/** The records that one node has written. Each has its own name, so that they spread over the shards. */
export class CursorRecords {
  static readonly #all = new WeakMap<ClientTarget, CursorRecords>();
  readonly #calls: KvCalls;
  readonly #bytesMax: number;
  /** Sizes by name, oldest first. */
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
      // If this fails, the record still expires.
      this.#storeOf(oldest)
        .delete('id')
        .catch(() => {});
    }
    await this.#storeOf(name).put('id', value, { ttlMs: KEPT_MS });
  }

  /** Returns the cursor that an id stands for, or undefined if its records are gone. Other text is returned as it is. */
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

/** The ids of one stream. */
export class EventIds {
  readonly #positions: Positions;
  readonly #records: CursorRecords;
  readonly #recordLength: number;
  readonly #stream = randomBytes(8).toString('hex');
  #first = 0;
  #end = 0;
  readonly #moves = new Map<string, string>();
  /** How much more text may be appended before the whole cursor is stored again. At 0, nothing usable is stored. */
  #lengthLeft = 0;
  #storedAt = 0;
  #written: Promise<unknown> = Promise.resolve();

  constructor(positions: Positions, records: CursorRecords, payloadBytesMax: number) {
    this.#positions = positions;
    this.#records = records;
    this.#recordLength = Math.min(RECORD_LENGTH_MAX, Math.max(32, payloadBytesMax - RECORD_OVERHEAD_BYTES));
  }

  /** The watch has started again, so the stored positions no longer apply. */
  reset(): void {
    this.#lengthLeft = 0;
  }

  /** Takes the current position at once, and resolves with its id when the records that it names are durable. */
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

/** Adds the comma-separated positions by shard. A later one replaces an earlier one. */
function addParts(parts: Map<string, string>, text: string): Map<string, string> {
  for (const part of text.split(',')) if (part !== '') parts.set(part.slice(0, part.indexOf(':')), part);
  return parts;
}
