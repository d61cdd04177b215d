/**
 * Looks at the word for a moment before the thread sleeps. A lone command passes four threads, and waking one on a processor that sleeps takes longer than
 * its work. Between two looks the thread gives way to any other that can run.
 *
 *   park ─▶ spin ─▶ rung: go on
 *             └───▶ in vain, or displaced: sleep, and leave out the next spins; the more often that happens, the more of them
 *
 * So a thread that is rarely needed hardly spins, and neither does one that shares its processor with a busy program.
 * @hot
 */
import { assert } from '../../base/assert.ts';
import type { NativeBinding } from './binding.ts';
import { NativeWaker } from './memory.ts';

/** What `spin` of the addon returns. */
export const SPIN_RUNG = 0;
export const SPIN_IN_VAIN = 1;
export const SPIN_DISPLACED = 2;

/** Parks without a spin, at most. A spin in vain costs its time; a displaced thread answers a time slice late, where a sleeper would have been preferred. */
const IN_VAIN_SKIPS_MAX = 128;
const DISPLACED_SKIPS_MAX = 8192;
const DISPLACED_GROWTH = 8;

export class SpinningWaker extends NativeWaker {
  readonly #spinUs: number;
  /** Parks to go before the next spin, and what the next failure of each kind makes of that. */
  #skips = 0;
  #inVainSkips = 0;
  #displacedSkips = 0;

  constructor(binding: NativeBinding, block: SharedArrayBuffer, spinUs: number) {
    super(binding, block);
    assert(spinUs > 0, 'a spin takes some time');
    this.#spinUs = spinUs;
  }

  override park(word: number, expected: number, timeoutUs: number): void {
    if (this.#skips > 0) this.#skips -= 1;
    else if (timeoutUs > this.#spinUs && this.#spin(word, expected)) return;
    super.park(word, expected, timeoutUs);
  }

  /** True where the thread was rung. */
  #spin(word: number, expected: number): boolean {
    const result = this.binding.spin(this.id, word, expected, this.#spinUs);
    if (result === SPIN_RUNG) {
      this.#inVainSkips >>= 1;
      this.#displacedSkips -= Math.ceil(this.#displacedSkips / DISPLACED_GROWTH);
    } else if (result === SPIN_IN_VAIN) {
      this.#skips = this.#inVainSkips;
      this.#inVainSkips = Math.min(2 * this.#inVainSkips + 1, IN_VAIN_SKIPS_MAX);
    } else {
      this.#skips = this.#displacedSkips;
      this.#displacedSkips = Math.min(DISPLACED_GROWTH * (this.#displacedSkips + 1), DISPLACED_SKIPS_MAX);
    }
    return result === SPIN_RUNG;
  }
}
