/**
 * `stamp.json` holds a member's generation stamp and the file's own inode. Copying a directory creates new files and a
 * crash does not, so a copy detects itself. A rolled-back volume keeps its inodes; only peers can detect that
 * (base/generation-stamp.ts).
 *
 *   start ─▶ is this the file that it names? ─ no ─▶ unverified, until every group has caught up
 *         └▶ a new stamp (start, random mark), written atomically to a new file
 *   work ──▶ a new beat every STAMP_RENEWAL_MS, durable before a peer sees it
 *
 * The unverified state is written together with the new stamp, so it survives a second start (T7).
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
/**
 * File systems with stable inodes and birth times (ext4, XFS, Btrfs, tmpfs, ZFS, F2FS, bcachefs). On others a copy does
 * not detect itself.
 */
const STEADY = new Set([0xef53, 0x58465342, 0x9123683e, 0x01021994, 0x2fc12fc1, 0xf2f52010, 0xca451a4e]);

type StoredStart = [start: number, mark: number, beat?: number];

interface StampFile {
  start: number;
  mark: number;
  isInDoubt: boolean;
  /** A verified peer knows a later stamp, so this member takes no part in an election by all (T10). */
  isRefuted?: boolean;
  /** Votes may be lost even if no peer knows a later stamp. `synod accept` then excludes absent members permanently. */
  hasForgotten?: boolean;
  /** The inode and birth time of this file; empty if the file system does not keep them stable. */
  file: string;
  writtenMs: number;
  /** True after an orderly close: nothing was acknowledged after this write. */
  isClosed: boolean;
  /** The end of each log at that close (T18). It is kept until the logs have been checked. */
  ends?: readonly number[];
  /** The most recent starts, including this one and those reported by peers. */
  starts: StoredStart[];
}

/** What the directory was before this start. */
export type Origin = 'known' | 'new' | 'empty';

export class StampStore {
  readonly #home: string;
  readonly #store: AtomicJsonFile<StampFile>;
  #file: StampFile;
  /** Undefined unless the directory is a copy. */
  readonly copy: { madeMs: number; isWhole: boolean } | undefined;
  /** When the previous start last wrote the file, or 0 if unknown. */
  readonly lastMs: number;

  /**
   * Begins start number `start` in `home`. Without a stamp file, `origin` decides: 'known' is a directory of an earlier
   * version and is trusted once, 'new' is trusted, and 'empty' may have been lost (T6).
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
      hasForgotten: before !== undefined && mayLackUnseenVotes(before, isCopy),
      file: '',
      writtenMs: 0,
      isClosed: false,
      ends: before?.ends ?? [],
    };
    this.#write();
  }

  /** The remembered stamps, oldest first. The last one is the current one. */
  get starts(): readonly GenerationStamp[] {
    return this.#file.starts.map(([start, mark, beat = 0]) => ({ start, mark, beat }));
  }

