/**
 * Makes `Date.now()`, `new Date()` and `Math.random()` equal on all replicas while a command is applied.
 *
 * The globals are replaced once per thread and behave as usual outside `apply`. The shared state is stored under a
 * global symbol, because a user's module may import another copy of this package than the worker does.
 */

interface Sources {
  /** Calendar time of the command being applied; 0 selects the real clock. */
  nowMs: number;
  random: (() => number) | undefined;
}

const SOURCES = Symbol.for('synod.deterministicSources');

/** Replaces the globals if this thread has not done so yet, and returns the switch that controls them. */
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

/** A mulberry32 generator. Its sequence is part of the stored format: replayed commands must get the same numbers. */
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
