/**
 * The snapshot format: a sequence of checksummed blocks. Each block records its own index and the snapshot's watermark.
 * The state machine supplies its state as chunks (byte arrays).
 *
 *   | HEADER | DATA | DATA | … | END |          a chunk is one or more DATA blocks, of which the last has KIND 3
 *
 * A block has a header of SNAPSHOT_BLOCK_HEADER_BYTES, a payload, and zeros up to a multiple of 8.
 *
 *   0   MAGIC            4   KIND               1 header, 2 data, 3 data that ends its chunk, 4 end
 *   8   LENGTH           12  CRC                crc32c of the rest of the block, seeded with the previous block's CRC
 *   16  INDEX (2)        24  WATERMARK (2)      the block's number; the snapshot covers all slots below the watermark
 *
 * The checksums are chained, so that blocks from two snapshots never combine into a valid third one.
 *
 * The payload of HEADER is the version, the group and the cluster id (two 32-bit words). Version 3, used after the
 * first membership change, adds the membership as of the watermark (rule M13). The payload of END is the number of
 * preceding blocks (two words) and two zero words. A replica adds the hashes of its log up to the watermark, followed by
 * their origin (two words) and their number. A stored snapshot may lack those words.
 *
 * Resharding writes the body of a snapshot before its name is known, then edits of it (edits.ts), and its front last:
 *
 *   | HEADER | JOIN | DATA of the chunks … | DATA of the edits … | END |
 *
 * JOIN (KIND 5) pads the front to FRONT_BYTES. The blocks after it have the watermark 0, and their chain starts at a
 * random seed. Its payload is that seed, and the index, seed and offset (two words) of the first block of the edits.
 */
import { types } from 'node:util';
import { assert } from '../../base/assert.ts';
import { align, fromWords, highWord, lowWord } from '../../base/bits.ts';
import type { ChecksumBinding } from '../../base/crc32c.ts';
import { crc32c, NativeChecksum } from '../../base/crc32c.ts';
import { SynodError } from '../../base/errors.ts';
import { SNAPSHOT_BLOCK_BYTES } from '../../base/limits.ts';
import type { GroupId, Slot } from '../../base/types.ts';
import { decodeMembers, encodeMembers, type MemberSet } from '../../paxos/member-set.ts';
import { applyEdits, decodeEdits } from './edits.ts';

export const SNAPSHOT_FORMAT_VERSION = 2;
/** The format version in which the snapshot's header also lists the cluster's members. */
const VERSION_WITH_MEMBERS = 3;
export const SNAPSHOT_BLOCK_HEADER_BYTES = 32;
const MAGIC = 0x5a7c5d02;
const KIND_HEADER = 1;
const KIND_DATA = 2;
const KIND_CHUNK_END = 3;
const KIND_END = 4;
const KIND_JOIN = 5;
/** It holds the longest list of members. */
export const FRONT_BYTES = 1 << 14;
const PAYLOAD_MAX = SNAPSHOT_BLOCK_BYTES - SNAPSHOT_BLOCK_HEADER_BYTES;
const CRC_AT = 12;
const CRC_END = 16;
const SMALL_PAYLOAD_BYTES = 16;
/** The most log hashes that a snapshot stores. */
export const CHAIN_HASHES_MAX = 1024;
const CHAIN_FOOTER_WORDS = 3;
/** The size of one read from storage. */
const READ_BYTES = 1 << 20;

export interface SnapshotName {
  clusterId: number;
  group: GroupId;
  watermark: Slot;
}

/** The hashes of the log that a snapshot replaces (replica/group/log-chain.ts). */
export interface ChainTail {
  origin: Slot;
  /** The hashes at consecutive watermarks, of which the last is the snapshot's. */
  hashes: Int32Array;
}

/** The place of a block in the body of an edited snapshot. `seed` is the checksum that its own one continues. */
export interface BodyPosition {
  index: number;
  seed: number;
  offset: number;
}

export const startOfBody = (seed: number): BodyPosition => ({ index: 2, seed, offset: FRONT_BYTES });

export type Crc = (bytes: Uint8Array, offset: number, length: number, seed: number) => number;

/** Random access to the bytes of a published or growing snapshot. */
export interface SnapshotSource {
  readonly size: number;
  read(offset: number, target: Uint8Array, size: number): void;
}

const NOTHING = new Uint8Array(0);

/**
 * A buffer in which snapshot blocks are assembled or read. It is shared memory, so that it can be registered once with
 * the native addon, which computes the checksums. Buffers are pooled, because the addon accepts only a limited number
 * of registrations.
 */