  get stamp(): GenerationStamp {
    return this.starts[this.#file.starts.length - 1];
  }

  get isUnverified(): boolean {
    return this.#file.isInDoubt;
  }

  get isRolledBack(): boolean {
    return this.#file.isRefuted === true;
  }

  /** True if the directory is unverified because it is an old copy, rather than new. */
  get mayLackVotes(): boolean {
    return this.#file.isInDoubt && this.#file.hasForgotten === true;
  }

  /** The position that a log must reach, or 0 if unknown. */
  endOf(log: number): number {
    return this.#file.ends?.[log] ?? 0;
  }

  /**
   * Records the check of the logs. A short log was rolled back on its own (T18); otherwise the recorded ends are
   * dropped.
   */
  checked(isShort: boolean): void {
    if (isShort) this.doubt(false);
    else this.#file.ends = [];
  }

  /** Marks the directory as verified: every group durably holds what the others know. */
  settle(): void {
    if (this.#file.isInDoubt) this.#change({ isInDoubt: false, isRefuted: false, ends: [] });
  }

  /** Records that the disk was rolled back. `isFinal` is true if a verified peer reported it (T11). */
  doubt(isFinal: boolean): void {
    this.#change({ isInDoubt: true, hasForgotten: true, isRefuted: isFinal || this.isRolledBack });
  }

  /** Remembers the stamp that a peer `told`, and begins the higher start `start`. */
  learn(told: GenerationStamp, start: number): void {
    this.#change(newStart(start, [...this.#file.starts, [told.start, told.mark, told.beat]]));
  }

  /**
   * Writes a new beat, so that earlier copies of the disk become detectable. Resolves with true once it is durable and
   * may be shown.
   */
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

  /** Records an orderly close. `ends` has the end position of each log. */
  close(ends: readonly number[] = []): void {
    if (this.#file.isClosed) return;
    try {
      this.#change({ isClosed: true, ends: this.isUnverified ? [] : ends });
    } catch {
      // The disk may be full. An unrecorded close counts as a crash, which loses nothing.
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

/**
 * True if the peers' stamps cannot rule out that the directory lacks votes. A copy of a running member is such a case,
 * because its original went on voting under the same stamp.
 */
function mayLackUnseenVotes({ isInDoubt, hasForgotten, isClosed }: StampFile, isCopy: boolean): boolean {
  return (isInDoubt && hasForgotten === true) || (isCopy && !isClosed);
}

function newStart(start: number, before: readonly StoredStart[]): Pick<StampFile, 'start' | 'mark' | 'starts'> {
  const mark = mintMark();
  return { start, mark, starts: [...before, [start, mark, 0] as StoredStart].slice(-STARTS_MAX) };
}

/** Returns the random nonce of a start. */
export function mintMark(): number {
  return randomInt(1, MARK_MAX);
}

export function hasStamp(home: string): boolean {
  return existsSync(join(home, STAMP));
}

/**
 * Marks a stopped member as verified on the operator's authority. A member that a peer has shown to be rolled back only
 * becomes an ordinary copy (`needsAll`): two such members would otherwise elect each other and overwrite what that peer
 * has applied. `beforeVoting` is called before the member becomes verified.
 */
export function acceptStamp(
  home: string,
  beforeVoting?: (hasForgotten: boolean) => void,
): { wasInDoubt: boolean; needsAll: boolean; madeMs: number } {
  const before = readStamp(home) as StampFile;
  const wasInDoubt = before.isInDoubt || !isItself(home, before.file);
  const needsAll = before.isRefuted === true;
  const hasForgotten = mayLackUnseenVotes(before, !isItself(home, before.file));
  const accepted = { ...before, hasForgotten, isInDoubt: needsAll, isRefuted: false, ends: [], writtenMs: Date.now() };
  if (wasInDoubt && !needsAll) beforeVoting?.(hasForgotten);
  if (wasInDoubt) writeDurably(home, join(home, STAMP), (file) => ({ ...accepted, file: nameOf(home, file) }));
  return { wasInDoubt, needsAll, madeMs: before.writtenMs };
}

/** When the member last wrote its stamp, or 0 if unknown. */
export function lastWritten(home: string): number {
  return readStamp(home)?.writtenMs ?? 0;
}

/** Formats the time at which the original of a copy was last written. */
export function timeOf({ madeMs }: { madeMs: number }): string {
  return madeMs === 0 ? 'unknown age' : new Date(madeMs).toISOString().slice(0, 16).replace('T', ' ');
}

/** An unreadable stamp makes the member unverified, so it recovers without an operator. */
function readStamp(home: string): StampFile | undefined {
  const path = join(home, STAMP);
  if (!existsSync(path)) return undefined;
  try {
    return readJson<StampFile>(path);
  } catch {
    return {
      start: 0,
      mark: 0,
      isInDoubt: true,
      hasForgotten: true,
      file: '',
      writtenMs: 0,
      isClosed: false,
      starts: [],
    };
  }
}

function isItself(home: string, name: string): boolean {
  const now = nameOf(home, join(home, STAMP));
  return name === '' || now === '' || now === name;
}

/** Returns a file's inode and birth time, or '' if the file system does not keep them stable. */
function nameOf(home: string, file: string | number): string {
  if (process.platform !== 'linux' || !STEADY.has(statfsSync(home).type)) return '';
  const { ino, birthtimeNs } =
    typeof file === 'number' ? fstatSync(file, { bigint: true }) : statSync(file, { bigint: true });
  return birthtimeNs === 0n ? '' : `${ino} ${birthtimeNs}`;
}
