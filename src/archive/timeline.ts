/**
 * Arranges the runs of an archive for a reader. Each run names the one before it, so they form a tree, and the *line*
 * leads from the newest run back.
 *
 *   ──▶ 7 ──▶ 8 ──▶ 9 ──▶ 10      the line
 *        └──▶ 8'                  a deposed leader's last words, or else a copy of the cluster
 */
import { existsSync, globSync } from 'node:fs';
import { dirname } from 'node:path';
import { showTime } from '../backup/node-history.ts';
import type { Span } from '../backup/shard-history.ts';
import { SynodError } from '../base/errors.ts';
import { inEachShard } from '../coordinator/each-shard.ts';
import { headName, logName, numberOf, RUN_NAME, type Run, unreadable } from './format.ts';
import { hasScheme, openStore } from './open-store.ts';
import { chainOf, countLog, listRuns, newestOf, progressOf, type Runs, readRuns } from './runs.ts';
import type { ArchiveStore } from './store.ts';

/** A leader writes at most this many log objects that its successor does not see: one in flight, and one after a pause. */
const LATE_OBJECTS = 2;
/** Those objects reach at most this far beyond the beginning of the successor's run. */
const LATE_MS = 5000;

/** A run, and the number of its log objects that belong to the line. */
export interface Step {
  run: Run;
  count: number;
}

/** A history that `location` selects, and the time up to which it has every write. */
export interface Branch {
  location: string;
  untilMs: number;
}

function split(location: string): { place: string; named?: string } {
  const at = location.lastIndexOf('#');
  const named = location.slice(at + 1);
  return at >= 0 && RUN_NAME.test(named) ? { place: location.slice(0, at), named } : { place: location };
}

/** Tells the location of an archive from a data directory. Any URL counts, because `openStore` refuses it without repeating it. */
export function isArchive(location: string): boolean {
  const { place } = split(location);
  if (hasScheme(place) && !existsSync(place)) return true;
  return globSync('*/head', { cwd: place }).some((path) => RUN_NAME.test(dirname(path)));
}

export class Timeline {
  readonly store: ArchiveStore;
  /** The location without the name of a run. */
  readonly place: string;
  readonly runs: Runs;
  /** Oldest first. Its last run has a base. */
  readonly line: Run[] = [];
  readonly #names: readonly string[];
  readonly #isNamed: boolean;

  private constructor(store: ArchiveStore, place: string, names: string[], runs: Runs, isNamed: boolean) {
    this.store = store;
    this.place = place;
    this.runs = runs;
    this.#names = names;
    this.#isNamed = isNamed;
  }

