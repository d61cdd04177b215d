/**
 * Computes the states in which a power cut could leave a disk, from a trace of the calls made to it.
 *
 *   trace ── up to the cut ──▶ durable: flushed writes     ──┐
 *                         └──▶ pending: unflushed writes   ──┴─ any subset, torn ──▶ disk image ──▶ recovery
 *
 * Writes tear at sector boundaries, and stores at word boundaries. A rename or unlink becomes durable with the next
 * sync of the directory. Until then, any subset of them may have reached the disk.
 */
import { LOG_SEGMENT_BYTES } from '../../src/base/limits.ts';
import type { SegmentReader } from '../../src/storage/wal/segment-reader.ts';

/** One call to the disk. Names are relative to the log's directory, and DIRECTORY is the directory itself. */
export interface MediumEvent {
  /**
   * 'write' and 'sync' start a call, and 'written' and 'synced' complete the call with that id. A 'fence' completes
   * earlier stores. A 'mark' is inserted by the test.
   */
  kind: 'write' | 'written' | 'sync' | 'synced' | 'store' | 'fence' | 'rename' | 'unlink' | 'mark';
  id: number;
  file: string;
  /** For a rename, the new name of the file. */
  other: string;
  offset: number;
  /** True if the write is durable as soon as it completes, as with O_DSYNC. */
  isSync: boolean;
  bytes: Uint8Array;
}

const SECTOR_BYTES = 512;
const WORD_BYTES = 8;
const PAGE_BYTES = 4096;
const SEGMENT = /^([0-9a-f]{16})\.seg$/;

export interface Chance {
  chance(p: number): boolean;
  range(low: number, high: number): number;
}

interface Pending {
  file: DiskFile;
  id: number;
  offset: number;
  bytes: Uint8Array;
  unitBytes: number;
  isWritten: boolean;
  isSync: boolean;
}

interface Naming {
  from: string;
  /** The new name, or undefined if the file was removed. */
  to: string | undefined;
}

/** A file's durable bytes, as written pages on top of its initial contents. */
class DiskFile {
  readonly pages = new Map<number, Uint8Array>();
  readonly #first: Uint8Array | undefined;

  constructor(first: Uint8Array | undefined) {
    this.#first = first;
  }

  get size(): number {
    if (this.#first !== undefined) return this.#first.length;
    return PAGE_BYTES * (1 + Math.max(0, ...this.pages.keys()));
  }

  write(offset: number, bytes: Uint8Array): void {
    writePages(this.pages, offset, bytes, (page) => this.page(page));
  }

  read(offset: number, target: Uint8Array): void {
    const first = this.#first?.subarray(offset, offset + target.length) ?? [];
    target.set(first);
    target.fill(0, first.length);
    readPages(this.pages, offset, target);
  }

  page(page: number): Uint8Array {
    const own = this.pages.get(page);
    if (own !== undefined) return own;
    return this.#first?.subarray(page * PAGE_BYTES, (page + 1) * PAGE_BYTES) ?? new Uint8Array(PAGE_BYTES);
  }
}

/** Copies the parts of `pages` that lie in the range which starts at `offset` and fills `target`. */
function readPages(pages: Iterable<[number, Uint8Array]>, offset: number, target: Uint8Array): void {
  for (const [page, bytes] of pages) {
    const at = page * PAGE_BYTES - offset;
    if (at > -PAGE_BYTES && at < target.length)
      target.set(bytes.subarray(Math.max(0, -at), target.length - at), Math.max(0, at));
  }
}

function writePages(
  pages: Map<number, Uint8Array>,
  offset: number,
  bytes: Uint8Array,
  before: (page: number) => Uint8Array,
): void {
  for (let done = 0; done < bytes.length;) {
    const page = Math.floor((offset + done) / PAGE_BYTES);
    const at = (offset + done) % PAGE_BYTES;
    const size = Math.min(bytes.length - done, PAGE_BYTES - at);
    const own = pages.get(page) ?? before(page).slice();
    own.set(bytes.subarray(done, done + size), at);
    pages.set(page, own);
    done += size;
  }
}

/** The disk after the power cut, as recovery reads it. */
export class DiskImage implements SegmentReader {
  readonly #names: Map<string, DiskFile>;
  readonly #torn = new Map<DiskFile, Map<number, Uint8Array>>();

  constructor(names: Map<string, DiskFile>) {
    this.#names = names;
  }

  /** Adds bytes that reached the disk although they were not flushed. */
  tear(file: DiskFile, offset: number, bytes: Uint8Array): void {
    const pages = this.#torn.get(file) ?? new Map<number, Uint8Array>();
    this.#torn.set(file, pages);
    writePages(pages, offset, bytes, (page) => file.page(page));
  }

