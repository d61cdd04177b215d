/** Draws the handlers that commands, timers and messages carry. */
import type { Prng } from '../../../../src/base/prng.ts';
import { BUGS, type Handler, type Step } from './handlers.ts';

/** With two or three shards, these routing keys fall into all of them. */
export const KEYS = ['a', 'd', 'e'];
export const HOUR_MS = 3_600_000;
const VALUES = ['x', 'y', 'z'];
const TIMERS = ['t', 'u', 'v'];
const PARTS = [undefined, null, false, true, -1.5, 0, 2, 10, '', '10', 'B', 'a'];
/** Each type of part has a bound here, and some of them equal a part. */
export const BOUNDS = [false, true, 0.5, 2, '', 'B', 'b'];
const UNSORTABLE = [['paid'], { amount: 1 }];

/** The kinds of steps, calls and clusters. A seed draws the ones that its run uses. */
export const FEATURES = [
  ...['times to live', 'timers', 'repeating timers', 'dates', 'short delays', 'ids', 'messages', 'replies', 'jobs'],
  ...['refusals', 'bugs', 'unhandled replies', 'unsortable values', 'rate limits', 'locks', 'unequal clocks'],
  ...['indexes', 'large commands', 'many failed timers', 'three nodes', 'tenants'],
] as const;
export type Feature = (typeof FEATURES)[number];

/** Messages may arrive on either side of a stop, so their handlers cannot use time. */
type Place = 'command' | 'timer' | 'message';

export class Generator {
  readonly #prng: Prng;
  readonly #features: ReadonlySet<string>;
  readonly #now: () => number;
  #labels = 0;
  /** True if the next delay may be short. Two short delays would often end too close together to have an order. */
  mayBeShort = false;

  constructor(prng: Prng, features: ReadonlySet<string>, now: () => number) {
    this.#prng = prng;
    this.#features = features;
    this.#now = now;
  }

  has(feature: Feature): boolean {
    return this.#features.has(feature);
  }

  label(): number {
    this.#labels += 1;
    return this.#labels;
  }

  /** A short delay ends while the cluster runs, and a long one during a stop or just after it. */
  delayMs(mayBeShort = this.mayBeShort): number {
    const prng = this.#prng;
    if (!mayBeShort || !this.has('short delays') || prng.chance(0.7)) return prng.range(HOUR_MS, 100 * HOUR_MS);
    this.mayBeShort = false;
    return prng.range(300, 2000);
  }

  handler(place: Place, depth = 2): Handler {
    const prng = this.#prng;
    const steps = Array.from({ length: prng.range(1, depth + 3) }, () => this.#steps(place, depth)).flat();
    const what = this.mistake();
    if (what !== undefined && prng.chance(place === 'command' ? 0.12 : 0.3))
      steps.push({ do: 'throw', what, ...(prng.chance(0.4) && { unless: prng.pick(VALUES) }) });
    const handler: Handler = { label: this.label(), steps };
    if (place !== 'message' || depth === 0) return handler;
    if (prng.chance(0.6)) handler.onReturn = this.handler(place, 0);
    if (this.has('replies') && prng.chance(0.5)) {
      const type = prng.pick(['receive', undefined, this.has('unhandled replies') ? 'unknown' : 'receive'] as const);
      handler.result = { ...(type && { type }), handler: this.handler(place, depth - 1), isSent: prng.chance(0.5) };
    }
    return handler;
  }

  mistake(): keyof typeof BUGS | 'refusal' | undefined {
    if (this.has('bugs') && this.#prng.chance(0.5)) return this.#prng.pick(Object.keys(BUGS) as (keyof typeof BUGS)[]);
    return this.has('refusals') ? 'refusal' : undefined;
  }

  #put(ttlMs?: number): Step {
    const prng = this.#prng;
    const isOdd = this.has('unsortable values');
    const parts = isOdd ? [...PARTS, ...UNSORTABLE, ...UNSORTABLE] : PARTS;
    const value = { tag: prng.pick(isOdd && prng.chance(0.4) ? parts : ['a', 'B', 'c']), rank: prng.pick(parts) };
    const expiry = ttlMs === undefined ? { keepTtl: prng.chance(0.5) } : { ttlMs };
    return { do: 'put', name: prng.pick(VALUES), value, ...expiry };
  }

  #timer(ms: number, depth: number, isDate = false): Step {
    const prng = this.#prng;
    const repeats = this.has('repeating timers') && !isDate && prng.chance(0.3) ? prng.range(1, 4) : 0;
    const handler = this.handler('timer', depth - 1);
    return { do: 'setTimer', name: prng.pick(TIMERS), ms: isDate ? this.#now() + ms : ms, isDate, repeats, handler };
  }

  #steps(place: Place, depth: number): Step[] {
    const prng = this.#prng;
    const hasTtl = place !== 'message' && this.has('times to live');
    const hasTimers = place !== 'message' && this.has('timers') && depth > 0;
    const delayMs = this.delayMs(place === 'command' && this.mayBeShort);
    const nearMs = (): number => delayMs + prng.pick([-1, 1]) * prng.range(1, prng.pick([5, 250]));
    const choices: (false | (() => Step[]))[] = [
      () => [prng.chance(0.7) ? this.#put() : { do: 'delete', name: prng.pick(VALUES) }],
      hasTtl && (() => [this.#put(delayMs)]),
      hasTimers && (() => [this.#timer(delayMs, depth, place === 'command' && this.has('dates') && prng.chance(0.4))]),
      hasTimers && prng.chance(0.3) && (() => [{ do: 'cancelTimer', name: prng.pick(TIMERS) }]),
      // A hold and the timer that releases it.
      hasTtl && hasTimers && (() => [this.#put(nearMs()), this.#timer(delayMs, depth)]),
      hasTimers && prng.chance(0.5) && (() => [this.#timer(delayMs + 300, depth), this.#timer(nearMs(), depth)]),
      this.has('messages') &&
        depth > 0 &&
        (() => {
          const to = prng.pick(KEYS);
          const send = (): Step => ({ do: 'send', to, handler: this.handler('message', depth - 1) });
          return Array.from({ length: prng.range(1, 3) }, send);
        }),
      this.has('jobs') && (() => [{ do: 'enqueue', delayMs: place === 'command' && prng.chance(0.6) ? delayMs : 0 }]),
    ];
    return prng.pick(choices.filter((choice) => choice !== false))();
  }
}
