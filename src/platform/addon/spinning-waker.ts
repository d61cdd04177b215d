/**
 * Polls the doorbell briefly before the thread sleeps. A single command passes through four threads, and waking one on
 * an idle processor takes longer than its work. Between polls, the thread yields to any other runnable thread.
 *
 *   park ─▶ spin ─▶ rung: continue
 *             └───▶ not rung, or preempted: sleep, and skip the next spins, with exponential back-off
 *
 * A thread therefore rarely spins if it is seldom needed, or if it shares its processor with a busy program.
 * @hot
 */
import { assert } from '../../base/assert.ts';
import type { NativeBinding } from './binding.ts';
import { NativeWaker } from './memory.ts';

/** The results of the addon's `spin`. */
export const SPIN_SIGNALED = 0;
export const SPIN_IN_VAIN = 1;
export const SPIN_DISPLACED = 2;

/**
 * The most sleeps for which spinning is skipped after a spin that timed out (IN_VAIN) or was preempted (DISPLACED). A
 * spin that times out only wastes its own duration. Preemption is worse, because the thread then responds a whole time
 * slice late, whereas the scheduler would have run a sleeping thread at once.
 */
const IN_VAIN_SKIPS_MAX = 128;
const DISPLACED_SKIPS_MAX = 8192;
const DISPLACED_GROWTH = 8;

/**
 * Busy-waits briefly for a word to change in the shared buffer that is registered with the addon as `id`. It skips the
 * wait if recent waits timed out or were preempted.
 */
export class Spinner {
  readonly spinUs: number;
  readonly #binding: NativeBinding;
  readonly #id: number;
  /**
   * `#skips` is the number of calls that will still skip spinning. It is set to `#inVainSkips` after a spin that timed
   * out, and to `#displacedSkips` after a spin that was preempted.
   */
  #skips = 0;
  #inVainSkips = 0;
  #displacedSkips = 0;

  constructor(binding: NativeBinding, id: number, spinUs: number) {
    assert(spinUs > 0, 'the spin time is positive');
    this.#binding = binding;
    this.#id = id;
    this.spinUs = spinUs;
  }

  /** Returns true if the word stopped being `expected`. On false, the caller should sleep. */
  spin(word: number, expected: number): boolean {
    if (this.#skips > 0) {
      this.#skips -= 1;
      return false;
    }
    const result = this.#binding.spin(this.#id, word, expected, this.spinUs);
    if (result === SPIN_SIGNALED) {
      this.#inVainSkips >>= 1;
      this.#displacedSkips -= Math.ceil(this.#displacedSkips / DISPLACED_GROWTH);
    } else if (result === SPIN_IN_VAIN) {
      this.#skips = this.#inVainSkips;
      this.#inVainSkips = Math.min(2 * this.#inVainSkips + 1, IN_VAIN_SKIPS_MAX);
    } else {
      this.#skips = this.#displacedSkips;
      this.#displacedSkips = Math.min(DISPLACED_GROWTH * (this.#displacedSkips + 1), DISPLACED_SKIPS_MAX);
    }
    return result === SPIN_SIGNALED;
  }
}

export class SpinningWaker extends NativeWaker {
  readonly #spinner: Spinner;

  constructor(binding: NativeBinding, block: SharedArrayBuffer, spinUs: number) {
    super(binding, block);
    this.#spinner = new Spinner(binding, this.id, spinUs);
  }

  override park(word: number, expected: number, timeoutUs: number): void {
    if (timeoutUs > this.#spinner.spinUs && this.#spinner.spin(word, expected)) return;
    super.park(word, expected, timeoutUs);
  }
}
