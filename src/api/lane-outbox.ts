/**
 * Hands the calls of a thread to the workers for all shards together, so that the shards of a worker share its wake-up,
 * its WAL write and its frames, and their replies return together.
 *
 *   calls ─▶ written to their lanes ─▶ (end of the job, or enough calls) publish every lane ─▶ ring
 * @hot
 */

/**
 * Calls leave before the end of their job once this many calls or bytes have accumulated for one lane, so that the workers and the
 * disk can start while this thread encodes further calls. Lower limits would cause more WAL writes than the overlap is worth.
 */
export const PUBLISH_CALLS = 1024;
const PUBLISH_BYTES = 1 << 18;
/** Used to schedule microtasks. This is cheaper than `queueMicrotask`, which creates an async resource. */
const RESOLVED = Promise.resolve();

export interface OutboxLane {
  /** Makes the lane's calls visible to its worker, without waking it. */
  publish(): void;
  ring(): void;
}

export class LaneOutbox {
  readonly #lanes: (OutboxLane | undefined)[] = [];
  #count = 0;
  #calls = 0;
  #bytes = 0;
  #callsMax = PUBLISH_CALLS;
  #isScheduled = false;
  #holds = 0;

  /** Lists a lane until its next `publish`. */
  add(lane: OutboxLane): void {
    this.#lanes[this.#count++] = lane;
    // Each lane takes a slot. The square root balances that cost against the time for which the workers idle.
    this.#callsMax = (PUBLISH_CALLS * Math.sqrt(this.#count)) | 0;
    if (!this.#isScheduled) void RESOLVED.then(this.#endJob);
    this.#isScheduled = true;
  }

  /** Counts a request that a listed lane could publish now. */
  count(calls: number, bytes: number): void {
    this.#calls += calls;
    this.#bytes += bytes;
    if (this.#holds === 0 && (this.#calls >= this.#callsMax || this.#bytes >= PUBLISH_BYTES * this.#count))
      this.#send();
  }

  /** The requests between `hold` and `release` leave together. */
  hold(): void {
    this.#holds += 1;
  }

  release(): void {
    this.#holds -= 1;
    this.count(0, 0);
  }

  readonly #endJob = (): void => {
    this.#isScheduled = false;
    this.#send();
  };

  #send(): void {
    const lanes = this.#lanes;
    const count = this.#count;
    this.#count = this.#calls = this.#bytes = 0;
    for (let i = 0; i < count; i++) lanes[i]?.publish();
    for (let i = 0; i < count; i++) {
      lanes[i]?.ring();
      lanes[i] = undefined;
    }
  }
}

/** All handles of a thread share it. */
export const laneOutbox = new LaneOutbox();
