/**
 * An in-memory directory tree behind the synchronous calls of node:fs, which knows what a power cut may leave of it.
 * A change of names is durable once a directory that it touches is synced, and a file's bytes once the file is synced.
 * Until then, any subset of the changes and any prefix of the bytes may survive.
 */
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { basename, dirname, join, sep } from 'node:path';

export const ROOT = join(sep, 'synod-model-disk');
const FIRST_DESCRIPTOR = 1 << 30;

type Inode = number;
type Tree = Map<Inode, Map<string, Inode>>;
/** One atomic change of names. An absent inode removes the name. */
type Change = [directory: Inode, name: string, inode?: Inode][];

const copyTree = (tree: Tree): Tree => new Map([...tree].map(([inode, names]) => [inode, new Map(names)]));
const failure = (code: string, path = ''): Error => Object.assign(new Error(`${code}: ${path}`), { code });

function applyChange(tree: Tree, change: Change): void {
  for (const [directory, name, inode] of change) {
    if (inode === undefined) tree.get(directory)?.delete(name);
    else tree.get(directory)?.set(name, inode);
  }
}

export class ModelDisk {
  #live: Tree = new Map([[0, new Map()]]);
  #durable: Tree = new Map([[0, new Map()]]);
  #pending: Change[] = [];
  #files = new Map<Inode, { bytes: Buffer; synced: number }>();
  /** Called before every call that changes the disk. It may throw, to inject a fault. */
  onStep: () => void = () => {};
  hasLinks = true;
  /** If true, only a sync of the directory of its new name makes a rename durable, as POSIX allows. */
  isStrict = false;
  freeBytes = 2 ** 40;

  /** Creates a model disk from a real directory, with all of its contents durable. */
  static load(directory: string): ModelDisk {
    const disk = new ModelDisk();
    for (const name of (fs.readdirSync(directory, { recursive: true }) as string[]).sort()) {
      const path = join(directory, name);
      disk.#create(join(ROOT, name), fs.statSync(path).isFile() ? fs.readFileSync(path) : undefined);
    }
    disk.#durable = copyTree(disk.#live);
    disk.#pending = [];
    return disk;
  }

  get pendingChanges(): number {
    return this.#pending.length;
  }

