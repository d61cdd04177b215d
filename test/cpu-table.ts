/** Reads and writes cpu-seconds.tsv, the measured cost of each test file, and summarizes the CPU time of a run. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Effort, effortOf, isQuick, rotates, type Scope, SHARES } from './scopes.ts';

const NAME = 'cpu-seconds.tsv';
const HEADER = 'file\tshort effort\tlong effort';
/** The assumed cost of a file that was never measured. It counts as quick, so every run has it. */
const UNKNOWN_SECONDS = 1;
const SLOWEST_SHOWN = 10;

/** The CPU seconds as they are written, or '-' if the file was not measured at that effort. */
type Row = Record<Effort, string>;

/** One of `count` parts of a run. The first has the number 1. */
export interface Part {
  number: number;
  count: number;
}

export class CpuTable {
  readonly #folder: string;
  readonly #scope: Scope;
  readonly #rows = new Map<string, Row>();
  /** The number of the share that has each rotating file. */
  readonly #shares = new Map<string, number>();

  /** `folder` holds the table and the sources of the tests. */
  constructor(folder: string, scope: Scope) {
    this.#folder = folder;
    this.#scope = scope;
    if (!existsSync(join(folder, NAME))) return;
    for (const line of readFileSync(join(folder, NAME), 'utf8').trimEnd().split(/\r?\n/).slice(1)) {
      const [source, short, long] = line.split('\t');
      this.#rows.set(source, { short, long });
    }
    const rotating = [...this.#rows.keys()].map(fileOf).filter((file) => this.rotates(file));
    for (const [index, files] of balance(rotating, SHARES, (file) => this.secondsOf(file, 'ci')).entries())
      for (const file of files) this.#shares.set(file, index + 1);
  }

  /** True if the file was measured at the effort that it has in CI. */
  hasRecord(file: string): boolean {
    return Number.isFinite(Number(this.#rows.get(sourceOf(file))?.[effortOf(file, 'ci')]));
  }

  secondsOf(file: string, scope = this.#scope): number {
    const row = this.#rows.get(sourceOf(file));
    const known = [row?.[effortOf(file, scope)], row?.short, row?.long].map(Number).find(Number.isFinite);
    return known ?? UNKNOWN_SECONDS;
  }

  isQuick(file: string): boolean {
    return isQuick(file, this.secondsOf(file, 'ci'));
  }

  rotates(file: string): boolean {
    return rotates(file, this.secondsOf(file, 'ci'));
  }

  /** The shares depend only on the table, so a share has the same files on every host. The first has the number 1. */
  isInShare(file: string, share: number): boolean {
    return (this.#shares.get(file) ?? share) === share;
  }

  /**
   * Returns the batches of one part. The slowest is first, so that none starts when the other CPUs have nothing left to
   * do. The result depends only on the batches and the table, so the hosts that run the parts agree on it.
   */
  select(batches: readonly string[][], { number, count }: Part): string[][] {
    const total = (files: readonly string[]): number => files.reduce((sum, file) => sum + this.secondsOf(file), 0);
    return balance(batches, count, total)[number - 1] ?? [];
  }

  /** Writes the table with these measurements. It keeps the others, unless their files are gone. */
  record(measured: Iterable<readonly [file: string, seconds: number]>): void {
    for (const [file, seconds] of measured) {
      const row = this.#rows.get(sourceOf(file)) ?? { short: '-', long: '-' };
      row[effortOf(file, this.#scope)] = seconds.toFixed(1);
      this.#rows.set(sourceOf(file), row);
    }
    const lines = [...this.#rows]
      .filter(([source]) => existsSync(join(this.#folder, source)))
      .map(([source, { short, long }]) => `${source}\t${short}\t${long}\n`);
    writeFileSync(join(this.#folder, NAME), `${HEADER}\n${lines.sort().join('')}`);
  }
}

const sourceOf = (file: string): string => file.replace(/\.js$/, '.ts');
const fileOf = (source: string): string => source.replace(/\.ts$/, '.js');

/** Divides the items into at most `count` lists. From the costliest down, each goes to the list that costs least so far. */
function balance<Item>(items: readonly Item[], count: number, costOf: (item: Item) => number): Item[][] {
  const costs = new Array<number>(Math.min(count, items.length)).fill(0);
  const lists = costs.map((): Item[] => []);
  for (const item of items.toSorted((a, b) => costOf(b) - costOf(a))) {
    const cheapest = costs.indexOf(Math.min(...costs));
    costs[cheapest] += costOf(item);
    lists[cheapest].push(item);
  }
  return lists;
}

/** Lists the CPU time of the slowest files, of each folder, and in total. */
export function summarizeCpu(byFile: ReadonlyMap<string, number>): string {
  const byFolder = new Map<string, number>();
  let total = 0;
  for (const [file, seconds] of byFile) {
    const folder = file.replace(/\/.*/, '/');
    byFolder.set(folder, (byFolder.get(folder) ?? 0) + seconds);
    total += seconds;
  }
  const line = (name: string, seconds: number): string => `\n${seconds.toFixed(1).padStart(7)} s  ${name}`;
  const lines = (costs: ReadonlyMap<string, number>): string[] =>
    [...costs].sort(([, a], [, b]) => b - a).map(([name, seconds]) => line(name, seconds));
  const slowest = lines(byFile).slice(0, SLOWEST_SHOWN).join('');
  return `\nCPU time of the slowest files:${slowest}\n\nCPU time by folder:${lines(byFolder).join('')}${line('total', total)}`;
}
