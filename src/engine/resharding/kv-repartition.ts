/**
 * Redistributes the keys of the kv machine from N old shards to M new shards. The serialized state of each old shard is
 * read once and kept in memory. The state of each new shard is then built by merging the records that belong to it.
 *
 * - Keys keep their revisions. Every new shard continues above the highest revision of any old shard, so fencing tokens
 *   never decrease. The change history is dropped, so a watch from an old revision is told that its history is gone.
 * - Each shard has its own replicated clock, the log time. Every new shard starts at the latest log time of any old
 *   shard, and stored times are shifted by the difference, so a key keeps its remaining time to live.
 * - Some internal records (idempotency, run and lease records) do not reveal the key that routed them to their shard.
 *   These "unrouted" records are copied to every new shard that may need them (placement.ts).
 * - The keys that hold messages between shards are rewritten (message-repartition.ts).
 */
import { fromWords, highWord } from '../../base/bits.ts';
import { MEMORY_PERCENT_MAX } from '../../base/limits.ts';
import { parseRecipeKey } from '../../client/store/keyspace.ts';
import { reservedKind } from '../../client/store/reserved-kind.ts';
import { classOf, classWords, EXPIRY_WORDS } from '../../machine/kv/block.ts';
import {
  IMAGE_CHUNK_BYTES,
  IMAGE_VERSION,
  LEASE_ID_MAX,
  RESERVED_BYTES,
  RESERVED_LEASE,
} from '../../machine/kv/protocol/layout.ts';
import { messageEntryAt } from '../capture/message-channels.ts';
import { ChunkStore } from './chunk-store.ts';
import { type KvHead, nextChunk, openKvImage, wordsOf } from './kv-source.ts';
import { MessageRepartition } from './message-repartition.ts';
import { type Placement, textOfKey, UNROUTED } from './placement.ts';
import {
  compareRecords,
  keyOfRecord,
  RECORD_EXPIRY,
  RECORD_KEY,
  RECORD_REVISION,
  RecordList,
  RecordMerge,
  recordWords,
  type SourceRecord,
} from './record-merge.ts';
import { cannotReshard, keyInTwoShards, megabytes } from './refusals.ts';

/**
 * The maximum memory of one kv shard, in bytes. A kv machine can address 2^31 four-byte words (8 GiB), and rejects
 * writes shortly before that memory is full.
 */
export const SHARD_BYTES_MAX = (2 ** 33 * MEMORY_PERCENT_MAX) / 100;
const CHUNK_WORDS = IMAGE_CHUNK_BYTES / 4;
const US_PER_MS = 1000;
/**
 * The first byte of every internal key, whether it belongs to a recipe (such as a lock or a rate limiter) or to the kv
 * machine itself.
 */
const RESERVED_FIRST_BYTE = 0xff;
/**
 * The name of the rate limiter recipe. A rate limiter stores a reading of its shard's clock, as decimal microseconds,
 * so resharding must adjust that value to the new shard's clock.
 */
const RATE_RECIPE = 'rate';

interface KvSource extends KvHead {
  logTimeMs: number;
  /**
   * The ids of the leases in this old shard that have expired but are still stored, because not all of their keys have
   * been deleted yet.
   */
  expiredLeases: Set<number>;
}

const numberAt = (words: Int32Array, at: number): number => fromWords(words[at], words[at + 1]);

export class KvRepartition {
  readonly #placement: Placement;
  readonly #sources = new Map<number, KvSource>();
  readonly #store = new ChunkStore();
  readonly #chunks: Int32Array[] = [];
  readonly #output = new OutputChunk();
  /**
   * `#routed` has one list of kv records per new shard. `#unrouted` holds the internal records whose new shard cannot
   * be determined: list i has the records of all old shards whose number modulo `Placement.classes` is i, and is copied
   * to all new shards with the same remainder.
   */
  readonly #routed: RecordList[];
  readonly #unrouted: RecordList[];
  /** Caches the number of distinct keys in each list of `#unrouted`, by the index of the list. */
  readonly #distinct = new Map<number, number>();
  readonly #messages: MessageRepartition;
  #version = 0;
  #revision = 0;
  #calendarMs = Number.NEGATIVE_INFINITY;

