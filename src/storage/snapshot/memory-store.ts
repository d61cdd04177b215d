/**
 * Stores the snapshots of a group whose WAL is in memory. The application thread owns the snapshot buffers, so a
 * restarted worker finds the snapshots again, as it does the WAL (rule S4). The WAL records that a snapshot covers can
 * therefore be truncated.
 *
 *   place     a growable buffer for one snapshot: one is published, one being written, one being received
 *   control   per place: | SIZE | AT: when published, ms | WATERMARK + 1, 0 = unpublished |     WATERMARK is written last
 */
import { assert } from '../../base/assert.ts';
import { SynodError } from '../../base/errors.ts';
import { VOLATILE_INTERVAL_BYTES } from '../../base/limits.ts';
import type { GroupId, Slot } from '../../base/types.ts';
import { IMAGE_NUMBERS, type ImageMemory } from '../../platform/memory/volatile-memory.ts';
import { type Crc, SnapshotVerifier } from './format.ts';
import {
  type OpenSnapshot,
  SNAPSHOT_FAILED,
  SNAPSHOT_PUBLISHED,
  SNAPSHOT_WRITING,
  type SnapshotStore,
  type SnapshotTarget,
} from './store.ts';

const SIZE = 0;
const AT = 1;
const WATERMARK = 2;
/** Buffers grow in steps of this size, so that a snapshot needs only a few system calls. */
const GROW_BYTES = 1 << 22;

/**
 * Returns the number of bytes that a group writes to an in-memory WAL before it takes its next snapshot. The result is
 * normally twice the snapshot's size, so that snapshots cost only a fraction of what WAL writes cost. It is at most
 * `everyBytes` (0 means never) and at most an eighth of the WAL's capacity.
 */
export function volatileInterval(everyBytes: number, logBytes: number, imageBytes: number): number {
  return Math.min(everyBytes, logBytes / 8, Math.max(VOLATILE_INTERVAL_BYTES, 2 * imageBytes));
}

interface Place {
  readonly memory: SharedArrayBuffer;
  /** A view that tracks the buffer's length as it grows. */
  readonly bytes: Uint8Array;
  /** The number of readers and writers that are using this buffer. It is reused only when there are none. */
  users: number;
}

export class MemorySnapshotStore implements SnapshotStore {
  readonly #control: Float64Array;
  readonly #places: readonly Place[];
  readonly #clusterId: number;
  readonly #group: GroupId;
  readonly #crc: Crc;

  constructor({ control, places }: ImageMemory, clusterId: number, group: GroupId, crc: Crc) {
    this.#control = new Float64Array(control);
    this.#places = places.map((memory) => ({ memory, bytes: new Uint8Array(memory), users: 0 }));
    this.#clusterId = clusterId;
    this.#group = group;
    this.#crc = crc;
  }

  list(): Slot[] {
    return this.#places
      .map((_, place) => this.#number(place, WATERMARK) - 1)
      .filter((watermark) => watermark >= 0)
      .sort((a, b) => a - b);
  }

  open(watermark: Slot): OpenSnapshot {
    const place = this.#find(watermark);
    const { bytes } = this.#enter(place);
    let isOpen = true;
    return {
      size: this.#number(place, SIZE),
      read: (offset, target, size) => target.set(bytes.subarray(offset, offset + size)),
      close: () => {
        if (isOpen) this.#leave(place);
        isOpen = false;
      },
    };
  }

  create(watermark: Slot): SnapshotTarget {
    const place = this.#places.findIndex(({ users }, at) => users === 0 && this.#number(at, WATERMARK) === 0);
    if (place < 0) throw new SynodError('ERR_SYNOD_FULL', 'all memory for snapshots is in use');
    const name = { clusterId: this.#clusterId, group: this.#group, watermark };
    return new SharedTarget(name, this.#enter(place), this.#crc, (size) => {
      this.#leave(place);
      if (size === 0) return;
      const at = place * IMAGE_NUMBERS;
      this.#control[at + SIZE] = size;
      this.#control[at + AT] = Date.now();
      this.#control[at + WATERMARK] = watermark + 1;
    });
  }

  /** Removes a snapshot from the list. Readers that have it open can finish reading it. */
  remove(watermark: Slot): void {
    this.#control[this.#find(watermark) * IMAGE_NUMBERS + WATERMARK] = 0;
  }

  setAside(watermark: Slot): void {
    this.remove(watermark);
  }

  /**
   * Reports a published snapshot as valid without reading it. The snapshot was verified when it was published, and has
   * stayed in this process's memory since.
   */
  verify(watermark: Slot): () => number {
    const state = this.list().includes(watermark) ? SNAPSHOT_PUBLISHED : SNAPSHOT_FAILED;
    return () => state;
  }

  bytes(): number {
    return this.#places.reduce((sum, { memory }) => sum + memory.byteLength, 0);
  }

  publishedAt(watermark: Slot): number {
    return this.list().includes(watermark) ? this.#number(this.#find(watermark), AT) : 0;
  }

  #number(place: number, index: number): number {
    return this.#control[place * IMAGE_NUMBERS + index];
  }

