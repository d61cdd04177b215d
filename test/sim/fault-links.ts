/**
 * Decides which links of the simulated network are up. A partition cuts the network in two or cuts one link, in one or
 * both directions. In a partial mesh, at most a bridging member reaches all others. A flapping link goes up and down.
 *
 *   star      only A reaches all        chain     A─B─C─D─E           bridge    two halves, one member in both
 *   random    each link is up or down   flap      one link, up and down at random intervals
 */
import type { Prng } from '../../src/base/prng.ts';
import type { MemberIndex } from '../../src/base/types.ts';
import type { FaultCounts } from './fault-counts.ts';

interface Flap {
  a: MemberIndex;
  b: MemberIndex;
  isDown: boolean;
  changeTick: number;
  intervalTicks: number;
  changesLeft: number;
}

const FLAP_CHANGES_MAX = 16;

/**
 * Returns true if the link between positions `a` and `b` of the mesh is up. `places` is a random order of the members.
 */
type Mesh = (a: number, b: number, places: readonly number[]) => boolean;

const isStar: Mesh = (a, b) => a === 0 || b === 0;
const isChain: Mesh = (a, b) => Math.abs(a - b) === 1;
const isBridge: Mesh = (a, b, places) => {
  const middle = places.length >> 1;
  return (a <= middle && b <= middle) || (a >= middle && b >= middle);
};

export class LinkCuts {
  readonly #count: number;
  readonly #prng: Prng;
  readonly #counts: FaultCounts;
  /** `cut[from][to]` is true if no frame passes in that direction. */
  readonly #cut: boolean[][];
  readonly #flaps: Flap[] = [];
  #healTick = 0;

  constructor(count: number, prng: Prng, counts: FaultCounts) {
    this.#count = count;
    this.#prng = prng;
    this.#counts = counts;
    this.#cut = Array.from({ length: count }, () => new Array<boolean>(count).fill(false));
  }

  isCut(from: MemberIndex, to: MemberIndex): boolean {
    if ((this.#cut[from] as boolean[])[to] === true) return true;
    return this.#flaps.some(({ a, b, isDown }) => isDown && ((a === from && b === to) || (a === to && b === from)));
  }

  /** Splits the network in two or cuts one link, in one or both directions, until `untilTick`. */
  partition(untilTick: number): void {
    this.#begin(untilTick);
    this.#counts.partition += 1;
    const side = Array.from({ length: this.#count }, () => this.#prng.chance(0.5));
    const oneWay = this.#prng.chance(0.4);
    if (oneWay) this.#counts.oneWayPartition += 1;
    const single = this.#prng.chance(0.3);
    const [a, b] = this.#link();
    this.#cutWhere((from, to) => {
      const crosses = single ? (from === a && to === b) || (from === b && to === a) : side[from] !== side[to];
      return crosses && (!oneWay || (single ? from === a : side[from] === true));
    });
  }

  /** Cuts all links of one member until `untilTick`. */
  isolate(member: MemberIndex, untilTick: number): void {
    this.#begin(untilTick);
    this.#counts.partition += 1;
    this.#cutWhere((from, to) => from !== to && (from === member || to === member));
  }

  /** Keeps only the links of a randomly chosen graph up until `untilTick`. */
  mesh(untilTick: number): void {
    this.#begin(untilTick);
    this.#counts.mesh += 1;
    const places = this.#order();
    const stands = new Set<number>();
    for (let link = 0; link < this.#count * this.#count; link++) if (this.#prng.chance(0.5)) stands.add(link);
    const isDrawn: Mesh = (a, b) => stands.has(Math.min(a, b) * this.#count + Math.max(a, b));
    const mesh = this.#prng.pick([isStar, isChain, isBridge, isDrawn]);
    this.#cutWhere((from, to) => from !== to && !mesh(places[from], places[to], places));
  }

  /** Cuts all links except the given [from, to] directions, until `heal` is called. */
  keepOnly(links: readonly (readonly [MemberIndex, MemberIndex])[]): void {
    this.#begin(0);
    this.#cutWhere((from, to) => from !== to && !links.some(([a, b]) => a === from && b === to));
  }

  /** Makes a random link go up and down. Only one link flaps at a time, so that members can still communicate. */
  flap(now: number, intervalTicks: number): void {
    if (this.#flaps.length > 0) return;
    this.#counts.flap += 1;
    const [a, b] = this.#link();
    const changesLeft = this.#prng.range(2, FLAP_CHANGES_MAX);
    this.#flaps.push({ a, b, isDown: true, changeTick: now + 1, intervalTicks, changesLeft });
  }

  tick(now: number): void {
    if (this.#healTick === now) this.#cutWhere(() => false);
    for (const flap of this.#flaps) {
      if (flap.changeTick > now) continue;
      flap.isDown = !flap.isDown;
      flap.changesLeft -= 1;
      flap.changeTick = now + this.#prng.range(1, flap.intervalTicks + 2);
    }
    for (let i = this.#flaps.length - 1; i >= 0; i--)
      if ((this.#flaps[i] as Flap).changesLeft <= 0) this.#flaps.splice(i, 1);
  }

  heal(): void {
    this.#cutWhere(() => false);
    this.#flaps.length = 0;
  }

  #begin(untilTick: number): void {
    this.#healTick = untilTick;
  }

  #cutWhere(isCut: (from: number, to: number) => boolean): void {
    this.#cut.forEach((row, from) => {
      for (let to = 0; to < row.length; to++) row[to] = isCut(from, to);
    });
  }

  #link(): [MemberIndex, MemberIndex] {
    const a = this.#prng.range(0, this.#count);
    return [a, (a + this.#prng.range(1, this.#count)) % this.#count];
  }

  /** Returns a random permutation, in which `order[member]` is the member's position in the mesh. */
  #order(): number[] {
    const order = Array.from({ length: this.#count }, (_, i) => i);
    for (let i = order.length - 1; i > 0; i--) {
      const other = this.#prng.range(0, i + 1);
      [order[i], order[other]] = [order[other], order[i]];
    }
    return order;
  }
}