  /** The disk as a killed process leaves it: everything is visible, but not everything is durable. */
  afterKill(): ModelDisk {
    const disk = new ModelDisk();
    [disk.#live, disk.#durable, disk.#pending] = [copyTree(this.#live), copyTree(this.#durable), [...this.#pending]];
    disk.#files = new Map(this.#files);
    disk.isStrict = this.isStrict;
    return disk;
  }

  /** `survives` selects pending changes by index, and `share` is the part of all unsynced bytes that survives. */
  afterPowerCut(survives: (change: number) => boolean, share: number): ModelDisk {
    const disk = this.afterKill();
    for (const [index, change] of disk.#pending.splice(0).entries())
      if (survives(index)) applyChange(disk.#durable, change);
    disk.#live = copyTree(disk.#durable);
    for (const [inode, { bytes, synced }] of disk.#files) {
      const length = synced + Math.floor(share * (bytes.length - synced));
      if (synced < bytes.length) disk.#files.set(inode, { bytes: bytes.subarray(0, length), synced: length });
    }
    return disk;
  }

  /** Every path below the root, parents first, with the bytes of each file. */
  list(inode = 0, prefix = ''): [string, Buffer | undefined][] {
    const names = [...(this.#live.get(inode) ?? [])].sort(([a], [b]) => (a < b ? -1 : 1));
    return names.flatMap(([name, child]): [string, Buffer | undefined][] => [
      [join(prefix, name), this.#files.get(child)?.bytes],
      ...this.list(child, join(prefix, name)),
    ]);
  }

  /** Sends the calls for paths below ROOT to this disk, until the returned object is disposed. */
  mount(): Disposable {
    const real = fs as unknown as Record<string, (...args: unknown[]) => unknown>;
    const saved = Object.entries(this.#calls()).map(([name, call]) => {
      const original = real[name];
      real[name] = (...args) => {
        const isOurs = typeof args[0] === 'number' ? args[0] >= FIRST_DESCRIPTOR : String(args[0]).startsWith(ROOT);
        return (isOurs ? (call as typeof original) : original)(...args);
      };
      return [name, original];
    });
    syncBuiltinESMExports();
    return {
      [Symbol.dispose]() {
        Object.assign(real, Object.fromEntries(saved));
        syncBuiltinESMExports();
      },
    };
  }

  #find(path: string): Inode | undefined {
    return path === ROOT ? 0 : this.#live.get(this.#find(dirname(path)) ?? -1)?.get(basename(path));
  }

  #get(path: string): Inode {
    const inode = this.#find(path);
    if (inode === undefined) throw failure('ENOENT', path);
    return inode;
  }

  #bytes(inode: Inode): Buffer {
    return this.#files.get(inode)?.bytes as Buffer;
  }

  #change(...names: [path: string, inode?: Inode][]): void {
    const change: Change = names.map(([path, inode]) => {
      const directory = this.#get(dirname(path));
      return inode === undefined ? [directory, basename(path)] : [directory, basename(path), inode];
    });
    this.onStep();
    applyChange(this.#live, change);
    this.#pending.push(change);
  }

  /** Creates a file, or a directory if there are no bytes. */
  #create(path: string, bytes?: Buffer, synced = bytes?.length ?? 0): Inode {
    const inode = this.#live.size + this.#files.size;
    if (bytes !== undefined) this.#files.set(inode, { bytes, synced });
    else for (const tree of [this.#live, this.#durable]) tree.set(inode, new Map());
    this.#change([path, inode]);
    return inode;
  }

  #sync(inode: Inode): void {
    this.onStep();
    const file = this.#files.get(inode);
    if (file !== undefined) this.#files.set(inode, { ...file, synced: file.bytes.length });
    const touches = (change: Change): boolean =>
      change.slice(this.isStrict ? -1 : 0).some(([directory]) => directory === inode);
    for (const change of this.#pending.filter(touches)) applyChange(this.#durable, change);
    this.#pending = this.#pending.filter((change) => !touches(change));
  }

  #calls() {
    const isFull = (path: string): boolean => (this.#live.get(this.#find(path) ?? -1)?.size ?? 0) > 0;
    const calls = {
      existsSync: (path: string) => this.#find(path) !== undefined,
      statfsSync: () => ({ bavail: this.freeBytes, bsize: 1, blocks: 2 ** 40 }),
      statSync: (path: string) =>
        calls.existsSync(path)
          ? { uid: 0, mode: 0o700, size: this.#files.get(this.#get(path))?.bytes.length, mtimeMs: 0 }
          : undefined,
      readFileSync: (path: string) => this.#bytes(this.#get(path)).toString(),
      readdirSync: (path: string, options?: { withFileTypes?: boolean }) =>
        [...(this.#live.get(this.#get(path)) ?? [])].map(([name, inode]) =>
          options?.withFileTypes ? { name, isFile: () => this.#files.has(inode) } : name,
        ),
      mkdirSync: (path: string, options?: { recursive?: boolean }): string | undefined => {
        if (calls.existsSync(path) && !options?.recursive) throw failure('EEXIST', path);
        if (calls.existsSync(path)) return undefined;
        const first = options?.recursive ? calls.mkdirSync(dirname(path), options) : undefined;
        this.#create(path);
        return first ?? path;
      },
      renameSync: (from: string, to: string) => {
        if (isFull(to)) throw failure('ENOTEMPTY', to);
        this.#change([from], [to, this.#get(from)]);
      },
      linkSync: (from: string, to: string) => {
        if (!this.hasLinks) throw failure('EPERM', to);
        this.#change([to, this.#get(from)]);
      },
      writeFileSync: (path: string, text: string) => this.#create(path, Buffer.from(text), 0),
      copyFileSync: (from: string, to: string) => this.#create(to, this.#bytes(this.#get(from)), 0),
      rmdirSync: (path: string) => {
        if (isFull(path)) throw failure('ENOTEMPTY', path);
        this.#change([path]);
      },
      rmSync: (path: string, options?: { force?: boolean; recursive?: boolean }) => {
        if (options?.force && !calls.existsSync(path)) return;
        for (const name of calls.readdirSync(path)) calls.rmSync(join(path, name as string), options);
        this.#change([path]);
      },
      openSync: (path: string, flags: unknown) =>
        FIRST_DESCRIPTOR + (flags === 'w' ? this.#create(path, Buffer.alloc(0)) : this.#get(path)),
      fstatSync: (descriptor: number) => ({ size: this.#bytes(descriptor - FIRST_DESCRIPTOR).length }),
      readSync: (descriptor: number, target: Uint8Array, at: number, length: number, position: number) =>
        this.#bytes(descriptor - FIRST_DESCRIPTOR).copy(target, at, position, position + length),
      writeSync: (descriptor: number, bytes: Uint8Array, from: number) => {
        this.onStep();
        const inode = descriptor - FIRST_DESCRIPTOR;
        this.#files.set(inode, { bytes: Buffer.concat([this.#bytes(inode), bytes.subarray(from)]), synced: 0 });
        return bytes.length - from;
      },
      fsyncSync: (descriptor: number) => this.#sync(descriptor - FIRST_DESCRIPTOR),
      closeSync: () => {},
    };
    return calls;
  }
}