  constructor(placement: Placement) {
    this.#placement = placement;
    this.#messages = new MessageRepartition(placement.plan.to);
    this.#routed = Array.from({ length: placement.plan.to }, () => new RecordList());
    this.#unrouted = Array.from({ length: placement.classes }, () => new RecordList());
  }

  /** True if at least one old shard contained kv state. */
  get isUsed(): boolean {
    return this.#sources.size > 0;
  }

  /** The total size of the serialized kv state of all new shards. */
  get imageBytes(): number {
    return this.#routed.reduce((sum, list, shard) => sum + list.imageBytes + this.#unroutedOf(shard).imageBytes, 0);
  }

  /**
   * The extra memory that one replica needs because records with an unknown routing key are copied to several shards.
   */
  get copiedBytes(): number {
    const { plan, classes } = this.#placement;
    return (plan.to / classes - 1) * this.#unrouted.reduce((sum, list) => sum + list.memoryBytes, 0);
  }

  #unroutedOf(shard: number): RecordList {
    return this.#unrouted[shard % this.#unrouted.length];
  }

  /**
   * Reads the serialized kv state of an old shard, yielding after each chunk. `first` is its first chunk and `rest`
   * supplies the others. Chunks after the end of the kv state are left in `rest`.
   */
  *read(shard: number, logTimeMs: number, first: Uint8Array, rest: Iterator<Uint8Array>): Generator<void> {
    const { head, chunks } = yield* openKvImage(first, rest);
    const source = { ...head, logTimeMs, expiredLeases: new Set<number>() };
    this.#sources.set(shard, source);
    this.#version = Math.max(this.#version, head.version);
    this.#revision = Math.max(this.#revision, head.revision);
    if (head.version > IMAGE_VERSION) this.#calendarMs = Math.max(this.#calendarMs, logTimeMs + head.calendarOffset);
    for (let left = head.keys; left > 0; yield)
      left -= this.#distribute(shard, source, this.#store.keep(nextChunk(chunks)));
  }

  /**
   * Adds each kv record in a chunk of an old shard's snapshot to the list for the record's new shard. Returns the
   * number of records in the chunk.
   */
  #distribute(shard: number, source: KvSource, chunk: Uint8Array): number {
    const words = wordsOf(chunk);
    const index = this.#chunks.push(words) - 1;
    let count = 0;
    for (let at = 0; at < words.length; at += recordWords(words, at), count++) {
      const entry = this.#placement.isStoreBacked ? messageEntryAt(chunk, 4 * at) : undefined;
      if (entry !== undefined) {
        this.#messages.add(shard, entry);
        continue;
      }
      const key = 4 * (at + RECORD_KEY);
      const target = this.#placement.ofStoredKey(shard, chunk, key, key + words[at]);
      if (target === UNROUTED) noteExpiredLease(source, words, at);
      this.#add(target === UNROUTED ? this.#unroutedOf(shard) : this.#routed[target], shard, index, at);
    }
    return count;
  }

  #add(list: RecordList, source: number, chunk: number, at: number): void {
    const words = this.#chunks[chunk];
    const size = recordWords(words, at);
    const hasExpiry = (words[at + RECORD_EXPIRY] | words[at + RECORD_EXPIRY + 1]) !== 0;
    list.add(source, chunk, at);
    list.imageBytes += 4 * size;
    list.memoryBytes += 4 * classWords(classOf(hasExpiry ? size : size - EXPIRY_WORDS, true));
  }

  /** Call it once, after all old shards have been read. The messages are merged like those of one more old shard. */
  placeMessages(): void {
    for (const { shard, words } of this.#messages.records())
      this.#add(this.#routed[shard], this.#placement.plan.from, this.#chunks.push(words) - 1, 0);
  }

  /** Throws ERR_SYNOD_RESHARD if a new shard would be too large for a kv machine. */
  checkCapacity(bytesMax = SHARD_BYTES_MAX): void {
    for (const [shard, list] of this.#routed.entries()) {
      const bytes = list.memoryBytes + this.#unroutedOf(shard).memoryBytes;
      if (bytes <= bytesMax) continue;
      throw cannotReshard(
        `the new shard ${shard} would hold ${megabytes(bytes)}, and the limit is ${megabytes(bytesMax)}. Choose more shards, or spread the keys over more tags.`,
      );
    }
  }

  /**
   * Yields the serialized kv state of a new shard in chunks. `logTimeMs` is the starting value of the shard's
   * replicated clock. Each chunk is valid only until the next chunk is requested.
   */
  *image(shard: number, logTimeMs: number): Generator<Uint8Array> {
    const revision = this.#revision + 1;
    const offset = this.#version > IMAGE_VERSION ? this.#calendarMs - logTimeMs : 0;
    const keys = this.#routed[shard].count + this.#countDistinct(shard % this.#unrouted.length);
    const revisions = [revision, highWord(revision), revision, highWord(revision)];
    yield new Uint8Array(
      Int32Array.of(this.#version, offset, ...revisions, 0, highWord(offset), keys, highWord(keys)).buffer,
    );
    const merge = new RecordMerge(this.#chunks, [this.#routed[shard], this.#unroutedOf(shard)]);
    const chunk = this.#output;
    while (merge.current !== undefined) {
      this.#fill(chunk, merge, logTimeMs);
      yield chunk.take();
    }
  }

  #fill(chunk: OutputChunk, merge: RecordMerge, logTimeMs: number): void {
    const record: SourceRecord = { source: 0, words: chunk.words, at: 0 };
    while (merge.current !== undefined && chunk.size < CHUNK_WORDS) {
      this.#takeNext(merge, record);
      this.#write(chunk, record, logTimeMs);
    }
  }

  #countDistinct(unroutedClass: number): number {
    let count = this.#distinct.get(unroutedClass);
    if (count !== undefined) return count;
    const merge = new RecordMerge(this.#chunks, [this.#unrouted[unroutedClass]]);
    const record: SourceRecord = { source: 0, words: new Int32Array(), at: 0 };
    for (count = 0; merge.current !== undefined; count++) this.#takeNext(merge, record);
    this.#distinct.set(unroutedClass, count);
    return count;
  }

  /**
   * Consumes all records that have the next key in the merge. If several old shards have a record with that key, only
   * one is kept; it is returned through the `kept` argument.
   */
  #takeNext(merge: RecordMerge, kept: SourceRecord): void {
    copyRecord(merge.current as SourceRecord, kept);
    merge.advance();
    for (let next = merge.current; next !== undefined && haveSameKey(kept, next); next = merge.current) {
      if (this.#supersedes(next, kept)) copyRecord(next, kept);
      merge.advance();
    }
  }

  /**
   * Decides between two records from different old shards that have the same key, and returns true if `one` should be
   * kept instead of `other`. Only internal records without a routing key may exist in several shards, so any other
   * duplicate throws.
   */
  #supersedes(one: SourceRecord, other: SourceRecord): boolean {
    const key = keyOfRecord(one.words, one.at);
    if (this.#placement.ofStoredKey(one.source, key, 0, key.length) !== UNROUTED)
      throw keyInTwoShards(textOfKey(key), [Math.min(one.source, other.source), Math.max(one.source, other.source)]);
    const newer = numberAt(one.words, one.at + RECORD_REVISION) - numberAt(other.words, other.at + RECORD_REVISION);
    // Of two records with the same key, the one with the higher revision is kept. Leases are an exception: a lease has
    // a record in each shard, and the record that expires last is kept, so that the lease does not end before its
    // holder expects.
    if (newer !== 0 && reservedKind(key) !== RESERVED_LEASE) return newer > 0;
    return this.#remainingMs(one) > this.#remainingMs(other);
  }

  #remainingMs({ source, words, at }: SourceRecord): number {
    const expiry = numberAt(words, at + RECORD_EXPIRY);
    return expiry > 0 ? expiry - (this.#sources.get(source) as KvSource).logTimeMs : Number.POSITIVE_INFINITY;
  }

  #write(chunk: OutputChunk, { source: shard, words, at }: SourceRecord, logTimeMs: number): void {
    const expiry = numberAt(words, at + RECORD_EXPIRY);
    if (expiry === 0) {
      chunk.append(words, at);
      return;
    }
    const source = this.#sources.get(shard) as KvSource;
    const shiftMs = logTimeMs - source.logTimeMs;
    const isRecipe = (words[at + RECORD_KEY] & 0xff) === RESERVED_FIRST_BYTE;
    const isRate = isRecipe && shiftMs > 0 && parseRecipeKey(keyOfRecord(words, at))?.recipe === RATE_RECIPE;
    const to = isRate ? chunk.append(shiftRate(words, at, shiftMs), 0) : chunk.append(words, at);
    // If the key's lease had already expired in the old shard, make the key expire at once. Otherwise an unexpired
    // record of the same lease, merged in from another old shard, could revive the key.
    const hasExpired = expiry >= -LEASE_ID_MAX && source.expiredLeases.has(-expiry);
    const moved = expiry > 0 ? expiry + shiftMs : hasExpired ? logTimeMs : expiry;
    chunk.words[to + RECORD_EXPIRY] = moved;
    chunk.words[to + RECORD_EXPIRY + 1] = highWord(moved);
  }
}

