/**
 * The disk of one simulated host: a journaling file system in memory.
 *
 * A file's data is durable once the file is synced. Changes of names reach the disk in order, and any sync commits them.
 * A power cut undoes a random suffix of the uncommitted names, and the unsynced data of random files.
 */
import type { Prng } from '../../../../src/base/prng.ts';

/** All simulated paths start with this. It cannot exist, so a call that is not simulated fails instead of writing. */
export const ROOT = '/dev/null/sim';
const PAGE = 4096;
const ZERO_PAGE = Buffer.alloc(PAGE);

/** The pages are immutable, so copies share them. A missing or short page reads as zeros. */
interface Contents {
  pages: Uint8Array[];
  size: number;
}

export class SimFile {
  readonly inode: number;
  contents: Contents;
  /** The contents at the last sync, if the file has changed since. */
  synced: Contents | undefined;
  modifiedMs = 0;

  constructor(inode: number, contents: Contents = { pages: [], size: 0 }) {
    this.inode = inode;
    this.contents = contents;
  }

  /** Returns the number of bytes read. */
  read(target: Uint8Array, position: number): number {
    const length = Math.max(0, Math.min(target.length, this.contents.size - position));
    for (let done = 0; done < length;) {
      const offset = (position + done) % PAGE;
      const count = Math.min(PAGE - offset, length - done);
      const part = this.contents.pages[(position + done - offset) / PAGE]?.subarray(offset, offset + count);
      if (part !== undefined) target.set(part, done);
      target.fill(0, done + (part?.length ?? 0), done + count);
      done += count;
    }
    return length;
  }

  write(bytes: Uint8Array, position: number, isDurable = false): void {
    if (!isDurable) this.#dirty();
    const { pages } = this.contents;
    for (let done = 0; done < bytes.length;) {
      const offset = (position + done) % PAGE;
      const index = (position + done - offset) / PAGE;
      const count = Math.min(PAGE - offset, bytes.length - done);
      pages[index] = overwrite(pages[index], offset, bytes.subarray(done, done + count));
      done += count;
    }
    this.contents.size = Math.max(this.contents.size, position + bytes.length);
  }

  truncate(size: number): void {
    this.#dirty();
    const pages = this.contents.pages.slice(0, Math.ceil(size / PAGE));
    const last = Math.floor(size / PAGE);
    if (pages[last] !== undefined) pages[last] = pages[last].subarray(0, size % PAGE);
    this.contents = { pages, size };
  }

  #dirty(): void {
    this.synced ??= copyOf(this.contents);
  }
}

export type Folder = Map<string, Entry>;
export type Entry = SimFile | Folder;
/** A change to one directory entry: the folder, the name, and its new target. An undefined target deletes the name. */
type Naming = [folder: Folder, name: string, entry: Entry | undefined];

export function systemError(code: string, path: string): Error {
  return Object.assign(new Error(`${code}: ${path}`), { code, errno: -1, path });
}

export class Disk {
  readonly root: Folder = new Map();
  /** How to undo each uncommitted change of names. */
  #journal: Naming[][] = [];
  #inodes = 0;

  find(path: string): Entry | undefined {
    let entry: Entry | undefined = this.root;
    for (const name of path.slice(ROOT.length).split('/'))
      if (name !== '') entry = entry instanceof Map ? entry.get(name) : undefined;
    return entry;
  }

  get(path: string): Entry {
    const entry = this.find(path);
    if (entry === undefined) throw systemError('ENOENT', path);
    return entry;
  }

  folder(path: string): Folder {
    const entry = this.get(path);
    if (entry instanceof SimFile) throw systemError('ENOTDIR', path);
    return entry;
  }

  createFile(path: string): SimFile {
    const file = new SimFile(++this.#inodes);
    this.name([path, file]);
    return file;
  }

  /** Changes several names in one atomic step. */
  name(...changes: [path: string, entry: Entry | undefined][]): void {
    const namings = changes.map(([path, entry]): Naming => {
      const at = path.lastIndexOf('/');
      return [this.folder(path.slice(0, at)), path.slice(at + 1), entry];
    });
    this.#journal.push(namings.map(([folder, name]): Naming => [folder, name, folder.get(name)]));
    for (const naming of namings) apply(naming);
  }

  sync(entry?: Entry): void {
    if (entry instanceof SimFile) entry.synced = undefined;
    this.#journal = [];
  }

  cutPower(prng: Prng): void {
    const lost = this.#journal.slice(prng.range(0, this.#journal.length + 1));
    for (const namings of lost.reverse()) for (const naming of namings) apply(naming);
    this.#journal = [];
    loseUnsynced(this.root, prng);
  }

  /**
   * Copies a file or folder of any disk. `keepsInodes` is true for a volume snapshot, and false for a copy made by
   * `cp`.
   */
  copy(entry: Entry, keepsInodes: boolean): Entry {
    if (entry instanceof SimFile)
      return new SimFile(keepsInodes ? entry.inode : ++this.#inodes, copyOf(entry.contents));
    return new Map([...entry].map(([name, child]) => [name, this.copy(child, keepsInodes)]));
  }

  /** Durably replaces the entry at `path`, or deletes it. */
  put(path: string, entry: Entry | undefined): void {
    this.name([path, entry]);
    this.sync();
  }
}

/** Returns a page with `part` at `offset`, and the rest as in `before`. */
function overwrite(before: Uint8Array | undefined, offset: number, part: Uint8Array): Uint8Array {
  if (ZERO_PAGE.equals(part)) return ZERO_PAGE;
  const page = Buffer.allocUnsafe(Math.max(offset + part.length, before?.length ?? 0));
  if (offset > 0) page.fill(0);
  if (before !== undefined) page.set(before);
  page.set(part, offset);
  return page;
}

function copyOf({ pages, size }: Contents): Contents {
  return { pages: pages.slice(), size };
}

function apply([folder, name, entry]: Naming): void {
  if (entry === undefined) folder.delete(name);
  else folder.set(name, entry);
}

function loseUnsynced(entry: Entry, prng: Prng): void {
  if (entry instanceof Map) {
    for (const child of entry.values()) loseUnsynced(child, prng);
    return;
  }
  if (entry.synced !== undefined && prng.chance(0.7)) entry.contents = entry.synced;
  entry.synced = undefined;
}