  list(): number[] {
    const names = [...this.#names.keys()].filter((name) => SEGMENT.test(name)).sort();
    return names.map((name) => Number.parseInt(name, 16) * LOG_SEGMENT_BYTES);
  }

  sizeOf(base: number): number {
    const file = this.#file(base);
    const last = Math.max(0, ...(this.#torn.get(file)?.keys() ?? []));
    return Math.max(file.size, PAGE_BYTES * (last + 1));
  }

  read(base: number, offset: number, target: Uint8Array, targetOffset: number, size: number): void {
    const file = this.#file(base);
    const range = target.subarray(targetOffset, targetOffset + size);
    file.read(offset, range);
    readPages(this.#torn.get(file) ?? [], offset, range);
  }

  nameOf(base: number): string {
    return (base / LOG_SEGMENT_BYTES).toString(16).padStart(16, '0').concat('.seg');
  }

  close(): void {}

  #file(base: number): DiskFile {
    return this.#names.get(this.nameOf(base)) as DiskFile;
  }
}

/** Replays a trace event by event. The power can be cut after each one. */
export class PowerCut {
  /** The id of the most recent 'mark' event, which the test inserts into the trace. */
  mark = 0;
  readonly #directory: string;
  readonly #live = new Map<string, DiskFile>();
  #durable = new Map<string, DiskFile>();
  #pending: Pending[] = [];
  #namings: Naming[] = [];
  /** For each sync in progress, the writes that it will make durable. */
  readonly #syncs = new Map<number, Pending[] | number>();

  /**
   * `files` are the durable contents of the directory before the trace. Syncs of the directory use the name
   * `directory`.
   */
  constructor(directory: string, files: Iterable<readonly [string, Uint8Array]>) {
    this.#directory = directory;
    for (const [name, bytes] of files) this.#live.set(name, new DiskFile(bytes));
    for (const [name, file] of this.#live) this.#durable.set(name, file);
  }

  get pendingWrites(): number {
    return this.#pending.length;
  }

  step(event: MediumEvent): void {
    if (event.kind === 'mark') this.mark = event.id;
    else if (event.kind === 'write') this.#ask(event, SECTOR_BYTES);
    else if (event.kind === 'store') this.#ask(event, WORD_BYTES);
    else if (event.kind === 'written') this.#written(event.id);
    else if (event.kind === 'fence') this.#flush(this.#pending.filter(({ unitBytes }) => unitBytes === WORD_BYTES));
    else if (event.kind === 'sync') this.#beginSync(event);
    else if (event.kind === 'synced') this.#endSync(event.id);
    else this.#name(event.file, event.kind === 'rename' ? event.other : undefined);
  }

  /**
   * Yields disk images with none and all of the pending writes, with each write alone, with each write missing, and
   * `random` torn ones.
   */
  *images(random: number, prng: Chance): Generator<DiskImage> {
    yield this.#image(() => false);
    yield this.#image(() => true);
    if (this.#namings.length > 0 && this.#pending.length > 0) {
      yield this.#image((unit) => unit === -1);
      yield this.#image((unit) => unit !== -1);
    }
    for (const one of this.#pending) {
      yield this.#image((unit, write) => write !== one || unit === -1);
      yield this.#image((unit, write) => write === one || unit === -1);
      const cut = prng.range(0, Math.ceil(one.bytes.length / one.unitBytes));
      yield this.#image((unit, write) => write !== one || unit < cut);
    }
    for (let nth = 0; nth < random; nth++) {
      const share = prng.range(1, 10) / 10;
      yield this.#image(() => prng.chance(share));
    }
  }

  /** `reached` decides whether each unit of a write reached the disk. The unit -1 stands for a change of name. */
  #image(reached: (unit: number, write: Pending | undefined) => boolean): DiskImage {
    const names = new Map(this.#durable);
    for (const naming of this.#namings) if (reached(-1, undefined)) applyName(names, naming);
    const image = new DiskImage(names);
    for (const write of this.#pending) {
      for (let unit = 0; unit * write.unitBytes < write.bytes.length; unit++) {
        if (!reached(unit, write)) continue;
        const at = unit * write.unitBytes;
        image.tear(write.file, write.offset + at, write.bytes.subarray(at, at + write.unitBytes));
      }
    }
    return image;
  }

  #ask({ file, id, offset, bytes, isSync }: MediumEvent, unitBytes: number): void {
    this.#pending.push({ file: this.#fileOf(file), id, offset, bytes, unitBytes, isWritten: false, isSync });
  }

  #written(id: number): void {
    const write = this.#pending.find((each) => each.id === id);
    if (write === undefined) return;
    write.isWritten = true;
    if (write.isSync) this.#flush([write]);
  }

  #beginSync({ id, file }: MediumEvent): void {
    if (file === this.#directory) {
      this.#syncs.set(id, this.#namings.length);
      return;
    }
    const synced = this.#fileOf(file);
    this.#syncs.set(
      id,
      this.#pending.filter((write) => write.file === synced && write.isWritten),
    );
  }

  #endSync(id: number): void {
    const begun = this.#syncs.get(id) ?? [];
    if (typeof begun !== 'number') {
      this.#flush(begun);
      return;
    }
    for (const naming of this.#namings.splice(0, begun)) applyName(this.#durable, naming);
    for (const [other, count] of this.#syncs)
      if (typeof count === 'number') this.#syncs.set(other, Math.max(0, count - begun));
  }

  #flush(writes: readonly Pending[]): void {
    for (const { file, offset, bytes } of writes) file.write(offset, bytes);
    this.#pending = this.#pending.filter((write) => !writes.includes(write));
  }

  #name(from: string, to: string | undefined): void {
    this.#fileOf(from);
    const naming = { from, to };
    applyName(this.#live, naming);
    // If the old name was never durable, the file simply appears under its first durable name.
    if (!this.#durable.has(from) && !this.#namings.some((each) => each.to === from) && to !== undefined)
      this.#durable.set(from, this.#live.get(to) as DiskFile);
    this.#namings.push(naming);
  }

  /** A file that was created before the trace began is filled with zeros. */
  #fileOf(name: string): DiskFile {
    const file = this.#live.get(name) ?? new DiskFile(undefined);
    this.#live.set(name, file);
    return file;
  }
}

function applyName(names: Map<string, DiskFile>, { from, to }: Naming): void {
  const file = names.get(from);
  if (file === undefined) return;
  names.delete(from);
  if (to !== undefined) names.set(to, file);
}
