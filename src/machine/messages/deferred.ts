/**
 * The messages that a shard has taken from their channels, but whose handlers must wait for its backlog
 * (machine/messages/backlog). A later message between the same two keys waits too, and lends its rank to the first one.
 * They are keys of the kv machine. This class mirrors only a few figures for each source.
 */

import { crc32c } from '../../base/crc32c.ts';
import { item } from '../../wire/kv/encode.ts';
import { type DeferredReport, NONE_DEFERRED } from '../../wire/kv/message-commands.ts';
import {
  DEPTH_AT,
  DEPTH_COUNTED,
  DEPTH_MAX,
  deferredKey,
  deferredRange,
  encodeNumbers,
  type Position,
  RecordReader,
  rangeOfKind,
  rankOf,
  readDeferredKey,
  readNumbers,
  shardOfKey,
} from '../../wire/kv/message-format.ts';
import { RESERVED_DEFERRED, RESERVED_DEFERRED_ORDER } from '../../wire/kv/reserved-kinds.ts';
import { MESSAGE_OVERHEAD_BYTES } from './outbox.ts';
import type { ReservedStore } from './reserved-store.ts';

/** The first-ranked deferred message of a source. */
export interface Turn extends Position {
  source: number;
  pair: number;
  depth: number;
  rank: number;
}

interface Source {
  count: number;
  bytesByDepth: number[];
  first: Turn | undefined;
}

/** Pairs of keys with the same checksum only keep more order than they need. */
const pairOf = ({ bytes, fromAt, extraAt }: RecordReader): number => crc32c(bytes, fromAt, extraAt - fromAt, 0) >>> 0;

const orderKey = (source: number, depth: number, position: Position): Uint8Array =>
  deferredKey(RESERVED_DEFERRED_ORDER, source, DEPTH_COUNTED - depth, position);

export class DeferredMessages {
  /** The first-ranked message of all sources. */
  next: Turn | undefined;
  readonly #store: ReservedStore;
  readonly #sources = new Map<number, Source>();

  constructor(store: ReservedStore) {
    this.#store = store;
  }

  rebuild(): void {
    this.#sources.clear();
    this.next = undefined;
    for (const { key, value } of this.#store.list(rangeOfKind(RESERVED_DEFERRED)))
      this.#note(shardOfKey(key), value, 1);
    for (const source of [...this.#sources.keys()]) this.#findFirst(source);
  }

  /** True if an earlier message between the same two keys is deferred. */
  holdsPairOf(source: number, message: RecordReader): boolean {
    if (!this.#sources.has(source)) return false;
    const { from, to } = deferredRange(RESERVED_DEFERRED, source, pairOf(message));
    return this.#store.readPage(from, to, 1);
  }

  add(source: number, position: Position, message: RecordReader): void {
    const [pair, record] = [pairOf(message), message.bytes.subarray(message.start, message.end)];
    this.#store.write([
      item.put(deferredKey(RESERVED_DEFERRED, source, pair, position), record),
      item.put(orderKey(source, message.depth, position), encodeNumbers(pair)),
    ]);
    const { first } = this.#note(source, record, 1);
    if (first === undefined || message.depth > first.depth) this.#findFirst(source);
  }

  /** Removes and returns the earliest message between the two keys of `turn`. Records that are damaged are skipped. */
  take(turn: Turn): { message: RecordReader; position: Position } | undefined {
    const { source, pair, depth } = turn;
    const entry = this.#store.first(deferredRange(RESERVED_DEFERRED, source, pair));
    if (entry === undefined) {
      this.#store.write([item.delete(orderKey(source, depth, turn))]);
      this.#findFirst(source);
      return undefined;
    }
    const [message, position] = [new RecordReader(entry.value), readDeferredKey(entry.key)];
    const isValid = message.read(0, entry.value.length);
    this.#store.write([item.delete(entry.key), item.delete(orderKey(source, message.depth, position))]);
    this.#note(source, entry.value, -1);
    this.#findFirst(source);
    return isValid ? { message, position } : undefined;
  }

  /** Describes the deferred messages of `source`, all of which have numbers up to `through`. */
  report(source: number, through: number): DeferredReport {
    const { count = 0, bytesByDepth = [], first } = this.#sources.get(source) ?? {};
    if (first === undefined) return { ...NONE_DEFERRED, through };
    const oldestMs = Math.min(...Array.from(this.#oldestByDepth(source), ({ atMs }) => atMs));
    const bytes = bytesByDepth.reduce((sum, part) => sum + part);
    return { through, count, bytes, rank: first.rank, oldestMs, deepestBytes: bytesByDepth[first.depth] };
  }

  #note(source: number, record: Uint8Array, sign: 1 | -1): Source {
    const figures = this.#sources.get(source) ?? {
      count: 0,
      bytesByDepth: new Array<number>(DEPTH_MAX + 1).fill(0),
      first: undefined,
    };
    this.#sources.set(source, figures);
    figures.count += sign;
    figures.bytesByDepth[Math.min(record[DEPTH_AT] ?? 0, DEPTH_MAX)] += sign * (record.length + MESSAGE_OVERHEAD_BYTES);
    return figures;
  }

  /** Yields the oldest message of each depth, beginning with the greatest. */
  *#oldestByDepth(source: number): Generator<Turn> {
    const { bytesByDepth } = this.#sources.get(source) as Source;
    for (let depth = DEPTH_MAX; depth >= 0; depth--) {
      if (bytesByDepth[depth] === 0) continue;
      const entry = this.#store.first(deferredRange(RESERVED_DEFERRED_ORDER, source, DEPTH_COUNTED - depth));
      if (entry === undefined) continue;
      const { number, atMs } = readDeferredKey(entry.key);
      yield { source, pair: readNumbers(entry.value, 1)[0], depth, number, atMs, rank: rankOf(depth, atMs) };
    }
  }

  #findFirst(source: number): void {
    const figures = this.#sources.get(source) as Source;
    [figures.first] = this.#oldestByDepth(source);
    if (figures.first === undefined || figures.count <= 0) this.#sources.delete(source);
    // The order of the map differs after a restore, so it must not break a tie.
    let next: Turn | undefined;
    for (const { first } of this.#sources.values())
      if (first !== undefined && (next === undefined || (first.rank - next.rank || first.source - next.source) < 0))
        next = first;
    this.next = next;
  }
}