  /** `location` may end with `#<run>`, which selects that run and those that it continues. */
  static async read(location: string): Promise<Timeline> {
    const { place, named } = split(location);
    const store = openStore(place);
    const names = await listRuns(store);
    const runs = await readRuns(store, names);
    const timeline = new Timeline(store, place, names, runs, named !== undefined);
    const usable = [...runs.values()].filter(({ run, base }) => base !== undefined && run === (named ?? run));
    for (let run = (await newestOf(store, usable))?.run; run !== undefined; run = await timeline.#before(run))
      timeline.line.push(run);
    timeline.line.reverse();
    if (timeline.line.length > 0) return timeline;
    await timeline.refuseHeadless();
    const what =
      named === undefined ? (names.length > 0 ? 'no base yet' : 'no archive') : `no run ${named} with a base`;
    throw new SynodError(
      'ERR_SYNOD_CONFIG',
      `${place} holds ${what}. Check the location against the setting archive, and the log of the cluster's leader.`,
    );
  }

  async #before({ run, previous }: Run): Promise<Run | undefined> {
    const known = previous && this.runs.get(previous.run);
    const isEarlier = (other: Run): boolean => numberOf(other.run) < numberOf(run);
    if (this.#isNamed && previous?.isContinued !== true) return undefined;
    if (known !== undefined || this.#isNamed) return known && isEarlier(known) ? known : undefined;
    return (await newestOf(this.store, [...this.runs.values()].filter(isEarlier)))?.run;
  }

  /** Throws if a run that may hold later writes than the line has lost its head. */
  async refuseHeadless(): Promise<void> {
    const least = numberOf(this.line.at(-1)?.run ?? '0');
    for (const name of this.#isNamed ? [] : this.#names)
      if (numberOf(name) >= least && !this.runs.has(name) && (await this.store.list(`${name}/`)).length > 0)
        throw unreadable(headName(name));
  }

  /** Returns the runs of the line from `first` on, for as long as each one's log follows that of the one before. */
  async stepsFrom(first: Run): Promise<Step[]> {
    const steps: Step[] = [];
    for (let at = this.line.indexOf(first); ; at++) {
      const [run, previous] = [this.line[at], this.line[at + 1]?.previous];
      if (previous?.isContinued !== true || previous.run !== run.run)
        return [...steps, { run, count: (await countLog(this.store, run.run)).count }];
      steps.push({ run, count: previous.count });
    }
  }

  /** Returns the time up to which a step has every write. A last object that cannot be read does not count. */
  async endOf({ run, count }: Step): Promise<number> {
    for (let left = count; left >= 0; left--) {
      const progress = await progressOf(this.store, run.run, left);
      if (progress !== undefined) return progress.completeMs;
    }
    return run.fromMs;
  }

  /** Returns the times that the line holds, oldest first. */
  async spans(): Promise<Span[]> {
    const spans: Span[] = [];
    for (let at = 0; at < this.line.length;) {
      const run = this.line[at];
      const isUsable = run.base !== undefined && typeof chainOf(this.runs, run) !== 'string';
      const steps = isUsable ? await this.stepsFrom(run) : [];
      const last = steps.at(-1);
      if (last) spans.push({ fromMs: Math.max(run.fromMs, run.base?.atMs ?? 0), toMs: await this.endOf(last) });
      at += Math.max(1, steps.length);
    }
    return spans.filter(({ fromMs, toMs }) => fromMs <= toMs);
  }

  /** Returns the time since which a second cluster has written beside the line, or Infinity. */
  async forkMs(): Promise<number> {
    if (this.#isNamed) return Number.POSITIVE_INFINITY;
    const { store, line } = this;
    const times = await inEachShard(line.length, async (at) =>
      (await this.#hasGoneOn(line[at - 1], line[at])) ? line[at].fromMs : Number.POSITIVE_INFINITY,
    );
    const onLine = new Set(line);
    const branches = new Map<string | undefined, { count: number; fromMs: number }>();
    for (const run of this.runs.values()) {
      if (onLine.has(run)) continue;
      const { count, fromMs } = branches.get(run.previous?.run) ?? { count: 0, fromMs: run.fromMs };
      const branch = { count: count + (await countLog(store, run.run)).count, fromMs };
      branches.set(run.run, branch);
      if (branch.count > LATE_OBJECTS && run.base !== undefined) times.push(fromMs);
    }
    return times.reduce((least, timeMs) => Math.min(least, timeMs), Number.POSITIVE_INFINITY);
  }

  /** True if the run that precedes another on the line was still written after that one had begun. */
  async #hasGoneOn(before: Run | undefined, { previous, fromMs }: Run): Promise<boolean> {
    if (previous && (await this.store.get(logName(previous.run, previous.count + LATE_OBJECTS)))) return true;
    if (before === undefined || before.run === previous?.run) return false;
    // Once the run at which two clusters have parted has expired, only the times tell their runs apart.
    return (await this.endOf({ run: before, ...(await countLog(this.store, before.run)) })) > fromMs + LATE_MS;
  }

  /** Returns the ends of all histories that reach beyond `forkMs`. */
  async branches(forkMs: number): Promise<Branch[]> {
    const runs = [...this.runs.values()];
    const continued = new Set(runs.map(({ previous }) => previous?.isContinued && `${previous.run} ${previous.count}`));
    const found = await inEachShard(runs.length, async (i) => {
      const run = runs[i];
      const { count } = await countLog(this.store, run.run);
      if (run.base === undefined || continued.has(`${run.run} ${count}`)) return [];
      return [{ location: `${this.place}#${run.run}`, untilMs: await this.endOf({ run, count }) }];
    });
    return found.flat().filter(({ untilMs }) => untilMs > forkMs);
  }
}

export const listBranches = (branches: readonly Branch[]): string =>
  branches.map(({ location, untilMs }) => `${location} (until ${showTime(untilMs)})`).join(' or ');
