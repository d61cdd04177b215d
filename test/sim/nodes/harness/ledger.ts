/** The releases, commands and replies of the simulator's user machine, which is in `ledger-machine.ts`. */

export const MACHINE_KINDS = ['store', 'plain', 'raw', 'partitioned'] as const;
export const VERSIONS = [1, 2, 3, 4, 5];
const DEFECTS = ['none', 'failing migration', 'changed rules', 'changed state'] as const;

export interface Release {
  kind: (typeof MACHINE_KINDS)[number];
  version: number;
  /**
   * With `changed rules`, commands give other results although the version is the same. With `changed state`, a plain
   * ledger gives the same replies but also keeps an account that no client sees. With `edited migrations`, which
   * only scripts use, the steps to earlier versions change nothing.
   */
  defect: (typeof DEFECTS)[number] | 'edited migrations';
}

export interface LedgerCommand {
  key: string;
  /** Unique among all commands. */
  value: string;
  /** A store-backed ledger also writes this many keys, which expire after `ttlMs`. */
  holds?: number;
  ttlMs?: number;
  /** Sets or replaces a timer, or cancels it if `ms` is 0. A raw ledger has no timers. */
  timer?: { name: string; ms: number; isDate: boolean };
}

export interface Account {
  /** The number of commands so far, and the values of the last two. */
  count: number;
  value: string;
  previous: string;
  /** The version at which the account was opened, followed by each migration step that has run on it. */
  versions: number[];
  /** The shard's version at the time of the reply. */
  active: number;
  /** The timers that have not fired yet: the command that set each, and the log time before which it must not fire. */
  timers: Record<string, { value: string; dueMs: number; dueAt: number }>;
  /** The timers that fired early, twice, or after they were canceled or replaced. */
  strays: string[];
}

export function urlOf({ kind, version, defect }: Release): string {
  const query = new URLSearchParams({ kind, version: `${version}`, defect });
  return new URL(`../machines/ledger-machine.js?${query}`, import.meta.url).href;
}

export function releaseOf(url: string): Release {
  const { kind, version, defect } = Object.fromEntries(new URL(url).searchParams);
  return { kind, version: Number(version), defect } as Release;
}

export const RELEASES: readonly Release[] = MACHINE_KINDS.flatMap((kind) =>
  VERSIONS.flatMap((version) => DEFECTS.map((defect) => ({ kind, version, defect }))),
);

/** What a release with a failing migration throws. */
export const MIGRATION_FAILURE = 'a typing error in migrate';