  #find(watermark: Slot): number {
    const place = this.#places.findIndex((_, at) => this.#number(at, WATERMARK) === watermark + 1);
    assert(place >= 0, 'the requested snapshot must be published');
    return place;
  }

  #enter(place: number): Place {
    const entered = this.#places[place] as Place;
    entered.users += 1;
    return entered;
  }

  #leave(place: number): void {
    (this.#places[place] as Place).users -= 1;
  }
}

/**
 * A snapshot that is being written into shared memory. Its checksums are verified as it grows, because the data may
 * come from a peer.
 */
class SharedTarget implements SnapshotTarget {
  readonly watermark: Slot;
  readonly mayAppend = true;
  size = 0;
  failure = '';
  readonly #place: Place;
  readonly #verifier: SnapshotVerifier;
  readonly #end: (size: number) => void;
  #state = SNAPSHOT_WRITING;

  /** `end` is called once: with the snapshot's size when it is published, or with 0 if it fails or is abandoned. */
  constructor(
    name: { clusterId: number; group: GroupId; watermark: Slot },
    place: Place,
    crc: Crc,
    end: (size: number) => void,
  ) {
    this.watermark = name.watermark;
    this.#place = place;
    this.#end = end;
    const read = (offset: number, target: Uint8Array, size: number): void =>
      target.set(place.bytes.subarray(offset, offset + size));
    this.#verifier = new SnapshotVerifier(read, name, crc);
  }

  append(bytes: Uint8Array): void {
    assert(this.#state === SNAPSHOT_WRITING, 'only a snapshot that is being written may be appended to');
    const { memory } = this.#place;
    const size = this.size + bytes.length;
    if (size > memory.maxByteLength)
      throw new SynodError(
        'ERR_SYNOD_FULL',
        `the snapshot is larger than the in-memory limit of ${memory.maxByteLength} bytes: use more shards, or ` +
          'a data directory',
      );
    if (size > memory.byteLength) memory.grow(Math.min(memory.maxByteLength, size + GROW_BYTES));
    this.#place.bytes.set(bytes, this.size);
    this.size = size;
    this.#check(() => this.#verifier.advance(size));
  }

  publish(): void {
    if (this.#state !== SNAPSHOT_WRITING) return;
    this.#check(() => this.#verifier.finish(this.size));
    if (this.#state === SNAPSHOT_WRITING) this.#settle(SNAPSHOT_PUBLISHED);
  }

  state(): number {
    return this.#state;
  }

  abandon(): void {
    if (this.#state === SNAPSHOT_WRITING) this.#settle(SNAPSHOT_FAILED);
  }

  #check(step: () => void): void {
    try {
      step();
    } catch (error) {
      this.failure = error instanceof Error ? error.message : String(error);
      this.#settle(SNAPSHOT_FAILED);
    }
  }

  #settle(state: number): void {
    this.#state = state;
    this.#verifier.close();
    this.#end(state === SNAPSHOT_PUBLISHED ? this.size : 0);
  }
}
