/** The sums over all seeds of a run. Nothing else of a result is kept, so memory does not grow with the seeds. */
import type { BatchResult } from './batches.ts';
import { formatPairs, pairOf } from './coverage.ts';
import { canOverlap, FEATURES } from './story.ts';

const RAREST_SHOWN = 8;
const MISSING_SHOWN = 4;

function pairsThat(isPossible: boolean): string[] {
  return FEATURES.flatMap((one, at) =>
    FEATURES.slice(at).flatMap((other) => (canOverlap(one, other) === isPossible ? [pairOf(one, other)] : [])),
  );
}

export class Totals {
  ran = 0;
  failed = 0;
  readonly #counts: Record<string, number> = {};
  /** The number of stories in which each pair overlapped. */
  readonly #pairs: Record<string, number> = {};
  #cpuMs = 0;
  #residentBytes = 0;

  add({ violation, counts, pairs, events, virtualMs, cpuMs = 0, residentBytes = 0 }: BatchResult): void {
    this.ran += 1;
    this.failed += violation === '' ? 0 : 1;
    this.#cpuMs += cpuMs;
    this.#residentBytes = Math.max(this.#residentBytes, residentBytes);
    const sums = { ...counts, events, seconds: Math.round(virtualMs / 1000) };
    for (const [name, count] of Object.entries(sums)) this.#counts[name] = (this.#counts[name] ?? 0) + count;
    for (const name of Object.keys(pairs)) this.#pairs[name] = (this.#pairs[name] ?? 0) + 1;
  }

  get missingPairs(): string[] {
    return pairsThat(true).filter((pair) => this.#pairs[pair] === undefined);
  }

  /** The pairs that have occurred although they are listed as impossible. */
  get mislistedPairs(): string[] {
    return pairsThat(false).filter((pair) => this.#pairs[pair] !== undefined);
  }

  get progress(): string {
    const cost = `, ${Math.round(this.#cpuMs / 1000)} CPU s, at most ${Math.round(this.#residentBytes / 2 ** 20)} MiB per process`;
    const { missingPairs } = this;
    const names =
      missingPairs.length > 0 && missingPairs.length <= MISSING_SHOWN ? ` (${missingPairs.join('; ')})` : '';
    return `${this.ran} seeds, ${this.failed} failed, ${missingPairs.length} pairs to go${names}${this.#cpuMs > 0 ? cost : ''}`;
  }

  print(): void {
    for (const name of Object.keys(this.#counts).sort()) console.log(`${name.padEnd(44)}${this.#counts[name]}`);
    console.log('\nIn how many stories two features overlapped (a dot is impossible or not simulated):');
    console.log(formatPairs(FEATURES, this.#pairs, canOverlap));
    const counted = pairsThat(true).map((pair) => ({ pair, count: this.#pairs[pair] ?? 0 }));
    const rarest = counted.sort((a, b) => a.count - b.count).slice(0, RAREST_SHOWN);
    console.log(`The rarest: ${rarest.map(({ pair, count }) => `${pair} (${count})`).join('; ')}`);
  }
}
