/**
 * `stamp.json` holds a member's generation stamp, which identifies how recent its data directory is: a start number, a
 * random nonce (`mark`) and a counter (`beat`). The file also records its own inode. Copying a directory creates new
 * inodes and a crash does not, so a node can detect that it runs on a copy. A rolled-back volume keeps its inodes, so
 * only peers can detect a rollback (base/generation-stamp.ts).
 *
 *   start ─▶ does the recorded inode match? ─ no ─▶ unverified, until every group has caught up
 *         └▶ a new stamp (start number, nonce), written atomically to a new file
 *   work ──▶ the counter increases every STAMP_RENEWAL_MS, and is durable before a peer sees it
 *
 * The unverified state is written together with the new stamp, so it survives another restart (rule T7).
 */
import { randomInt } from 'node:crypto';
import { existsSync, fstatSync, statfsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { GenerationStamp } from '../../base/generation-stamp.ts';
import { renameOver } from '../../platform/os.ts';
import { AtomicJsonFile } from './atomic-json-file.ts';
import { readJson, writeDurably } from './files.ts';
import { completeStamp } from './stored-formats.ts';

const STAMP = 'stamp.json';
/** The file's name in a replica of an in-process cluster, where a start must change no `*.json` (start-count.ts). */
export const REPLICA_STAMP = 'stamp';
const STARTS_MAX = 64;
const MARK_MAX = 2 ** 31 - 1;
/**
 * The statfs types of file systems with stable inodes and birth times (ext4, XFS, Btrfs, tmpfs, ZFS, F2FS, bcachefs).
 * On other file systems, a node cannot detect by itself that its directory is a copy.
 */
const STABLE_INODE_FILE_SYSTEMS = new Set([
  0xef53, 0x58465342, 0x9123683e, 0x01021994, 0x2fc12fc1, 0xf2f52010, 0xca451a4e,
]);

type StoredStart = [start: number, mark: number, beat?: number];

interface StampFile {
  start: number;
  mark: number;
  isInDoubt: boolean;
  /**
   * True if a peer with a verified directory has seen a newer state of this member than this directory holds, which
   * proves that the disk was rolled back. This member then does not vote, not even in an election in which all members
   * respond (rule T10).
   */
  isRefuted: boolean;
  /** True if the directory is unverified because it is old, and false if it is merely new. */
  hasForgotten: boolean;
  /** True from `synod accept` until the directory is verified (rule T16). */
  isAccepted: boolean;
  /** The ids of the members that have proven the rollback. The member catches up with them before it votes. */
  witnesses: readonly number[];
  /** The inode and birth time of this file; empty if the file system does not keep them stable. */
  file: string;
  writtenMs: number;
  /**
   * True after a clean shutdown, so the member acknowledged nothing afterwards. It stays true until a start has checked
   * `ends`. Without this flag, stored `ends` are only lower bounds.
   */
  isClosed: boolean;
  /**
   * The end position of each WAL at the last clean shutdown. It is kept until the next start has checked that no WAL
   * ends earlier (rule T18).
   */
  ends: readonly number[];
  /**
   * The generation stamps (start number, random nonce, counter) of this member's most recent starts, including the
   * current one. After a rollback, the list also contains starts that the directory had lost and a peer reported.
   */
  starts: StoredStart[];
}

/**
 * What the data directory was before this start. 'known': it has been used before. 'new': it was just created, and is
 * trusted. 'empty': it has no usable history and may stand in for lost state, so it is not trusted.
 */
export type Origin = 'known' | 'new' | 'empty';

export class StampStore {
  readonly #dataDir: string;
  readonly #store: AtomicJsonFile<StampFile>;
  #file: StampFile;
  #isChecked = false;
  /**
   * Set only if the directory is a copy. `madeMs` is when the original last wrote `stamp.json`, and `isWhole` is true
   * if the original had been shut down cleanly.
   */
  readonly copy: { madeMs: number; isWhole: boolean } | undefined;
  /** The wall-clock time in milliseconds at which `stamp.json` was last written before this start, or 0 if unknown. */
  readonly lastMs: number;

  /**
   * Writes a new generation stamp for start number `start` into the directory `dataDir`. If there is no stamp file yet,
   * `origin` decides whether the directory is trusted. 'known' means that it was used without stamps, and it is trusted
   * this once. 'new' is trusted. 'empty' is unverified, because its state may have been lost (rule T6).
   */
  constructor(dataDir: string, start: number, origin: Origin, name = STAMP) {
    // Renaming keeps the inode, by which a copy is detected.
    if (hasStamp(dataDir) && stampPath(dataDir) !== join(dataDir, name))
      renameOver(stampPath(dataDir), join(dataDir, name));
    this.#dataDir = dataDir;
    this.#store = new AtomicJsonFile(join(dataDir, name));
    const before = readStamp(dataDir);
    const isCopy = before !== undefined && (before.start > start || !isOriginalFile(dataDir, before.file));
    this.copy = isCopy ? { madeMs: before.writtenMs, isWhole: before.isClosed } : undefined;
    this.lastMs = before?.writtenMs ?? 0;
    this.#file = {
      ...newStart(start, before?.starts ?? []),
      isInDoubt: isCopy || origin === 'empty' || before?.isInDoubt === true,
      isRefuted: before?.isRefuted === true,
      hasForgotten: isCopy || (before?.isInDoubt === true && before.hasForgotten),
      isAccepted: before?.isAccepted === true && !isCopy,
      witnesses: before?.witnesses ?? [],
      file: '',
      writtenMs: 0,
      isClosed: before?.isClosed === true && hasEnds(before),
      ends: before?.ends ?? [],
    };
    this.#write();
  }

  /** The generation stamps of this member's recent starts, oldest first. The last one belongs to the current start. */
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
    return this.#file.isRefuted;
  }

  get isAccepted(): boolean {
    return this.#file.isAccepted;
  }

  get witnesses(): readonly number[] {
    return this.#file.witnesses;
  }

  /**
   * True if the directory is not trusted yet because it is an old copy that may lack votes. False if it is trusted, or
   * is untrusted only because it is new.
   */
  get mayLackVotes(): boolean {
    return this.#file.isInDoubt && this.#file.hasForgotten;
  }

  /**
   * Records the result of comparing the WALs with their end positions at the last clean shutdown. If a WAL is now
   * shorter (`isShort`), it was rolled back, and the directory is marked as unverified (rule T18). Otherwise the stored
   * end positions are discarded.
   */
  checked(isShort: boolean): void {
    this.#isChecked = true;
    this.#file.isClosed = false;
    if (isShort) this.markRolledBack(false);
    else {
      try {
        this.forgetEnds();
      } catch {
        // reason: the ends stay true as lower bounds, and only keep a start from ignoring leftover segments.
      }
    }
  }

  /** Durably forgets the end positions of WALs that have been checked, or were lost or replaced. */
  forgetEnds(): void {
    if (hasEnds(this.#file)) this.#change({ isClosed: false, ends: [] });
  }

  /** Marks the directory as verified. Call it once every group has durably caught up with the other members. */
  settle(): void {
    if (this.#file.isInDoubt)
      this.#change({ isInDoubt: false, isRefuted: false, isAccepted: false, witnesses: [], isClosed: false, ends: [] });
  }

  /**
   * Records that the disk was rolled back. `isFinal` is true if the rollback is proven, because the peer that reported
   * it is known not to be running on a stale directory itself (rule T11). `by` is that peer. After `synod accept`,
   * the operator already knows that the directory is old, so the proof does not undo that decision.
   */
  markRolledBack(isFinal: boolean, by?: number): void {
    const isRefuted = (isFinal && !this.isAccepted) || this.isRolledBack;
    const witnesses = [...new Set(by === undefined ? this.witnesses : [...this.witnesses, by])];
    this.#change({ isInDoubt: true, hasForgotten: true, isRefuted, witnesses });
  }

  /**
   * Call this after a peer has reported a generation stamp of this member that the directory does not know. It adds the
   * reported stamp to the history, and creates a new current stamp with the higher start number `start`.
   */
  learn(reported: GenerationStamp, start: number): void {
    this.#change(newStart(start, [...this.#file.starts, [reported.start, reported.mark, reported.beat]]));
  }

  /**
   * Increments the counter in the generation stamp, so that peers can detect a rollback to any earlier state of the
   * disk. Resolves with true once the new stamp is durable and may be sent to peers.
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

  /** Records a clean shutdown in `stamp.json`. `ends` has the end position of each WAL. */
  close(ends: readonly number[] = []): void {
    // A start that was refused because of the recorded ends must be refused again.
    if (this.#file.isClosed || (!this.#isChecked && hasEnds(this.#file))) return;
    try {
      this.#change({ isClosed: true, ends: this.isUnverified ? [] : ends });
    } catch {
      // The write may fail on a full disk. That is harmless: the next start treats the shutdown as a crash, and no data
      // is lost.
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
    return { ...stamp, writtenMs: Date.now(), file: nameOf(this.#dataDir, file) };
  }
}

const hasEnds = ({ ends }: StampFile): boolean => ends.some(Boolean);

function newStart(start: number, before: readonly StoredStart[]): Pick<StampFile, 'start' | 'mark' | 'starts'> {
  const mark = mintMark();
  return { start, mark, starts: [...before, [start, mark, 0] as StoredStart].slice(-STARTS_MAX) };
}

/** Returns a random nonce for the generation stamp of a new start. */
export function mintMark(): number {
  return randomInt(1, MARK_MAX);
}

export function hasStamp(dataDir: string): boolean {
  return existsSync(stampPath(dataDir));
}

function stampPath(dataDir: string): string {
  return join(dataDir, existsSync(join(dataDir, STAMP)) ? STAMP : REPLICA_STAMP);
}

/** What the stamp of a stopped member says about its directory. */
export interface Doubt {
  isUnverified: boolean;
  isRolledBack: boolean;
  isAccepted: boolean;
  /** The wall-clock time in milliseconds at which the member last wrote `stamp.json`, or 0 if unknown. */
  madeMs: number;
}

export function readDoubt(dataDir: string): Doubt {
  const { isInDoubt, isRefuted, isAccepted, file, writtenMs } = readStamp(dataDir) as StampFile;
  const isCopy = !isOriginalFile(dataDir, file);
  return {
    isUnverified: isInDoubt || isCopy,
    isRolledBack: isRefuted,
    isAccepted: isAccepted && !isCopy,
    madeMs: writtenMs,
  };
}

/**
 * Records `synod accept` in the stamp of a stopped member. If `staysUnverified` is false, the member votes at once.
 * Otherwise it continues as an ordinary copy, even if it was proven to be rolled back.
 */
export function acceptStamp(dataDir: string, staysUnverified: boolean): void {
  const before = readStamp(dataDir) as StampFile;
  const accepted: StampFile = {
    ...before,
    ...{ isInDoubt: staysUnverified, isAccepted: staysUnverified, isRefuted: false, witnesses: [], ends: [] },
    hasForgotten: before.hasForgotten || !isOriginalFile(dataDir, before.file),
  };
  writeDurably(dataDir, stampPath(dataDir), (file) => ({ ...accepted, file: nameOf(dataDir, file) }));
}

/** Returns the wall-clock time in milliseconds at which the member last wrote `stamp.json`, or 0 if unknown. */
export function lastWritten(dataDir: string): number {
  return readStamp(dataDir)?.writtenMs ?? 0;
}

/** Returns the end position that each WAL had at a clean shutdown, as far as they are known. */
export function readLogEnds(dataDir: string): readonly number[] {
  return readStamp(dataDir)?.ends ?? [];
}

/** True if the member has not run since its last clean shutdown. */
export function isStillClosed(dataDir: string): boolean {
  return readStamp(dataDir)?.isClosed === true;
}

/** Formats `madeMs`, the time up to which a copied or rolled-back directory is current, for use in messages. */
export function timeOf({ madeMs }: { madeMs: number }): string {
  return madeMs === 0 ? 'unknown age' : new Date(madeMs).toISOString().slice(0, 16).replace('T', ' ');
}

/**
 * Reads `stamp.json`. If the file is unreadable, the result marks the member as unverified, so that it catches up from
 * its peers without an operator.
 */
function readStamp(dataDir: string): StampFile | undefined {
  const path = stampPath(dataDir);
  if (!existsSync(path)) return undefined;
  try {
    return completeStamp(readJson<StampFile>(path));
  } catch {
    return {
      ...{ isRefuted: false, isAccepted: false, witnesses: [], ends: [] },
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

function isOriginalFile(dataDir: string, name: string): boolean {
  const now = nameOf(dataDir, stampPath(dataDir));
  return name === '' || now === '' || now === name;
}

/** Returns a file's inode and birth time, or '' if the file system does not keep them stable. */
function nameOf(dataDir: string, file: string | number): string {
  if (process.platform !== 'linux' || !STABLE_INODE_FILE_SYSTEMS.has(statfsSync(dataDir).type)) return '';
  const { ino, birthtimeNs } =
    typeof file === 'number' ? fstatSync(file, { bigint: true }) : statSync(file, { bigint: true });
  return birthtimeNs === 0n ? '' : `${ino} ${birthtimeNs}`;
}
