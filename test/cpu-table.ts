/** Reads and writes cpu-seconds.tsv, the measured cost of each test file, and summarizes the CPU time of a run. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Effort, effortOf, isQuick, type Scope } from './scopes.ts';

const NAME = 'cpu-seconds.tsv';
const HEADER = 'file\tshort effort\tlong effort';
/** The assumed cost of a file that was never measured. */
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

  /** `folder` holds the table and the sources of the tests. */
  constructor(folder: string, scope: Scope) {
    this.#folder = folder;
    this.#scope = scope;
    if (!existsSync(join(folder, NAME))) return;
    for (const line of readFileSync(join(folder, NAME), 'utf8').trimEnd().split(/\r?\n/).slice(1)) {
      const [source, short, long] = line.split('\t');
      this.#rows.set(source, { short, long });
    }
  }

  isQuick(file: string): boolean {
    const seconds = Number(this.#rows.get(sourceOf(file))?.short);
    return isQuick(file, Number.isFinite(seconds) ? seconds : undefined);
  }

  /** Orders the batches so that no slow one starts last, while the other CPUs have nothing left to do. */
  #slowestFirst(batches: readonly string[][]): string[][] {
    return batches.toSorted((a, b) => this.#total(b) - this.#total(a));
  }

  /**
   * Returns the batches of one part, slowest first. Each batch goes to the part that has the least work so far. The
   * result depends only on the batches and the table, so the hosts that run the parts agree on it.
   */
  select(batches: readonly string[][], { number, count }: Part): string[][] {
    const loads = new Array<number>(Math.min(count, batches.length)).fill(0);
    return this.#slowestFirst(batches).filter((files) => {
      const lightest = loads.indexOf(Math.min(...loads));
      loads[lightest] += this.#total(files);
      return lightest === number - 1;
    });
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

  #total(files: readonly string[]): number {
    return files.reduce((sum, file) => sum + this.#estimate(file), 0);
  }

  #estimate(file: string): number {
    const row = this.#rows.get(sourceOf(file));
    const known = [row?.[effortOf(file, this.#scope)], row?.short, row?.long].map(Number).find(Number.isFinite);
    return known ?? UNKNOWN_SECONDS;
  }
}

const sourceOf = (file: string): string => file.replace(/\.js$/, '.ts');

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
