/**
 * `stamp.json`: how a member proves that its disk remembers. It names itself, so a directory that was copied as files knows that it is a copy: copying
 * makes new files, a crash does not. Volumes and virtual machines that went back keep their files: there the others know better (base/generation-stamp).
 *
 *   start ─▶ is the file the one that it names? ─ no ─▶ in doubt, until every group holds what the others know
 *         └▶ a new stamp: start, random mark ─▶ beside, flushed, renamed: a new file again
 *   work ──▶ a new beat every STAMP_RENEWAL_MS: durable here before anybody sees it
 *
 * Doubt is written together with the new stamp: who starts twice is still in doubt (T7).
 */
import { randomInt } from 'node:crypto';
import { existsSync, fstatSync, statfsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { GenerationStamp } from '../../base/generation-stamp.ts';
import { AtomicJsonFile } from './atomic-json-file.ts';
import { readJson, writeDurably } from './files.ts';

const STAMP = 'stamp.json';
const STARTS_MAX = 64;
const MARK_MAX = 2 ** 31 - 1;
/** File systems whose files keep their number and time of birth (ext4, XFS, Btrfs, tmpfs, ZFS, F2FS, bcachefs). Elsewhere nobody notices a copy. */
const STEADY = new Set([0xef53, 0x58465342, 0x9123683e, 0x01021994, 0x2fc12fc1, 0xf2f52010, 0xca451a4e]);

type StoredStart = [start: number, mark: number, beat?: number];

interface StampFile {
  start: number;
  mark: number;
  isInDoubt: boolean;
  /** A member that is sure knows later stamps than this directory: it takes part in no election by all (T10). */
  isRefuted?: boolean;
  /** The doubt has a proof: a later stamp at a peer, or a log that is too short. */
  hasForgotten?: boolean;
  /** Number and time of birth of this very file; empty where the file system does not keep them. */
  file: string;
  writtenMs: number;
  /** The process closed in order: nothing was acknowledged after this. */
  isClosed: boolean;
  /** Where each log ended then (T18); kept until the logs were found to be whole. */
  ends?: readonly number[];
  /** The last starts, this one included, and those that others told of. */
  starts: StoredStart[];
}

/** What the directory was before this start. */
export type Origin = 'known' | 'new' | 'empty';

export class StampStore {
  readonly #home: string;
  readonly #store: AtomicJsonFile<StampFile>;
  #file: StampFile;
  /** Undefined where the directory is no copy. */
  readonly copy: { madeMs: number; isWhole: boolean } | undefined;
  /** When the start before wrote last; 0 = not known. */
  readonly lastMs: number;

  /**
   * Begins start `start` of the member in `home`. Without a stamp, 'known' is a directory of an earlier version: nobody can tell whether it is a copy, and it
   * is believed once. 'new' comes with a new cluster and its other members; 'empty' may have been lost (T6).
   */
  constructor(home: string, start: number, origin: Origin) {
    this.#home = home;
    this.#store = new AtomicJsonFile(join(home, STAMP));
    const before = readStamp(home);
    const isCopy = before !== undefined && (before.start > start || !isItself(home, before.file));
    this.copy = isCopy ? { madeMs: before.writtenMs, isWhole: before.isClosed } : undefined;
    this.lastMs = before?.writtenMs ?? 0;
    this.#file = {
      ...newStart(start, before?.starts ?? []),
      isInDoubt: isCopy || origin === 'empty' || before?.isInDoubt === true,
      isRefuted: before?.isRefuted === true,
      hasForgotten: before?.isInDoubt === true && before.hasForgotten === true,
      file: '',
      writtenMs: 0,
      isClosed: false,
      ends: before?.ends ?? [],
    };
    this.#write();
  }

  /** All that is remembered, oldest first; the last one is the present one. */
  get starts(): readonly GenerationStamp[] {
    return this.#file.starts.map(([start, mark, beat = 0]) => ({ start, mark, beat }));
  }

  get stamp(): GenerationStamp {
    return this.starts[this.#file.starts.length - 1];
  }

  get isInDoubt(): boolean {
    return this.#file.isInDoubt;
  }

  get isRefuted(): boolean {
    return this.#file.isRefuted === true;
  }

  /** Where a log must end at least; 0 = not known. */
  endOf(log: number): number {
    return this.#file.ends?.[log] ?? 0;
  }

  /** A log ends before the place that was noted, so its files alone were put back (T18). Or all are whole: what was noted has served. */
  checked(isShort: boolean): void {
    if (isShort) this.doubt(false);
    else this.#file.ends = [];
  }

  /** Every group holds what the others know, durably. */
  settle(): void {
    if (this.#file.isInDoubt) this.#change({ isInDoubt: false, isRefuted: false, ends: [] });
  }

  /** Others saw a stamp of this member that it does not know: its disk went back. `isFinal`: who told it forgot nothing itself (T11). */
  doubt(isFinal: boolean): void {
    this.#change({ isInDoubt: true, hasForgotten: true, isRefuted: isFinal || this.isRefuted });
  }

  /** From here on it knows the stamp that it was `told`, and begins start `start`, above it. */
  learn(told: GenerationStamp, start: number): void {
    this.#change(newStart(start, [...this.#file.starts, [told.start, told.mark, told.beat]]));
  }

  /** The member works: a later copy of its disk can be told from this one. Resolves to true once the new beat is durable, and may be shown. */
  renew(isOurs: () => boolean): Promise<boolean> {
    const [start, mark, beat = 0] = this.#file.starts[this.#file.starts.length - 1];
    const renewed: StampFile = { ...this.#file, starts: [...this.#file.starts.slice(0, -1), [start, mark, beat + 1]] };
    return this.#store.writeBehind(
      (file) => this.#signed(renewed, file),
      isOurs,
      (written) => {
        this.#file = written;
      },
    );
  }

  /** The process ends in order; `ends`: where its logs end. */
  close(ends: readonly number[] = []): void {
    if (this.#file.isClosed) return;
    try {
      this.#change({ isClosed: true, ends: this.isInDoubt ? [] : ends });
    } catch {
      // A full disk, say: an end that is not noted counts as a crash, which loses nothing.
    }
  }

  #change(change: Partial<StampFile>): void {
    this.#file = { ...this.#file, ...change };
    this.#write();
  }

  #write(): void {
    this.#store.write((file) => this.#signed(this.#file, file));
  }

  #signed(stamp: StampFile, file: number): StampFile {
    return { ...stamp, writtenMs: Date.now(), file: nameOf(this.#home, file) };
  }
}

function newStart(start: number, before: readonly StoredStart[]): Pick<StampFile, 'start' | 'mark' | 'starts'> {
  const mark = mintMark();
  return { start, mark, starts: [...before, [start, mark, 0] as StoredStart].slice(-STARTS_MAX) };
}

/** Of a start, and of no other. */
export function mintMark(): number {
  return randomInt(1, MARK_MAX);
}

export function hasStamp(home: string): boolean {
  return existsSync(join(home, STAMP));
}

/**
 * Ends the doubt of a member that is down: the operator answers for what it may lack. One that was refuted is a mere copy afterwards, and `needsAll`: two
 * such would else elect each other, and decide anew what the member that knows better has applied. `beforeVoting` is called before the doubt ends.
 */
export function acceptStamp(
  home: string,
  beforeVoting?: (hasForgotten: boolean) => void,
): { wasInDoubt: boolean; needsAll: boolean; madeMs: number } {
  const before = readStamp(home) as StampFile;
  const wasInDoubt = before.isInDoubt || !isItself(home, before.file);
  const needsAll = before.isRefuted === true;
  const accepted = { ...before, isInDoubt: needsAll, isRefuted: false, ends: [], writtenMs: Date.now() };
  if (wasInDoubt && !needsAll) beforeVoting?.(before.isInDoubt && before.hasForgotten === true);
  if (wasInDoubt) writeDurably(home, join(home, STAMP), (file) => ({ ...accepted, file: nameOf(home, file) }));
  return { wasInDoubt, needsAll, madeMs: before.writtenMs };
}

/** When a member last noted that it works; 0 where nothing says so. */
export function lastWritten(home: string): number {
  return readStamp(home)?.writtenMs ?? 0;
}

/** When a copy was last written by its original, for people. */
export function timeOf({ madeMs }: { madeMs: number }): string {
  return madeMs === 0 ? 'unknown age' : new Date(madeMs).toISOString().slice(0, 16).replace('T', ' ');
}

/** A stamp that cannot be read is none that anybody could trust: the member is in doubt, and needs no operator. */
function readStamp(home: string): StampFile | undefined {
  const path = join(home, STAMP);
  if (!existsSync(path)) return undefined;
  try {
    return readJson<StampFile>(path);
  } catch {
    return { start: 0, mark: 0, isInDoubt: true, file: '', writtenMs: 0, isClosed: false, starts: [] };
  }
}

function isItself(home: string, name: string): boolean {
  const now = nameOf(home, join(home, STAMP));
  return name === '' || now === '' || now === name;
}

/** What makes this file this one, where the file system keeps that. */
function nameOf(home: string, file: string | number): string {
  if (process.platform !== 'linux' || !STEADY.has(statfsSync(home).type)) return '';
  const { ino, birthtimeNs } =
    typeof file === 'number' ? fstatSync(file, { bigint: true }) : statSync(file, { bigint: true });
  return birthtimeNs === 0n ? '' : `${ino} ${birthtimeNs}`;
}
