/**
 * Traverses a machine's plain JavaScript state in steps, to encode it for a snapshot or to compute its fingerprint (a
 * hash that replicas compare). No slot is applied meanwhile, but the worker keeps voting, sending heartbeats and
 * serving other shards, so a large state causes no election.
 *
 * Replicas must take fingerprints at the same slots without coordinating. Each takes one after the first slot of each
 * period of log time, and when the shard becomes idle. Periods are powers of two that grow with the state, so replicas
 * with different periods still share the boundaries of the longer period.
 * @hot
 */
import type { PlainState } from '../../api/state-machine.ts';
import type { Slot } from '../../base/types.ts';

const PERIOD_MS_MIN = 1024;
/**
 * The interval between two state hashes grows by this many milliseconds per value in the state. Hashing a value takes
 * about 50 ns, so hashing uses under 0.1 % of the time.
 */
const PERIOD_MS_PER_VALUE = 0.1;
/** A shard is idle after this time without a new slot. */
const IDLE_MS = 200;

/** The hash of a state with all slots below `watermark` applied. */
export interface StateHash {
  watermark: Slot;
  hash: number;
}

export class StateScanner {
  readonly #state: PlainState;
  #scan: Iterator<void> | undefined;
  #isForImage = false;
  #periodMs = PERIOD_MS_MIN;
  #hashedAt: Slot = 0;
  /** The watermark at the last tick, the time at which it changed, and the time of the last hash of an idle state. */
  readonly #idle = Float64Array.of(0, 0, Number.NEGATIVE_INFINITY);
  /** The latest hash of the state. It is cleared once the worker has reported it. */
  result: StateHash | undefined;

  constructor(state: PlainState) {
    this.#state = state;
  }

  get isBusy(): boolean {
    return this.#scan !== undefined;
  }

  /** Runs one step of the current scan. Returns false if no scan is in progress. */
  step(): boolean {
    if (this.#scan === undefined) return false;
    if (this.#scan.next().done === true) this.#scan = undefined;
    return true;
  }

  /** Runs the current scan to its end. This must be called before the state changes. */
  finish(): void {
    while (this.step());
  }

  cancel(): void {
    this.#scan = undefined;
  }

  /** True if log time enters a new hashing period when it moves from `times[from]` to `times[to]`. */
  beginsPeriod(times: Float64Array, from: number, to: number): boolean {
    return Math.floor(times[from] / this.#periodMs) !== Math.floor(times[to] / this.#periodMs);
  }

  /** Called on every tick. True if the shard has fallen idle and its state should be hashed. */
  hasFallenIdle(watermark: Slot, clockMs: Float64Array): boolean {
    const idle = this.#idle;
    if (watermark !== idle[0]) {
      idle[0] = watermark;
      idle[1] = clockMs[0];
    }
    if (this.isBusy || watermark === this.#hashedAt || clockMs[0] - idle[1] < IDLE_MS) return false;
    if (clockMs[0] - idle[2] < this.#periodMs / 2) return false;
    idle[2] = clockMs[0];
    return true;
  }

  /** Starts hashing the state. The hash of a small state is complete when this call returns. */
  hash(watermark: Slot): void {
    this.#hashedAt = watermark;
    this.#begin(this.#hash(watermark), false);
  }

  *#hash(watermark: Slot): Generator<void> {
    try {
      const { hash, cost } = yield* this.#state.fingerprint();
      this.#periodMs = 2 ** Math.ceil(Math.log2(Math.max(PERIOD_MS_MIN, cost * PERIOD_MS_PER_VALUE)));
      if (hash !== undefined) this.result = { watermark, hash }; // reason: at most a few times per second
    } catch {
      // reason: a getter in the state threw. The next snapshot reports that error, so only this hash is skipped.
    }
  }

  /**
   * Starts encoding the state for a snapshot in steps, and calls `freeze` after the last step. Reading from the
   * returned iterator first runs all remaining steps.
   */
  image(freeze: () => Iterator<Uint8Array>): Iterator<Uint8Array> {
    const state = this.#state;
    let frozen: Iterator<Uint8Array> | undefined;
    let failure: unknown = new Error('the state was replaced while it was encoded');
    function* encode(): Generator<void> {
      try {
        yield* state.prepareImage();
        frozen = freeze();
      } catch (error) {
        failure = error;
      }
    }
    const scan = encode();
    if (this.#isForImage) this.finish();
    this.#begin(scan, true);
    return {
      next: () => {
        if (this.#scan === scan) this.finish();
        if (frozen === undefined) throw failure;
        return frozen.next();
      },
      return: () => {
        if (this.#scan === scan) this.cancel();
        return frozen?.return?.() ?? { done: true, value: undefined };
      },
    };
  }

  #begin(scan: Iterator<void>, isForImage: boolean): void {
    this.#scan = scan;
    this.#isForImage = isForImage;
    this.step();
  }
}
