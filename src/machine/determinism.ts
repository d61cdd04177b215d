/**
 * Makes `Date.now()`, `new Date()` and `Math.random()` equal on all replicas while a command is applied.
 *
 * The globals are replaced once per thread and behave as usual outside `apply`. The shared state is stored under a
 * global symbol, because a user's module may import another copy of this package than the worker does.
 */
import type { Command } from '../api/state-machine.ts';

interface Sources {
  /**
   * The Unix time in milliseconds that `Date.now()` returns while a command is applied. If it is 0, the real clock is
   * used.
   */
  nowMs: number;
  random: (() => number) | undefined;
}

const SOURCES = Symbol.for('synod.deterministicSources');

/**
 * Replaces `Date` and `Math.random` if this thread has not done so yet, and returns the object whose fields control the
 * replacements.
 */
export function deterministicSources(): Sources {
  const globals = globalThis as typeof globalThis & { [SOURCES]?: Sources };
  const installed = globals[SOURCES];
  if (installed !== undefined) return installed;
  const sources: Sources = { nowMs: 0, random: undefined };
  globals[SOURCES] = sources;
  const [RealDate, realNow, realRandom] = [Date, Date.now, Math.random];
  const now = (): number => sources.nowMs || realNow();
  Math.random = () => (sources.random ?? realRandom)();
  RealDate.now = now;
  globals.Date = new Proxy(RealDate, {
    construct: (target, args, newTarget) => Reflect.construct(target, args.length === 0 ? [now()] : args, newTarget),
    apply: () => new RealDate(now()).toString(),
  });
  RealDate.prototype.constructor = globals.Date;
  return sources;
}

/**
 * The sfc32 generator behind `Math.random()`. Its 128-bit state keeps commands, shards and clusters from sharing a
 * sequence. The algorithm must never change, because replayed commands must get the same numbers.
 */
export class WideRandom {
  readonly #state = new Int32Array(4);
  #isMixed = false;

  seed({ session, number, slot, calendarMs = 0 }: Command, groupId: number): void {
    const state = this.#state;
    state[0] = session ^ Math.imul(groupId, 0x9e3779b1);
    state[1] = number;
    state[2] = calendarMs;
    state[3] = slot;
    this.#isMixed = false;
  }

  #word(): number {
    const state = this.#state;
    const word = (state[0] + state[1] + state[3]) | 0;
    state[0] = state[1] ^ (state[1] >>> 9);
    state[1] = state[2] + (state[2] << 3);
    state[2] = ((state[2] << 21) | (state[2] >>> 11)) + word;
    state[3] += 1;
    return word;
  }

  readonly next = (): number => {
    // Warm up the generator (15 rounds) on the first call after seeding. Doing this lazily saves the work for the many
    // commands that never ask for a random number.
    for (let round = 0; !this.#isMixed && round < 15; round++) this.#word();
    this.#isMixed = true;
    return ((this.#word() >>> 5) * 2 ** 26 + (this.#word() >>> 6)) / 2 ** 53;
  };
}

/**
 * The mulberry32 generator behind `context.random()`. The algorithm must never change, because commands replayed from
 * the log must get the same numbers.
 */
export class CommandRandom {
  seed = 0;

  readonly next = (): number => {
    const seed = (this.seed + 0x6d2b79f5) | 0;
    this.seed = seed;
    let mixed = Math.imul(seed ^ (seed >>> 15), 1 | seed);
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed;
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32;
  };
}
