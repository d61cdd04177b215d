/**
 * A running hash over a group's chosen values, by which replicas compare their logs (rule T20). Each slot adds a summand
 * that is mixed from its number and from the length and checksum of its value. The hash is a sum, so the hash of any
 * range is a difference, and a snapshot's hash also determines the hashes of the slots before it.
 *
 *   origin ┄┄┄ first ─────────── sums ─────────── end ─── summands of open slots ───▶ slots
 *   (hash 0)   (oldest known)                     (commit watermark)
 *
 * The origin is slot 0, unless the log began at a snapshot without a hash, such as a restored backup.
 * @hot
 */
import type { Slot } from '../../base/types.ts';
import { CHAIN_HASHES_MAX, type ChainTail } from '../../storage/snapshot/format.ts';

const CHUNK_SLOTS = 1024;
/** This many hashes outlive the truncation of their slots, so that a member that needs a snapshot is still compared. */
const KEPT_SLOTS = 8192;

export class LogChain {
  /** Cell `w` holds the sum for watermark `w` if `w <= end`, and otherwise the summand of slot `w - 1`. */
  readonly #chunks = new Map<number, Int32Array>();
  /** The chunk that was used last, and its number. Nearly every access is to the same one. */
  #chunk: Int32Array | undefined;
  #chunkNumber = -1;
  #first: Slot = 0;
  /** Added to a cell's sum to give the hash. */
  #offset = 0;
  /** The hash covers the slots from this one on. */
  origin: Slot = 0;
  /** The highest watermark whose hash is known. */
  end: Slot = 0;

  /** Notes the value that the WAL now holds for a slot. Values of chosen slots never change, and are ignored. */
  note(slot: Slot, length: number, crc: number): void {
    if (slot >= this.end) this.#write(slot + 1, summandOf(slot, length, crc));
  }

  /** Adds the noted values of the slots below `commit`, which are chosen. */
  extend(commit: Slot): void {
    for (; this.end < commit; this.end++) this.#write(this.end + 1, this.#read(this.end) + this.#read(this.end + 1));
  }

  /** Starts a new chain at `watermark`, because the values before it are unknown. Values noted after it are kept. */
  restart(watermark: Slot): void {
    this.#first = watermark;
    this.#offset = 0;
    this.origin = watermark;
    this.end = watermark;
    this.#write(watermark, 0);
  }

  /** Continues another replica's chain, which has `hash` at the known `watermark`. */
  join(watermark: Slot, origin: Slot, hash: number): void {
    this.#offset = (hash - this.#read(watermark)) | 0;
    this.origin = origin;
  }

  knows(watermark: Slot): boolean {
    return watermark >= this.#first && watermark <= this.end;
  }

  /** Returns the hash of the slots from the origin up to the known `watermark`. */
  hashAt(watermark: Slot): number {
    return (this.#read(watermark) + this.#offset) | 0;
  }

  /** Returns the hash that a `watermark` above the end will have if the noted values are chosen. */
  expectedHashAt(watermark: Slot): number {
    let hash = this.hashAt(this.end);
    for (let cell = this.end + 1; cell <= watermark; cell++) hash = (hash + this.#read(cell)) | 0;
    return hash;
  }

  /** Returns the summand of the last slot below the known `watermark`, or 0 if that slot is unknown. */
  lastSummandAt(watermark: Slot): number {
    return watermark > this.#first ? (this.#read(watermark) - this.#read(watermark - 1)) | 0 : 0;
  }

  /** Returns what a snapshot at `watermark` stores. */
  tailAt(watermark: Slot): ChainTail | undefined {
    if (!this.knows(watermark)) return undefined;
    const hashes = new Int32Array(Math.min(CHAIN_HASHES_MAX, watermark - this.#first + 1)); // reason: once per snapshot
    for (let i = 0; i < hashes.length; i++) hashes[i] = this.hashAt(watermark - hashes.length + 1 + i);
    return { origin: this.origin, hashes };
  }

  /** Continues from a snapshot at `watermark`. `tail` is undefined if the snapshot stores no hashes. */
  continueFrom(watermark: Slot, tail: ChainTail | undefined): void {
    if (watermark > this.end) this.restart(watermark);
    if (tail === undefined || tail.origin > this.origin || !this.knows(watermark)) return;
    const { origin, hashes } = tail;
    const first = watermark - hashes.length + 1;
    this.join(watermark, origin, hashes[hashes.length - 1]);
    for (; this.#first > first; this.#first--)
      this.#write(this.#first - 1, hashes[this.#first - 1 - first] - this.#offset);
  }

  /** Frees the hashes of old slots after the log was truncated. */
  forget(truncationPoint: Slot): void {
    this.#first = Math.max(this.#first, Math.min(truncationPoint, this.end - KEPT_SLOTS));
    const kept = Math.floor(this.#first / CHUNK_SLOTS);
    if (this.#chunks.size <= Math.floor(this.end / CHUNK_SLOTS) - kept + 2) return;
    this.#chunkNumber = -1;
    for (const number of this.#chunks.keys()) if (number < kept) this.#chunks.delete(number); // reason: after a truncation
  }

  #read(cell: Slot): number {
    const chunk = this.#chunkOf(cell);
    return chunk === undefined ? 0 : chunk[cell & (CHUNK_SLOTS - 1)];
  }

  #write(cell: Slot, value: number): void {
    const chunk = this.#chunkOf(cell);
    if (chunk !== undefined) chunk[cell & (CHUNK_SLOTS - 1)] = value;
    else if (value !== 0) this.#addChunk()[cell & (CHUNK_SLOTS - 1)] = value;
  }

  #chunkOf(cell: Slot): Int32Array | undefined {
    const number = Math.floor(cell / CHUNK_SLOTS);
    if (number !== this.#chunkNumber) {
      this.#chunkNumber = number;
      this.#chunk = this.#chunks.get(number);
    }
    return this.#chunk;
  }

  #addChunk(): Int32Array {
    this.#chunk = new Int32Array(CHUNK_SLOTS);
    this.#chunks.set(this.#chunkNumber, this.#chunk);
    return this.#chunk;
  }
}

/**
 * Mixes a slot's number with its value. Snapshots store sums of these summands, so the function must never change. For a
 * given slot and length, different checksums give different summands.
 */
function summandOf(slot: Slot, length: number, crc: number): number {
  let summand = Math.imul(slot + 1, 0x9e3779b1) ^ Math.imul(length, 0x27d4eb2f) ^ (length === 0 ? 0 : crc);
  summand = Math.imul(summand ^ (summand >>> 16), 0x85ebca6b);
  summand = Math.imul(summand ^ (summand >>> 13), 0xc2b2ae35);
  return summand ^ (summand >>> 16);
}
