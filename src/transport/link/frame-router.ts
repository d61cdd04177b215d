/**
 * The receiving half of a link. It copies each of a peer's frames to the inbound ring buffer of the worker that hosts
 * the frame's group. Nodes may have different numbers of workers, so each frame is routed by its GROUP field.
 *
 *   received frames ─ validate ─ group ─▶ worker ─▶ its inbound ring for this stream ─ publish per batch ─▶ wake it
 *
 * If a ring is full, the frames wait and the connection is not read. If the ring stays full for STALL_BULK_MS or
 * STALL_CONTROL_MS, frames for it are dropped, so that the other workers still receive their frames. An invalid frame
 * closes the connection.
 */
import { assert } from '../../base/assert.ts';
import { align } from '../../base/bits.ts';
import { FRAME_ALIGNMENT, STALL_BULK_MS, STALL_CONTROL_MS } from '../../base/limits.ts';
import type { BulkCopy } from '../../platform/memory/bulk-copy.ts';
import type { Doorbell } from '../../rings/doorbell.ts';
import { TYPE_FRAME } from '../../rings/layout.ts';
import { RingProducer } from '../../rings/ring.ts';
import { FRAME_GROUP_WORD, FRAME_HEADER_BYTES, FRAME_TYPE_WORD } from '../frame.ts';
import { isValidFrame } from '../frame-validation.ts';
import { STREAM_CONTROL, STREAMS } from '../transport.ts';

/** A group worker that frames can be routed to. */
export interface RouterWorker {
  groups: readonly number[];
  doorbell: Doorbell;
  inboundBulk: SharedArrayBuffer;
  inboundControl: SharedArrayBuffer;
}

export interface RouterPorts {
  /** The peer's member index. Frames that name another sender are invalid. */
  peer: number;
  /** The number of groups in the cluster. */
  shards: number;
  bulk: BulkCopy;
  now(): number;
  addIn(frames: number, bytes: number): void;
  addDropsIn(frames: number): void;
}

/** A worker's inbound ring buffer for one stream, with the doorbell that wakes that worker. */
interface Target {
  ring: RingProducer;
  doorbell: Doorbell;
  /** When the ring became full, or -1 if it has space. */
  fullSinceMs: number;
  hasClaims: boolean;
}

/** The value that `route` returns if the received data contains an invalid frame. */
export const UNSOUND = -1;

export class FrameRouter {
  readonly #ports: RouterPorts;
  /** The inbound rings, indexed first by stream and then by worker. */
  readonly #targets: Target[][] = [];
  /** The worker that hosts each group, or -1 if none does. */
  readonly #workerOf: Int32Array;

  constructor(workers: readonly RouterWorker[], ports: RouterPorts) {
    this.#ports = ports;
    this.#workerOf = new Int32Array(ports.shards).fill(-1);
    for (let lane = 0; lane < STREAMS; lane++) {
      this.#targets.push(
        workers.map((worker) => ({
          ring: new RingProducer(lane === STREAM_CONTROL ? worker.inboundControl : worker.inboundBulk, FRAME_ALIGNMENT),
          doorbell: worker.doorbell,
          fullSinceMs: -1,
          hasClaims: false,
        })),
      );
    }
    workers.forEach(({ groups }, worker) => {
      for (const group of groups) {
        assert(this.#workerOf[group] === -1, 'a group must be hosted by only one worker');
        this.#workerOf[group] = worker;
      }
    });
  }

  /**
   * Routes the frames at [offset, offset + size) to their workers' inbound rings. Returns the number of bytes consumed,
   * which is less than `size` if a ring is full. Returns UNSOUND if a frame is invalid.
   */
  route(lane: number, words: Int32Array, bytes: Uint8Array, offset: number, size: number): number {
    const end = offset + size;
    let at = offset;
    let frames = 0;
    let isValid = true;
    while (at < end && isValid) {
      const frameSize = words[at >> 2];
      // Check the frame's size before rounding it up to the alignment, because rounding a size near 2^31 would
      // overflow.
      isValid = frameSize <= end - at && isValidFrame(words, at >> 2, frameSize, this.#ports.peer, this.#ports.shards);
      if (!isValid) break;
      const length = align(frameSize, FRAME_ALIGNMENT);
      isValid = length <= end - at;
      if (!isValid || !this.#deliver(lane, words, bytes, at, frameSize)) break;
      at += length;
      frames += 1;
    }
    this.#publish(lane);
    if (frames > 0) this.#ports.addIn(frames, at - offset);
    return isValid ? at - offset : UNSOUND;
  }

  /**
   * Copies one frame into its worker's inbound ring, or drops it if it cannot be delivered. Returns false if the ring
   * is full and the frame must be retried later.
   */
  #deliver(lane: number, words: Int32Array, bytes: Uint8Array, at: number, size: number): boolean {
    const worker = this.#workerOf[words[(at >> 2) + FRAME_GROUP_WORD]];
    if (worker < 0) {
      this.#ports.addDropsIn(1);
      return true;
    }
    const target = (this.#targets[lane] as Target[])[worker] as Target;
    if (size > target.ring.capacity >>> 1) {
      this.#ports.addDropsIn(1);
      return true;
    }
    const place = target.ring.claim(size, TYPE_FRAME);
    if (place < 0) return this.#dropIfStalled(lane, target);
    target.fullSinceMs = -1;
    target.hasClaims = true;
    const { ring } = target;
    const word = place >> 2;
    for (let i = FRAME_TYPE_WORD; i < FRAME_HEADER_BYTES / 4; i++) ring.words[word + i] = words[(at >> 2) + i];
    if (size > FRAME_HEADER_BYTES) {
      this.#ports.bulk.copy(
        bytes,
        at + FRAME_HEADER_BYTES,
        ring.bytes,
        place + FRAME_HEADER_BYTES,
        size - FRAME_HEADER_BYTES,
      );
    }
    return true;
  }

  /**
   * Decides what happens to a frame whose inbound ring is full. Returns false, so that the frame is retried, until the
   * ring has been full for the stream's time limit. After that, counts the frame as dropped and returns true.
   */
  #dropIfStalled(lane: number, target: Target): boolean {
    const now = this.#ports.now();
    if (target.fullSinceMs < 0) target.fullSinceMs = now;
    if (now - target.fullSinceMs < (lane === STREAM_CONTROL ? STALL_CONTROL_MS : STALL_BULK_MS)) return false;
    this.#ports.addDropsIn(1);
    return true;
  }

  #publish(lane: number): void {
    const targets = this.#targets[lane] as Target[];
    for (const target of targets) {
      if (!target.hasClaims) continue;
      target.hasClaims = false;
      target.ring.publish();
      target.doorbell.ring();
    }
  }
}
