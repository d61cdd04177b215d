/**
 * The control blocks and snapshot memory for durability 'memory'. The application thread allocates them, so that a
 * restarted worker finds its predecessor's state (S4).
 *
 *   log control        Float64: | END | FIRST | chunk of segment n at n % chunks | … |   (storage/wal/memory-chunks)
 *   snapshot control   Float64, per buffer: | SIZE | AT | WATERMARK |                    (storage/snapshot/memory-store)
 *   snapshot buffer    reserved address space, which is backed by memory as the snapshot grows
 */
import { IMAGE_BYTES_MAX, IMAGE_PLACES, IMAGE_RESERVE_BYTES } from '../../base/limits.ts';
import { addressSpaceLimit, explainAllocation } from '../address-space.ts';
import { makeRoomForBuffers } from './gc-pressure.ts';

/**
 * The control block of an in-memory WAL contains a table that maps WAL segments to memory chunks. The table starts at
 * this Float64 index.
 */
export const VOLATILE_TABLE = 2;
/**
 * The number of Float64 fields that describe each in-memory snapshot buffer: the snapshot's size, time and watermark.
 */
export const IMAGE_NUMBERS = 3;

const RESERVE_BYTES_MIN = 1 << 24;
/** If the address space is limited, each replica reserves this share of it for snapshots. */
const LIMITED_SHARE = 1 / 16;
const SPACE_BYTES = Math.min(IMAGE_RESERVE_BYTES, LIMITED_SHARE * addressSpaceLimit());

/** Allocates the shared control block of an in-memory WAL that has `chunks` segment-sized buffers. */
export function makeVolatileControl(chunks: number): SharedArrayBuffer {
  return new SharedArrayBuffer((VOLATILE_TABLE + chunks) * Float64Array.BYTES_PER_ELEMENT);
}

/** The memory that holds the snapshots of one group. */
export interface ImageMemory {
  control: SharedArrayBuffer;
  places: SharedArrayBuffer[];
}

/**
 * Allocates the snapshot memory of one group. The address space for snapshots is divided equally among `groups` groups.
 */
export function makeImageMemory(groups: number): ImageMemory {
  const bytes = Math.min(IMAGE_BYTES_MAX, Math.floor(SPACE_BYTES / (groups * IMAGE_PLACES)));
  return {
    control: new SharedArrayBuffer(IMAGE_PLACES * IMAGE_NUMBERS * Float64Array.BYTES_PER_ELEMENT),
    places: Array.from({ length: IMAGE_PLACES }, () => reserve(bytes)),
  };
}

/**
 * Reserves address space for a growable snapshot buffer. If address space is limited (`ulimit -v`), it reserves less
 * than `bytes`, which lowers the maximum snapshot size.
 */
function reserve(bytes: number): SharedArrayBuffer {
  try {
    makeRoomForBuffers(bytes);
    return new SharedArrayBuffer(0, { maxByteLength: bytes });
  } catch (error) {
    if (bytes <= RESERVE_BYTES_MIN) throw explainAllocation(error);
    return reserve(Math.floor(bytes / 2));
  }
}
