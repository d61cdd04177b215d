/** Keeps what the workers report of their indexes: the names for the status, and the sizes for the next start. */
import type { IndexReport } from '../../replica/worker/protocol.ts';
import { type IndexSizes, IndexSizesFile } from '../../storage/datadir/index-sizes.ts';
import type { ReplicaDirectories } from '../../storage/datadir/replica-directories.ts';

/** The reports of this long share one write. */
const WRITE_DELAY_MS = 1000;

type Directories = Pick<ReplicaDirectories, 'clusterId' | 'logDirectory'>;

interface Replica {
  /** Undefined if the replica is in memory. */
  readonly file: IndexSizesFile | undefined;
  readonly sizes: IndexSizes[];
  readonly incomplete: (readonly string[] | undefined)[];
}

export class IndexReports {
  readonly #directories: Directories;
  readonly #shards: number;
  readonly #replicas: (Replica | undefined)[] = [];
  readonly #unwritten = new Set<Replica>();
  #timer: NodeJS.Timeout | undefined;
  #writing = Promise.resolve();
  #isClosed = false;

  constructor(directories: Directories, shards: number) {
    this.#directories = directories;
    this.#shards = shards;
  }

  /** The sizes for a worker that starts. It has met no unsortable value yet. */
  begin(replica: number, group: number): IndexSizes {
    const { sizes, incomplete } = this.#replica(replica);
    incomplete[group] = undefined;
    return sizes[group];
  }

  /** The names of the indexes that have unsortable values. */
  incomplete(replica: number, group: number): readonly string[] {
    return this.#replicas[replica]?.incomplete[group] ?? [];
  }

  note(replica: number, { groupId, sizes, incomplete }: IndexReport): void {
    const own = this.#replica(replica);
    own.incomplete[groupId] = incomplete;
    if (sizes === undefined || this.#isClosed) return;
    own.sizes[groupId] = sizes;
    this.#unwritten.add(own);
    this.#timer ??= setTimeout(() => this.#write(), WRITE_DELAY_MS).unref();
  }

  /** It must end before the directory is released. */
  close(): Promise<void> {
    this.#isClosed = true;
    this.#write();
    return this.#writing;
  }

  #write(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#writing = this.#writing.then(async () => {
      for (const replica of [...this.#unwritten]) {
        this.#unwritten.delete(replica);
        // The log reports a full or failing disk. The next report or the close tries again.
        await replica.file?.write(replica.sizes).catch(() => this.#unwritten.add(replica));
      }
    });
  }

  #replica(replica: number): Replica {
    if (this.#replicas[replica] !== undefined) return this.#replicas[replica];
    const directory = this.#directories.logDirectory(replica, 0);
    const file = directory === '' ? undefined : new IndexSizesFile(directory, this.#directories.clusterId);
    const sizes = file?.read(this.#shards) ?? new Array<IndexSizes>(this.#shards).fill([]);
    return (this.#replicas[replica] = { file, sizes, incomplete: [] });
  }
}
