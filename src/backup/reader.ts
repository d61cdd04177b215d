/**
 * Reads a backup sequentially from a file or from standard input.
 *
 *   head ─▶ next(): a shard ─▶ source(): its snapshot ─▶ next() … ─▶ undefined at the end
 */
import { closeSync, fstatSync, openSync, readSync } from 'node:fs';
import { SynodError } from '../base/errors.ts';
import type { SnapshotSource } from '../storage/snapshot/format.ts';
import {
  BACKUP_FORMAT,
  type BackupEnd,
  type BackupHead,
  type BackupPart,
  contentOf,
  cutShort,
  endOf,
  LINE_BYTES_MAX,
  noBackup,
} from './format.ts';

const BUFFER_BYTES = 1 << 16;
const NEW_LINE = 10;
const CARRIAGE_RETURN = 13;
const STANDARD_INPUT = 0;
/** The pause before an empty pipe is read again. */
const PIPE_MS = 5;
const DAMAGE_CODES = ['ERR_SYNOD_SNAPSHOT_DAMAGED', 'ERR_SYNOD_DIRECTORY_MISMATCH', 'ERR_SYNOD_INVARIANT'];

/** A reader that has read only the head, in a form that can be sent to another thread. */
export interface ReaderPosition {
  head: BackupHead;
  name: string;
  file: number;
  position: number;
  /** The bytes after `position` that were already taken from the file. */
  buffered: Uint8Array;
}

export class BackupReader {
  readonly head: BackupHead;
  readonly #name: string;
  readonly #file: number;
  readonly #buffer = new Uint8Array(BUFFER_BYTES);
  #from = 0;
  #end = 0;
  /** The number of bytes of the backup that have been consumed so far. */
  #position = 0;
  #nextShard = 0;
  /** After `skip`, the file's own position lags behind. */
  #hasSkipped = false;

