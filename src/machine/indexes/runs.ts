/**
 * Sequences of records in pages, and the merge of sorted ones.
 *
 *   page   records │ 0
 * @hot
 */
import { PAGE_WORDS } from './leaf.ts';
import { copyRecord, recordWords } from './record.ts';
import { Tournament } from './tournament.ts';

/** Sorted records. Its pages are in reverse order, and the first record is at `at` in the last of them. */
export interface Run {
  readonly pages: Int32Array[];
  readonly at: number;
}

export class PageWriter {
  readonly pages: Int32Array[] = [];
  readonly #spare: Int32Array[];
  #end = PAGE_WORDS;

  constructor(spare: Int32Array[]) {
    this.#spare = spare;
  }

  /** True if the record at `words[at]` fits the last page. */
  fits(words: Int32Array, at: number): boolean {
    return this.#end + recordWords(words, at) < PAGE_WORDS;
  }

  append(words: Int32Array, at: number): void {
    const { pages } = this;
    if (!this.fits(words, at)) {
      pages.push(this.#spare.pop() ?? new Int32Array(PAGE_WORDS));
      this.#end = 0;
    }
    const page = pages[pages.length - 1];
    this.#end += copyRecord(words, at, page, this.#end);
    page[this.#end] = 0;
  }

  /** Ends the writer, whose records must be in order. */
  toRun(): Run {
    return { pages: this.pages.reverse(), at: 0 }; // reason: once per run
  }
}

export class RunMerge {
  readonly #runs: readonly Run[];
  readonly #spare: Int32Array[];
  readonly #tournament: Tournament;
  #unfinished: number;

  /** At least one run must have a record. Pages that have been read go to `spare`. */
  constructor(runs: readonly Run[], spare: Int32Array[]) {
    this.#runs = runs.filter(({ pages }) => pages.length > 0);
    this.#spare = spare;
    this.#unfinished = this.#runs.length;
    this.#tournament = new Tournament(this.#runs.length);
    for (const [i, { pages, at }] of this.#runs.entries()) {
      this.#tournament.pages.push(pages[pages.length - 1]);
      this.#tournament.positions[i] = at;
    }
    this.#tournament.begin();
  }

  get isDone(): boolean {
    return this.#unfinished === 0;
  }

  /** Moves the least record to `target[at]`, and returns the position after it. */
  take(target: Int32Array, at: number): number {
    const tournament = this.#tournament;
    const { pages, positions, winner } = tournament;
    const page = pages[winner];
    const size = copyRecord(page, positions[winner], target, at);
    positions[winner] += size;
    if (page[positions[winner]] === 0) {
      const rest = this.#runs[winner].pages;
      this.#spare.push(rest.pop() as Int32Array);
      if (rest.length === 0) {
        this.#unfinished -= 1;
        tournament.retire();
        return at + size;
      }
      pages[winner] = rest[rest.length - 1];
      positions[winner] = 0;
    }
    tournament.advance(target, at);
    return at + size;
  }

  /** Ends the merge, and returns what is left of its runs. */
  abandon(): Run[] {
    // reason: once per build
    return this.#runs.map(({ pages }, i) => ({ pages, at: this.#tournament.positions[i] }));
  }
}
