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

/**
 * The results of the addon's busy-wait, `spin`: the awaited value changed (SIGNALED), the wait timed out (IN_VAIN), or
 * the thread was preempted while it waited (DISPLACED).
 */
export const SPIN_SIGNALED = 0;
export const SPIN_IN_VAIN = 1;
export const SPIN_DISPLACED = 2;

/**
 * After an unsuccessful busy-wait, the thread goes straight to sleep for a growing number of its next waits. These are
 * the limits on that number after a busy-wait that timed out (IN_VAIN) or was preempted (DISPLACED). A timeout wastes
 * only the time spent spinning. Preemption is worse: the thread then responds a whole time slice late, whereas the OS
 * would have run a sleeping thread at once.
 */
const IN_VAIN_SKIPS_MAX = 128;
const DISPLACED_SKIPS_MAX = 8192;
const DISPLACED_GROWTH = 8;

/**
 * Busy-waits briefly for a 32-bit integer in shared memory to change, so that the thread may not have to sleep. If
 * recent busy-waits timed out or were preempted, it backs off and returns at once. `id` identifies the shared buffer to
 * the addon.
 */
export class Spinner {
  readonly spinUs: number;
  readonly #binding: NativeBinding;
  readonly #id: number;
  /**
   * Back-off state. `#skips` is the number of upcoming `spin` calls that return at once without busy-waiting. It is set
   * to `#inVainSkips` after a busy-wait that timed out, and to `#displacedSkips` after one that was preempted.
   */
  #skips = 0;
  #inVainSkips = 0;
  #displacedSkips = 0;

  constructor(binding: NativeBinding, id: number, spinUs: number) {
    assert(spinUs > 0, 'the spin time must be positive');
    this.#binding = binding;
    this.#id = id;
    this.spinUs = spinUs;
  }

  /**
   * Busy-waits briefly while the shared integer at index `word` equals `expected`. Returns true if the integer changed.
   * Otherwise the caller should sleep.
   */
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
