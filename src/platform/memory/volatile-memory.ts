/**
 * Memory of a volatile log besides its chunks. The coordinator makes it, so that a replacement worker finds what its predecessor knew (S4).
 *
 *   control of the log      Float64: | END | FIRST | chunk of segment n at n % chunks | … |      (storage/wal/memory-chunks)
 *   control of the images   Float64, per place: | SIZE | AT | WATERMARK |                        (storage/snapshot/memory-store)
 *   place of an image       addresses alone at first; memory comes as the image grows
 */
import { IMAGE_BYTES_MAX, IMAGE_PLACES, IMAGE_RESERVE_BYTES } from '../../base/limits.ts';

/** Numbers before the table in the control block of a log. */
export const VOLATILE_TABLE = 2;
/** Numbers per place in the control block of images. */
export const IMAGE_NUMBERS = 3;

const RESERVE_BYTES_MIN = 1 << 24;

/** The control block of a log of so many chunks. */
export function makeVolatileControl(chunks: number): SharedArrayBuffer {
  return new SharedArrayBuffer((VOLATILE_TABLE + chunks) * Float64Array.BYTES_PER_ELEMENT);
}

/** Where the images of one group live. */
export interface ImageMemory {
  control: SharedArrayBuffer;
  places: SharedArrayBuffer[];
}

/** For one of `groups` groups. */
export function makeImageMemory(groups: number): ImageMemory {
  const bytes = Math.min(IMAGE_BYTES_MAX, Math.floor(IMAGE_RESERVE_BYTES / (groups * IMAGE_PLACES)));
  return {
    control: new SharedArrayBuffer(IMAGE_PLACES * IMAGE_NUMBERS * Float64Array.BYTES_PER_ELEMENT),
    places: Array.from({ length: IMAGE_PLACES }, () => reserve(bytes)),
  };
}

/** Where addresses are limited (`ulimit -v`) an image may not grow as far. */
function reserve(bytes: number): SharedArrayBuffer {
  try {
    return new SharedArrayBuffer(0, { maxByteLength: bytes });
  } catch (error) {
    if (!(error instanceof RangeError) || bytes <= RESERVE_BYTES_MIN) throw error;
    return reserve(Math.floor(bytes / 2));
  }
}
