/**
 * Decides whether CI detects a mutation: a test of any share of CI must fail or hang with it, at the effort that it has in CI,
 * and the same test must pass without it.
 */
import { execFile } from 'node:child_process';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join, sep } from 'node:path';
import { childFlags } from '../child-settings.ts';
import { CpuTable } from '../cpu-table.ts';
import { effortOf, isInScope } from '../scopes.ts';
import { type Mutation, SIM } from './mutation.ts';
import { type Outcome, type Program, trial } from './trial.ts';

/** Some mutations show up in only one of several hundred seeds. A search ends at its first failure. */
const SEEDS = 1000;
const SIM_TICKS = 3000;
/** A test hangs if it takes this many times as long as the slowest test of the original, and at least `patienceMs`. */
const HANG_FACTOR = 5;
const ORIGINAL_TEST_MS_MAX = 600_000;
/** The folders whose tests are tried first, cheapest first. */
const CHEAP = ['unit/', 'interaction/', 'property/'];

export interface Verdict {
  /**
   * `killed` and `hung` are detections. `stale` means that the text to change is gone, or that the changed addon does
   * not compile. `unsound` means that the test also fails without the mutation.
   */
  kind: 'killed' | 'hung' | 'survived' | 'stale' | 'unsound';
  /** The file of the test that failed or hung. */
  killer?: string;
}

export class Judge {
  private readonly root: string;
  private readonly patienceMs: number;
  private readonly usesSearches: boolean;
  private readonly files: readonly string[];
  private readonly costs: CpuTable;
  /** The furthest trial of each file without a mutation. */
  private readonly originals = new Map<string, { tests: number; outcome: Promise<Outcome> }>();

  /**
   * `root` holds the original `dist`, which is never changed. With `usesSearches`, a mutation's searches run with long
   * effort, instead of its killers.
   */
  constructor(root: string, patienceMs: number, usesSearches = false) {
    this.usesSearches = usesSearches;
    this.root = root;
    this.patienceMs = patienceMs;
    this.costs = new CpuTable(join(root, 'test'), usesSearches ? 'all' : 'ci');
    this.files = readdirSync(join(root, 'dist', 'test'), { recursive: true, encoding: 'utf8' })
      .filter((file) => file.endsWith('.test.js'))
      .map((file) => file.replaceAll(sep, '/'))
      .filter((file) => usesSearches || isInScope(file, 'ci'))
      .sort();
  }

  /** `copy` is a copy of the root that nothing else uses meanwhile. */
  async judge(mutation: Mutation, copy: string): Promise<Verdict> {
    const path = join(copy, 'dist', mutation.file);
    const parts = readFileSync(path, 'utf8').split(mutation.find);
    if (parts.length !== 2) return { kind: 'stale' };
    writeFileSync(path, parts.join(mutation.replace));
    const isNative = !path.endsWith('.js');
    try {
      if (isNative && !(await buildDouble(copy))) return { kind: 'stale' };
      return await this.tryKillers(mutation, copy);
    } finally {
      writeFileSync(path, parts.join(mutation.find));
      if (isNative) await buildDouble(copy);
    }
  }

  private async tryKillers(mutation: Mutation, copy: string): Promise<Verdict> {
    for (const killer of this.killersOf(mutation)) {
      const { end, passed } = await trial(this.programOf(killer), copy, {
        tests: Infinity,
        testMs: this.patienceMs,
        extend: async (before) => HANG_FACTOR * (await this.original(killer, before + 1)).slowestMs,
      });
      if (end === 'passed') continue;
      const original = await this.original(killer, passed + 1);
      if (original.end !== 'passed' && original.passed <= passed) return { kind: 'unsound', killer };
      return { kind: end === 'hung' ? 'hung' : 'killed', killer };
    }
    return { kind: 'survived' };
  }

  /** Returns the test files that the mutation names: the changed file's own test first, and slow ones last. */
  private killersOf({ file, killers, searches = [] }: Mutation): string[] {
    const own = file.replace(/^src/, 'unit').replace(/\.js$/, '.test.js');
    const rank = (killer: string): number => {
      const cheap = CHEAP.findIndex((folder) => killer.startsWith(folder));
      return killer === own ? -1 : cheap >= 0 ? cheap : CHEAP.length + this.costs.secondsOf(killer);
    };
    const filesOf = (part: string): string[] => this.files.filter((one) => one.includes(part));
    const named = this.usesSearches
      ? searches.flatMap((part) => (SIM.includes(part) ? part : filesOf(part)))
      : killers.flatMap(filesOf);
    return [...new Set(named)].sort((a, b) => rank(a) - rank(b));
  }

  private programOf(killer: string): Program {
    if (SIM.includes(killer))
      return { args: ['dist/test/mutate/some-seeds.js', String(SEEDS), String(SIM_TICKS)], effort: 'long' };
    const args = [...childFlags(killer), 'dist/test/run-files.js', `dist/test/${killer}`];
    return { args, effort: effortOf(killer, this.usesSearches ? 'all' : 'ci') };
  }

  /**
   * Runs at least the first `tests` tests of a file without a mutation. A second trial runs the whole file, or each slow
   * test would start another one.
   */
  private original(killer: string, tests: number): Promise<Outcome> {
    let known = this.originals.get(killer);
    if (known === undefined || known.tests < tests) {
      const limits = { tests: known === undefined ? tests : Infinity, testMs: ORIGINAL_TEST_MS_MAX };
      known = { tests: limits.tests, outcome: trial(this.programOf(killer), this.root, limits) };
      this.originals.set(killer, known);
    }
    return known.outcome;
  }
}

/** Compiles the addon of the tests. A test would otherwise do so itself, and seem to hang meanwhile. */
export function buildDouble(root: string): Promise<boolean> {
  const options = { cwd: root, env: { ...process.env, NATIVE: 'required' } };
  return new Promise((settle) => {
    execFile(process.execPath, ['dist/native/build.js', '--double'], options, (error) => settle(error === null));
  });
}
