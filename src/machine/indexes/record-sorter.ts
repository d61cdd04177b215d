/**
 * Sorts the records of a build in short steps. All records are added before the first is taken.
 *
 *   add ─▶ unsorted pages ─ sort ─▶ short runs ─ merge, a little with each `add` ─▶ long runs ─ merge ─▶ take
 *
 * A single merge of thousands of short runs would miss the processor's caches for every record.
 * @hot
 */
import { PAGE_WORDS } from './leaf.ts';
import { HEAD_WORDS, makeRecord, recordWords } from './record.ts';
import { PageWriter, type Run, RunMerge } from './runs.ts';
import { Tournament } from './tournament.ts';

/** A short run of this many pages is sorted in about half a millisecond. */
const RUN_PAGES = 32;
const RUNS_PER_MERGE = 32;
/** Each `add` advances a merge by this many records, so the merge ends before the next is due. */
const MERGED_PER_ADD = 2;
/** It sorts a short run, with one player for each record. */
const runSort = new Tournament((RUN_PAGES * PAGE_WORDS) / (HEAD_WORDS + 1));
const moved = makeRecord();

export class RecordSorter {
  /** The number of records that have not been taken. */
  count = 0;
  /** The pages that are no longer needed. Reusing them, also for leaves, keeps a build's garbage small. */
  readonly spare: Int32Array[] = [];
  #unsorted = new PageWriter(this.spare);
  readonly #short: Run[] = [];
  readonly #long: Run[] = [];
  /** The merge of short runs that is under way, and its result so far. */
  #merge: RunMerge | undefined = undefined;
  #merged = new PageWriter(this.spare);
  #lastMerge: RunMerge | undefined = undefined;
  readonly #runPages: number;
  readonly #runsPerMerge: number;

  /** A test passes lower sizes. */
  constructor(runPages = RUN_PAGES, runsPerMerge = RUNS_PER_MERGE) {
    this.#runPages = runPages;
    this.#runsPerMerge = runsPerMerge;
  }

  add(record: Int32Array): void {
    if (this.#unsorted.pages.length === this.#runPages && !this.#unsorted.fits(record, 0)) this.#sortRun();
    this.#unsorted.append(record, 0);
    this.count += 1;
    if (this.#short.length >= this.#runsPerMerge) this.#merge ??= new RunMerge(this.#short.splice(0), this.spare);
    for (let i = 0; i < MERGED_PER_ADD && this.#merge !== undefined; i++) this.#advance(this.#merge);
  }

  /** Moves the least record to `target[at]`, and returns the position after it. `count` must be positive. */
  take(target: Int32Array, at: number): number {
    this.count -= 1;
    return (this.#lastMerge ??= this.#beginLastMerge()).take(target, at);
  }

  #sortRun(): void {
    const { pages, positions } = runSort;
    const unsorted = this.#unsorted.pages;
    const sorted = new PageWriter(this.spare);
    for (let i = 0; i < unsorted.length; i++)
      for (let at = 0; unsorted[i][at] !== 0; at += recordWords(unsorted[i], at))
        positions[pages.push(unsorted[i]) - 1] = at;
    runSort.begin();
    for (let left = pages.length; left > 0; left--) {
      sorted.append(pages[runSort.winner], positions[runSort.winner]);
      runSort.retire();
    }
    pages.length = 0;
    this.#short.push(sorted.toRun());
    for (let i = 0; i < unsorted.length; i++) this.spare.push(unsorted[i]);
    this.#unsorted = new PageWriter(this.spare);
  }

  #advance(merge: RunMerge): void {
    merge.take(moved, 0);
    this.#merged.append(moved, 0);
    if (!merge.isDone) return;
    this.#long.push(this.#merged.toRun());
    this.#merged = new PageWriter(this.spare);
    this.#merge = undefined;
  }

  #beginLastMerge(): RunMerge {
    this.#sortRun();
    const runs = this.#long.concat(this.#short, this.#merged.toRun(), this.#merge?.abandon() ?? []);
    return new RunMerge(runs, this.spare);
  }
}