interface Scratch {
  readonly bytes: Uint8Array;
  readonly words: Int32Array;
}

const idleScratch: Scratch[] = [];

function takeScratch(): Scratch {
  const idle = idleScratch.pop();
  if (idle !== undefined) return idle;
  const memory = new SharedArrayBuffer(READ_BYTES);
  return { bytes: new Uint8Array(memory), words: new Int32Array(memory) };
}

/**
 * Splits the serialized state of a state machine into checksummed blocks, and passes each finished block to `append`.
 */
export class SnapshotEncoder {
  readonly #watermark: Slot;
  readonly #crc: Crc;
  readonly #append: (block: Uint8Array) => void;
  readonly #scratch = takeScratch();
  readonly #bytes = this.#scratch.bytes;
  readonly #words = this.#scratch.words;
  #blocks = 0;
  #offset = 0;
  #chained = 0;
  #isClosed = false;

  /**
   * `members` is the membership that applies to the slots after the snapshot. It is undefined if the membership has
   * never changed. Given a position instead of a name, it continues the body of an edited snapshot there.
   */
  constructor(name: SnapshotName | BodyPosition, crc: Crc, append: (block: Uint8Array) => void, members?: MemberSet) {
    this.#watermark = 'seed' in name ? 0 : name.watermark;
    this.#crc = crc;
    this.#append = append;
    if ('seed' in name) {
      [this.#blocks, this.#chained, this.#offset] = [name.index, name.seed, name.offset];
      return;
    }
    const payload = this.#words.subarray(SNAPSHOT_BLOCK_HEADER_BYTES / 4);
    const version = members === undefined ? SNAPSHOT_FORMAT_VERSION : VERSION_WITH_MEMBERS;
    payload.set([version, name.group, lowWord(name.clusterId), highWord(name.clusterId)]);
    const named = members === undefined ? NOTHING : encodeMembers(members);
    this.#bytes.set(named, SNAPSHOT_BLOCK_HEADER_BYTES + SMALL_PAYLOAD_BYTES);
    this.#finish(KIND_HEADER, SMALL_PAYLOAD_BYTES + named.length);
  }

  /**
   * Encodes as much of `chunk`, starting at offset `from`, as fits in one snapshot block. Returns the offset in `chunk`
   * at which the next call must continue.
   */
  put(chunk: Uint8Array, from: number): number {
    assert(!this.#isClosed, 'nothing may be written after the end of a snapshot');
    assert(from >= 0 && from <= chunk.length, 'a block must begin inside its chunk');
    const length = Math.min(PAYLOAD_MAX, chunk.length - from);
    this.#bytes.set(chunk.subarray(from, from + length), SNAPSHOT_BLOCK_HEADER_BYTES);
    const end = from + length;
    this.#finish(end === chunk.length ? KIND_CHUNK_END : KIND_DATA, length);
    return end;
  }

  putWhole(chunk: Uint8Array): void {
    let from = 0;
    do from = this.put(chunk, from);
    while (from < chunk.length);
  }

  /** The place of the next block. */
  get position(): BodyPosition {
    return { index: this.#blocks, seed: this.#chained, offset: this.#offset };
  }

  /** Completes the front of an edited snapshot, whose body begins with `seed`. Call it in place of `put` and `end`. */
  join(seed: number, edits: BodyPosition): void {
    const payload = [seed, edits.index, edits.seed, lowWord(edits.offset), highWord(edits.offset)];
    const length = FRONT_BYTES - this.#offset - SNAPSHOT_BLOCK_HEADER_BYTES;
    assert(this.#blocks === 1 && length >= 4 * payload.length, 'the front of a snapshot must hold its header');
    this.#words.fill(0, 0, FRONT_BYTES / 4).set(payload, SNAPSHOT_BLOCK_HEADER_BYTES / 4);
    this.#finish(KIND_JOIN, length);
    this.close();
  }

  end(tail?: ChainTail): void {
    const payload = this.#words.subarray(SNAPSHOT_BLOCK_HEADER_BYTES / 4);
    payload.set([lowWord(this.#blocks), highWord(this.#blocks), 0, 0]);
    let length = SMALL_PAYLOAD_BYTES;
    if (tail !== undefined) {
      const { origin, hashes } = tail;
      // Any padding goes in front, so that the footer ends the file.
      const words = [
        ...(hashes.length % 2 === 0 ? [0] : []),
        ...hashes,
        lowWord(origin),
        highWord(origin),
        hashes.length,
      ];
      payload.set(words, SMALL_PAYLOAD_BYTES / 4);
      length += 4 * words.length;
    }
    this.#finish(KIND_END, length);
    this.close();
  }

  /**
   * Returns the encoder's buffer to the pool. `end()` does this itself; a caller that abandons the snapshot must call
   * `close()`. It is idempotent.
   */
  close(): void {
    if (!this.#isClosed) idleScratch.push(this.#scratch);
    this.#isClosed = true;
  }

  #finish(kind: number, length: number): void {
    const size = align(SNAPSHOT_BLOCK_HEADER_BYTES + length, 8);
    this.#bytes.fill(0, SNAPSHOT_BLOCK_HEADER_BYTES + length, size);
    const watermark = this.#watermark;
    this.#words.set([MAGIC, kind, length, 0, lowWord(this.#blocks), highWord(this.#blocks)]);
    this.#words.set([lowWord(watermark), highWord(watermark)], 6);
    this.#chained = blockCrc(this.#crc, this.#bytes, 0, size, this.#chained);
    this.#words[3] = this.#chained;
    this.#append(this.#bytes.subarray(0, size));
    this.#blocks += 1;
    this.#offset += size;
  }
}

/** Returns the encoded size of a snapshot with these chunks, assuming that it has no member list and no log hash. */
export function snapshotBytes(chunks: Iterable<{ length: number }>): number {
  const blockOf = (length: number): number => align(SNAPSHOT_BLOCK_HEADER_BYTES + length, 8);
  let bytes = 2 * blockOf(SMALL_PAYLOAD_BYTES);
  for (const { length } of chunks) {
    const whole = Math.floor(Math.max(0, length - 1) / PAYLOAD_MAX);
    bytes += whole * blockOf(PAYLOAD_MAX) + blockOf(length - whole * PAYLOAD_MAX);
  }
  return bytes;
}

/**
 * Returns the checksum of the snapshot block at offset `at` of `bytes`. `size` includes the block's padding, and
 * `chained` is the checksum of the previous block.
 */
function blockCrc(crc: Crc, bytes: Uint8Array, at: number, size: number, chained: number): number {
  return crc(bytes, at + CRC_END, size - CRC_END, crc(bytes, at, CRC_AT, chained)) | 0;
}

/**
 * Yields a snapshot's chunks in order. Throws ERR_SYNOD_SNAPSHOT_DAMAGED at the first damaged block, and
 * ERR_SYNOD_DIRECTORY_MISMATCH if the snapshot is valid but belongs to another cluster or shard. If `isBorrowed` is
 * set, each chunk is valid only until the next is requested.
 */
export function* readSnapshot(
  source: SnapshotSource,
  name: SnapshotName,
  crc: Crc,
  isBorrowed = false,
): Generator<Uint8Array> {
  const scratches = [takeScratch()];
  try {
    const blocks = new BlockReader(source, name, crc, scratches[0]);
    blocks.next();
    if (!blocks.isHeader()) throw blocks.foreign();
    blocks.next();
    const { edits } = blocks;
    if (edits === undefined) return yield* readChunks(blocks, isBorrowed);
    scratches.push(takeScratch());
    const tail = new BlockReader(source, name, crc, scratches[1], edits);
    blocks.next();
    tail.next();
    yield* applyEdits(readChunks(blocks, isBorrowed, edits.offset), decodeEdits(readChunks(tail, false)));
  } finally {
    idleScratch.push(...scratches);
  }
}

/** Yields the chunks from the current block up to the END block, or else up to the offset `end`. */
function* readChunks(blocks: BlockReader, isBorrowed: boolean, end = Number.POSITIVE_INFINITY): Generator<Uint8Array> {
  let chunk = NOTHING;
  let length = 0;
  for (; blocks.kind !== KIND_END && blocks.end <= end; blocks.next()) {
    const payload = blocks.payload();
    if (length + payload.length > chunk.length)
      chunk = grown(chunk, length + payload.length, blocks.kind === KIND_CHUNK_END);
    chunk.set(payload, length);
    length += payload.length;
    if (blocks.kind === KIND_DATA) continue;
    yield chunk.subarray(0, length);
    // Start a new buffer for the next chunk. The state machine may keep a reference to the yielded chunk, so reusing
    // its memory could corrupt the restored state.
    if (!isBorrowed) chunk = NOTHING;
    length = 0;
  }
  if (length > 0 || (blocks.end <= end && !blocks.isEnd())) throw blocks.damaged('it ends too early');
}

/** True if a snapshot has edits. Reading it then needs random access. */
export function isEdited(source: SnapshotSource): boolean {
  const first = readFirstBlock(source);
  if (first === undefined || source.size < Math.max(FRONT_BYTES, first.byteLength + SNAPSHOT_BLOCK_HEADER_BYTES))
    return false;
  const second = new Int32Array(2);
  source.read(first.byteLength, new Uint8Array(second.buffer), second.byteLength);
  return second[1] === KIND_JOIN;
}

/** Returns the cluster, group and watermark from the first block, or undefined if that block is invalid. */
export function readSnapshotName(source: SnapshotSource): SnapshotName | undefined {
  const words = readFirstBlock(source);
  if (words === undefined) return undefined;
  const [, group, low, high] = words.subarray(SNAPSHOT_BLOCK_HEADER_BYTES / 4) as unknown as number[];
  const watermark = fromWords(words[6], words[7]);
  return { clusterId: fromWords(low as number, high as number), group: group as GroupId, watermark };
}

/**
 * Returns the membership that applies to the slots after the snapshot, or undefined if the membership had never
 * changed. Throws ERR_SYNOD_SNAPSHOT_DAMAGED.
 */
export function readSnapshotMembers(source: SnapshotSource): MemberSet | undefined {
  const words = readFirstBlock(source);
  if (words === undefined) throw new SynodError('ERR_SYNOD_SNAPSHOT_DAMAGED', 'The header of a snapshot is damaged.');
  if (words[SNAPSHOT_BLOCK_HEADER_BYTES / 4] !== VERSION_WITH_MEMBERS) return undefined;
  const bytes = new Uint8Array(words.buffer, SNAPSHOT_BLOCK_HEADER_BYTES + SMALL_PAYLOAD_BYTES);
  return decodeMembers(bytes.subarray(0, words[2] - SMALL_PAYLOAD_BYTES));
}

/** Returns the log hashes of a snapshot, or undefined if it stores none. They are valid only if it is intact. */
export function readSnapshotChain(source: SnapshotSource): ChainTail | undefined {
  const lastWords = (count: number): Int32Array => {
    const words = new Int32Array(count);
    source.read(source.size - words.byteLength, new Uint8Array(words.buffer), words.byteLength);
    return words;
  };
  const end = lastWords((SNAPSHOT_BLOCK_HEADER_BYTES + SMALL_PAYLOAD_BYTES) / 4);
  if (end[0] === MAGIC && end[1] === KIND_END && end[2] === SMALL_PAYLOAD_BYTES) return undefined;
  const [low, high, count] = end.subarray(-CHAIN_FOOTER_WORDS);
  if (count < 1 || count > CHAIN_HASHES_MAX || 4 * (count + CHAIN_FOOTER_WORDS) > source.size) return undefined;
  return { origin: fromWords(low, high), hashes: lastWords(count + CHAIN_FOOTER_WORDS).subarray(0, count) };
}

/** Reads a snapshot's header block. Returns undefined if that block is invalid. */
function readFirstBlock(source: SnapshotSource): Int32Array | undefined {
  const head = new Int32Array(SNAPSHOT_BLOCK_HEADER_BYTES / 4);
  if (source.size < SNAPSHOT_BLOCK_HEADER_BYTES + SMALL_PAYLOAD_BYTES) return undefined;
  source.read(0, new Uint8Array(head.buffer), head.byteLength);
  const [magic, kind, length] = head as unknown as [number, number, number];
  if (magic !== MAGIC || kind !== KIND_HEADER || length < SMALL_PAYLOAD_BYTES || length > PAYLOAD_MAX) return undefined;
  const bytes = new Uint8Array(align(SNAPSHOT_BLOCK_HEADER_BYTES + length, 8));
  if (source.size < bytes.length) return undefined;
  source.read(0, bytes, bytes.length);
  const words = new Int32Array(bytes.buffer);
  const version = words[SNAPSHOT_BLOCK_HEADER_BYTES / 4];
  const isKnown = version === SNAPSHOT_FORMAT_VERSION || version === VERSION_WITH_MEMBERS;
  return isKnown && words[3] === blockCrc(crc32c, bytes, 0, bytes.length, 0) ? words : undefined;
}

/**
 * Returns a copy of `chunk` that can hold `length` bytes. Extra capacity is added only if more data will be appended
 * (`isLast` is false), because most chunks are small and are complete after one snapshot block. A chunk of
 * the kv store usually ends just after its first block.
 */
function grown(chunk: Uint8Array<ArrayBuffer>, length: number, isLast: boolean): Uint8Array<ArrayBuffer> {
  const spare = length <= PAYLOAD_MAX ? PAYLOAD_MAX >> 4 : length;
  const larger = new Uint8Array(isLast ? length : length + spare);
  larger.set(chunk);
  return larger;
}

/**
 * Verifies the checksums of a snapshot while it is being written, without decoding its contents. Throws
 * ERR_SYNOD_SNAPSHOT_DAMAGED at the first damaged block.
 */
export class SnapshotVerifier {
  readonly #source: { size: number; read: SnapshotSource['read'] };
  readonly #scratch = takeScratch();
  readonly #blocks: BlockReader;
  #isInChunk = false;
  #isClosed = false;

  constructor(read: SnapshotSource['read'], name: SnapshotName, crc: Crc) {
    this.#source = { size: 0, read };
    this.#blocks = new BlockReader(this.#source, name, crc, this.#scratch);
  }

  /**
   * Reports that the snapshot now has `size` bytes, and verifies the new blocks that are certain to be complete. It
   * does nothing unless `size` has grown since the last call.
   */
  advance(size: number): void {
    if (size <= this.#source.size) return;
    this.#source.size = size;
    while (this.#blocks.end + SNAPSHOT_BLOCK_BYTES <= size) this.#next();
  }

  /** Verifies the remaining blocks of a snapshot whose final length is `size`. */
  finish(size: number): void {
    this.#source.size = size;
    do this.#next();
    while (this.#blocks.kind !== KIND_END);
    if (this.#isInChunk || !this.#blocks.isEnd()) throw this.#blocks.damaged('it ends too early');
  }

  #next(): void {
    const blocks = this.#blocks;
    if (blocks.kind === KIND_END) throw blocks.damaged('data follows its end block');
    blocks.next();
    if (blocks.kind === KIND_HEADER && !blocks.isHeader()) throw blocks.foreign();
    this.#isInChunk = blocks.kind === KIND_DATA;
  }

  /** Releases the buffer. It is idempotent. */
  close(): void {
    if (!this.#isClosed) idleScratch.push(this.#scratch);
    this.#isClosed = true;
  }
}

/** Iterates over the checksummed blocks of a snapshot, reading many at a time from storage. */
class BlockReader {
  readonly #source: SnapshotSource;
  readonly #name: SnapshotName;
  readonly #crc: Crc;
  readonly #bytes: Uint8Array;
  readonly #words: Int32Array;
  /**
   * `#base` is the file offset of the buffer's first byte, `#held` the number of bytes in the buffer, and `#at` the
   * offset of the current block in the buffer.
   */
  #base = 0;
  #held = 0;
  #at = 0;
  #size = 0;
  #index = -1;
  #chained = 0;
  #watermark: Slot;
  kind = 0;
  /** Where the edits begin, once a JOIN block has been read. */
  edits: BodyPosition | undefined;

  constructor(source: SnapshotSource, name: SnapshotName, crc: Crc, { bytes, words }: Scratch, from?: BodyPosition) {
    this.#source = source;
    this.#name = name;
    this.#crc = crc;
    this.#bytes = bytes;
    this.#words = words;
    this.#watermark = from === undefined ? name.watermark : 0;
    if (from !== undefined) [this.#index, this.#chained, this.#base] = [from.index - 1, from.seed, from.offset];
  }

  next(): void {
    this.#at += this.#size;
    this.#index += 1;
    if (this.#at + SNAPSHOT_BLOCK_BYTES > this.#held) this.#refill();
    const length = this.#readHeader();
    this.#size = align(SNAPSHOT_BLOCK_HEADER_BYTES + length, 8);
    if (this.#at + this.#size > this.#held) throw this.damaged('it is cut off');
    const crc = blockCrc(this.#crc, this.#bytes, this.#at, this.#size, this.#chained);
    if (this.#word(3) !== crc) throw this.damaged('a block does not match its checksum');
    this.#chained = crc;
    this.kind = this.#word(1);
    if (this.kind === KIND_JOIN && this.#index === 1) this.#join();
    else if (this.kind < KIND_HEADER || this.kind > KIND_END) throw this.damaged('a block has an unknown kind');
    if ((this.kind === KIND_HEADER) !== (this.#index === 0)) throw this.damaged('its header is not the first block');
  }

  #join(): void {
    const [first, index, seed, low, high] = this.#words.subarray((this.#at + SNAPSHOT_BLOCK_HEADER_BYTES) / 4);
    this.#chained = first;
    this.#watermark = 0;
    this.edits = { index, seed, offset: fromWords(low, high) };
  }

  #readHeader(): number {
    if (this.#at + SNAPSHOT_BLOCK_HEADER_BYTES > this.#held) throw this.damaged('it is cut off');
    const length = this.#word(2);
    const isHeader =
      this.#word(0) === MAGIC &&
      length >= 0 &&
      length <= PAYLOAD_MAX &&
      fromWords(this.#word(4), this.#word(5)) === this.#index &&
      fromWords(this.#word(6), this.#word(7)) === this.#watermark;
    if (!isHeader) throw this.damaged('a block header is invalid');
    return length;
  }

  /** Moves the current block to the front of the buffer, and fills the rest from storage. */
  #refill(): void {
    this.#bytes.copyWithin(0, this.#at, this.#held);
    this.#base += this.#at;
    this.#held -= this.#at;
    this.#at = 0;
    const offset = this.#base + this.#held;
    assert(
      this.#held >= 0 && this.#held < SNAPSHOT_BLOCK_BYTES,
      'the buffer must hold less than one block before it is refilled',
    );
    const more = Math.min(READ_BYTES - this.#held, this.#source.size - offset);
    if (more <= 0) return;
    this.#source.read(offset, this.#bytes.subarray(this.#held), more);
    this.#held += more;
  }

  #word(index: number): number {
    return this.#words[(this.#at >> 2) + index];
  }

  /** The file offset after the current block. */
  get end(): number {
    return this.#base + this.#at + this.#size;
  }

  /** The payload of the current block; valid until `next`. */
  payload(): Uint8Array {
    const from = this.#at + SNAPSHOT_BLOCK_HEADER_BYTES;
    return this.#bytes.subarray(from, from + this.#word(2));
  }

  /** True if the current block is the header of the expected snapshot. */
  isHeader(): boolean {
    const payload = SNAPSHOT_BLOCK_HEADER_BYTES / 4;
    const version = this.#word(payload);
    return (
      this.kind === KIND_HEADER &&
      (version === SNAPSHOT_FORMAT_VERSION || version === VERSION_WITH_MEMBERS) &&
      this.#word(payload + 1) === this.#name.group &&
      fromWords(this.#word(payload + 2), this.#word(payload + 3)) === this.#name.clusterId
    );
  }

  /**
   * Returns true if the current block, an END block, is the last one in the file and states the correct number of
   * preceding blocks.
   */
  isEnd(): boolean {
    const payload = SNAPSHOT_BLOCK_HEADER_BYTES / 4;
    return this.end === this.#source.size && fromWords(this.#word(payload), this.#word(payload + 1)) === this.#index;
  }

  /**
   * Builds the error for an intact snapshot that belongs to another cluster or shard. It has its own error code, so
   * that callers do not discard the file as damaged.
   */
  foreign(): SynodError {
    const { group, watermark } = this.#name;
    return new SynodError(
      'ERR_SYNOD_DIRECTORY_MISMATCH',
      `The snapshot of shard ${group} at slot ${watermark} belongs to another cluster or shard, or another version of Synod wrote it. Remove it, or open it with its own directory and version.`,
    );
  }

  damaged(reason: string): SynodError {
    const { group, watermark } = this.#name;
    return new SynodError(
      'ERR_SYNOD_SNAPSHOT_DAMAGED',
      `The snapshot of shard ${group} at slot ${watermark} is damaged near byte ${this.#base + this.#at}: ${reason}. An older snapshot or a peer's will be used, if there is one.`,
    );
  }
}

/**
 * Returns the checksum function for snapshot blocks, using the addon if it is loaded. Each of the thread's few block
 * buffers is registered with the addon once.
 */
export function snapshotChecksum(binding: ChecksumBinding | undefined): Crc {
  if (binding === undefined) return crc32c;
  const native = new NativeChecksum(binding);
  let seen: Uint8Array | undefined;
  return (bytes, offset, length, seed) => {
    if (bytes !== seen && bytes.byteOffset === 0 && types.isSharedArrayBuffer(bytes.buffer)) native.attach(bytes);
    seen = bytes;
    return native.crc32c(bytes, offset, length, seed);
  };
}