  /**
   * Opens the backup at `path`, or standard input if `path` is '-'. Throws ERR_SYNOD_BACKUP if it is not a valid
   * backup, or ERR_SYNOD_DIRECTORY if the file cannot be read. Given a position, it continues where another reader
   * stopped.
   */
  constructor(path: string | ReaderPosition) {
    if (typeof path === 'object') {
      [this.head, this.#name, this.#file, this.#position] = [path.head, path.name, path.file, path.position];
      this.#buffer.set(path.buffered);
      this.#end = path.buffered.length;
      return;
    }
    this.#name = path === '-' ? 'standard input' : path;
    this.#file = path === '-' ? STANDARD_INPUT : openFile(path);
    try {
      this.head = this.#readHead();
      this.#checkEnd();
    } catch (error) {
      this.close();
      throw error;
    }
  }

  /** Lets another thread read the shards, because standard input cannot be opened twice. This reader still closes the file. */
  handOver(): ReaderPosition {
    const buffered = this.#buffer.slice(this.#from, this.#end);
    return { head: this.head, name: this.#name, file: this.#file, position: this.#position, buffered };
  }

  #readHead(): BackupHead {
    const isGzip = this.#fill() && this.#buffer[0] === 0x1f && this.#buffer[1] === 0x8b;
    if (isGzip) throw noBackup(`${this.#name} is compressed with gzip. Decompress it first, for example with gunzip.`);
    const line = this.#line();
    if (line?.at(-1) === CARRIAGE_RETURN && contentOf(line.subarray(0, -1)) !== undefined)
      throw noBackup(
        `${this.#name} is damaged: a terminal or a transfer as text has changed its line ends. Use an exact copy, or another backup.`,
      );
    const head = line === undefined ? undefined : contentOf<Partial<BackupHead>>(line);
    if (head?.synod !== 'backup')
      throw noBackup(`${this.#name} is not a Synod backup. Pass a file that synod backup wrote.`);
    if (head.format === BACKUP_FORMAT) return head as BackupHead;
    throw noBackup(
      `${this.#name} has format ${head.format}, but this version reads format ${BACKUP_FORMAT}. Restore it ` +
        'with the version that wrote it.',
    );
  }

  /** Detects a truncated file before anything is restored from it. */
  #checkEnd(): void {
    const { size } = fstatSync(this.#file);
    if (!fstatSync(this.#file).isFile()) return;
    const tail = new Uint8Array(Math.min(size, LINE_BYTES_MAX));
    readSync(this.#file, tail, 0, tail.length, size - tail.length);
    // Line ends that an editor or a shell has added are harmless, because reading stops at the backup's last line.
    let added = 0;
    while ([-1, -2].every((at) => [NEW_LINE, CARRIAGE_RETURN].includes(tail.at(at - added) ?? 0))) added += 1;
    if (endOf(tail.subarray(0, tail.length - added), size - added)?.end !== this.head.id) throw cutShort(this.#name);
  }

  /**
   * Returns the header of the next shard's snapshot, or undefined after the last shard. The caller must have skipped the
   * previous snapshot, or read it to its end.
   */
  next(): BackupPart | undefined {
    const before = this.#position;
    const line = this.#line()?.length === 0 ? this.#line() : undefined;
    const content = line === undefined ? undefined : contentOf<Partial<BackupPart & BackupEnd>>(line);
    if (content === undefined) throw line === undefined ? cutShort(this.#name) : this.#damaged();
    if (content.shard === this.#nextShard && this.#nextShard < this.head.shards) {
      this.#nextShard += 1;
      return content as BackupPart;
    }
    const isEnd = content.end === this.head.id && content.bytes === before && this.#nextShard === this.head.shards;
    if (!isEnd) throw this.#damaged();
    return undefined;
  }

  /** Returns the shard's snapshot, which can be read only once and in order. */
  source({ bytes }: BackupPart): SnapshotSource {
    return {
      size: bytes,
      read: (_offset, target, size) => {
        for (let done = 0; done < size;) {
          if (this.#from === this.#end && !this.#fill()) throw cutShort(this.#name);
          const count = Math.min(size - done, this.#end - this.#from);
          target.set(this.#buffer.subarray(this.#from, this.#from + count), done);
          this.#take(count);
          done += count;
        }
      },
    };
  }

  /** Passes over the shard's snapshot without reading it, which only a regular file allows. */
  skip({ bytes }: BackupPart): void {
    this.#position += bytes;
    this.#from = this.#end;
    this.#hasSkipped = true;
  }

  /** Reports the backup as damaged if `error`, from reading a snapshot, is of a kind that damage causes. */
  explain(error: unknown): unknown {
    return error instanceof SynodError && DAMAGE_CODES.includes(error.code) ? this.#damaged(error) : error;
  }

  #damaged(cause?: unknown): SynodError {
    return noBackup(
      `${this.#name} is damaged near byte ${this.#position}: use another backup. Nothing was changed.`,
      cause,
    );
  }

  close(): void {
    if (this.#file !== STANDARD_INPUT) closeSync(this.#file);
  }

  /** Returns the next line without its newline, or undefined if the input ends first. */
  #line(): Uint8Array | undefined {
    const parts: Uint8Array[] = [];
    for (let length = 0; length <= LINE_BYTES_MAX;) {
      if (this.#from === this.#end && !this.#fill()) return undefined;
      const at = this.#buffer.subarray(0, this.#end).indexOf(NEW_LINE, this.#from);
      const end = at < 0 ? this.#end : at;
      parts.push(this.#buffer.slice(this.#from, end));
      length += end - this.#from;
      this.#take(end - this.#from + (at < 0 ? 0 : 1));
      if (at >= 0) return Buffer.concat(parts);
    }
    return new Uint8Array(0);
  }

  #take(count: number): void {
    this.#from += count;
    this.#position += count;
  }

  #fill(): boolean {
    this.#from = 0;
    this.#end = readSome(this.#file, this.#name, this.#buffer, this.#hasSkipped ? this.#position : null);
    return this.#end > 0;
  }
}

function openFile(path: string): number {
  try {
    return openSync(path, 'r');
  } catch (cause) {
    throw unreadable(path, cause);
  }
}

function unreadable(name: string, cause: unknown): SynodError {
  const { code } = cause as NodeJS.ErrnoException;
  const text =
    code === 'EISDIR'
      ? `${name} is a directory, where the file of a backup is expected. Check the order of the arguments.`
      : `${name} cannot be read (${code}). Check its path and permissions.`;
  return new SynodError('ERR_SYNOD_DIRECTORY', text, { cause });
}

/** Blocks until bytes arrive, even on a non-blocking pipe. Returns 0 at the end of the input. */
function readSome(file: number, name: string, target: Uint8Array, position: number | null): number {
  for (;;) {
    try {
      return readSync(file, target, 0, target.length, position);
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      if (code === 'EOF') return 0;
      if (code !== 'EAGAIN') throw unreadable(name, error);
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, PIPE_MS);
    }
  }
}