function copyRecord(from: SourceRecord, to: SourceRecord): void {
  to.source = from.source;
  to.words = from.words;
  to.at = from.at;
}

/** The keys within one old shard are distinct, so they need no comparison. */
const haveSameKey = (one: SourceRecord, other: SourceRecord): boolean =>
  one.source !== other.source && compareRecords(one, other) === 0;

function noteExpiredLease(source: KvSource, words: Int32Array, at: number): void {
  const expiry = numberAt(words, at + RECORD_EXPIRY);
  if (expiry > 0 && expiry <= source.logTimeMs && reservedKind(keyOfRecord(words, at)) === RESERVED_LEASE)
    source.expiredLeases.add(numberAt(words, at + RECORD_KEY + RESERVED_BYTES / 4));
}

/** Returns a copy of a rate limiter's kv record, with the timestamp in its value moved forward by `shiftMs`. */
function shiftRate(words: Int32Array, at: number, shiftMs: number): Int32Array {
  const value = RECORD_KEY + ((words[at] + 3) >> 2);
  const before = Buffer.from(words.buffer, words.byteOffset + 4 * (at + value), words[at + 1]).toString('latin1');
  const after = String(Number(before) + shiftMs * US_PER_MS);
  const record = new Int32Array(value + ((after.length + 3) >> 2));
  record.set(words.subarray(at, at + value));
  record[1] = Buffer.from(record.buffer).write(after, 4 * value, 'latin1');
  return record;
}

/**
 * Collects whole records into one chunk of a new shard's serialized state. The buffer is reused for every chunk. It is
 * shared memory, because only then can the addon compute its checksum.
 */
class OutputChunk {
  words: Int32Array = new Int32Array(new SharedArrayBuffer(2 * IMAGE_CHUNK_BYTES));
  size = 0;

  /**
   * Appends a copy of the kv record that starts at `words[at]`, and returns the copy's offset in the chunk, in 32-bit
   * words.
   */
  append(words: Int32Array, at: number): number {
    const to = this.size;
    const count = recordWords(words, at);
    if (to + count > this.words.length) {
      const grown = new Int32Array(new SharedArrayBuffer(8 * (to + count)));
      grown.set(this.words);
      this.words = grown;
    }
    const own = this.words;
    for (let i = 0; i < count; i++) own[to + i] = words[at + i];
    this.size = to + count;
    return to;
  }

  take(): Uint8Array {
    const bytes = new Uint8Array(this.words.buffer, 0, 4 * this.size);
    this.size = 0;
    return bytes;
  }
}
