/**
 * An archive is a series of *runs*. Only the process that began a run writes into its folder, and no object ever changes.
 *
 *   <number>-<random>/head        the cluster, the run before it, and the base that it builds on
 *                    /log/<n>     the next chosen slots of all shards
 *                    /base/<n>    a part of a backup that keeps its sessions and history, if the run has taken one
 *
 * A run's number is one more than that of the run before it, so a wrong clock cannot change their order. Each object is
 * one zstd frame with a checksum, which holds:
 *
 *   | length of the JSON │ length of the data │ JSON │ zeros to a multiple of 8 │ data |
 *
 * The data of a log object is described in replica/worker/chosen-slots.ts.
 */
import { randomBytes } from 'node:crypto';
import { promisify } from 'node:util';
import { constants, zstdCompress, zstdDecompress } from 'node:zlib';
import { noBackup } from '../backup/format.ts';
import { align } from '../base/bits.ts';
import { SynodError } from '../base/errors.ts';
import { release } from '../base/release.ts';
import type { GroupId, Slot } from '../base/types.ts';
import type { HistoryIdentity } from '../replica/apply/history-identity.ts';
import type { Checkpoint } from '../replica/group/recovery.ts';
import type { ArchiveStore } from './store.ts';

export const ARCHIVE_FORMAT = 1;
/** A log object or a part of a base is closed once its data has this size. */
export const OBJECT_BYTES = 8 << 20;
export const RUN_NAME = /^\d{9}-[0-9a-f]{16}$/;

/** No writer comes near this size, so a larger object is damaged. */
const OBJECT_BYTES_MAX = 16 * OBJECT_BYTES;
const LENGTHS_BYTES = 8;
/** Exceeds what zstd adds to a small input. */
const FRAME_BYTES = 128;
const CHUNK_BYTES = 1 << 18;
const PARAMETERS = { [constants.ZSTD_c_compressionLevel]: 1, [constants.ZSTD_c_checksumFlag]: 1 };

export interface BaseName {
  /** The run in whose folder it lies. */
  run: string;
  parts: number;
  bytes: number;
  /** When its last part was stored. */
  atMs: number;
  /** Stands for the code, the options and the time zone of the machine that took it. It is '' once other code has followed. */
  code: string;
  /** When closing last ran out of time for the next base. */
  missedMs?: number | undefined;
}

/** How far the archive reaches. The arrays have a number for each shard. */
export interface Progress {
  /** The first slot that the archive lacks. */
  ends: Slot[];
  /** The time at which a majority had no vote beyond a slot, or 0, and how far that slot lies before the end. */
  confirmedMs: number[];
  unconfirmed: number[];
  /** The archive has every write up to this time. It is 0 until a time has been confirmed. */
  completeMs: number;
  /** Combine all shards' log hashes, and their reply digests, at `ends`. Each is absent if one shard's is unknown. */
  hash?: string | undefined;
  digest?: string | undefined;
  /** The cost of replaying all slots since the base, in bytes. */
  replayBytes: number;
}

export interface Run {
  run: string;
  /** The writer's `archiveMs`. The run is kept for at least this long. */
  keepMs: number;
  /** The time from which on this run, and not the one before it, has the cluster's state. */
  fromMs: number;
  cluster: { id: number; history: HistoryIdentity; lineage: readonly number[] | undefined };
  machine: {
    /** As in a backup's head. */
    builtIn: string;
    label: string;
    options: unknown;
    beganAsKv: boolean | undefined;
    timeZone: string | undefined;
  };
  /** Without a base, the run only collects the slots that follow the one that it is taking. */
  base: BaseName | undefined;
  /** The newest run that the writer knew, with the number of its log objects, and whether this run's log follows them. */
  previous: { run: string; count: number; isContinued: boolean } | undefined;
}

export interface RunHead extends Run {
  format: number;
  progress: Progress;
}

/** Each object states its own place, so that a misplaced one is refused. */
export interface PartHead {
  name: string;
}

export interface LogHead extends PartHead {
  progress: Progress;
  /** Describes the slots in the data, in their order. */
  parts: { shard: GroupId; first: Slot; end: Slot; checkpoints: Checkpoint[] }[];
}

export interface Decoded<Head> {
  head: Head;
  data: Buffer;
}

const padded = (number: number): string => String(number).padStart(9, '0');

export const numberOf = (run: string): number => Number.parseInt(run, 10);
export const runAfter = (run: string | undefined): string =>
  `${padded(run === undefined ? 1 : numberOf(run) + 1)}-${randomBytes(8).toString('hex')}`;

export const headName = (run: string): string => `${run}/head`;
export const logName = (run: string, number: number): string => `${run}/log/${padded(number)}`;
export const baseName = (run: string, number: number): string => `${run}/base/${padded(number)}`;

/** Returns the bytes that precede the data of an object. */
export function frontOf(head: RunHead | LogHead | PartHead, dataBytes: number): Buffer {
  const text = Buffer.from(JSON.stringify(head));
  const front = Buffer.alloc(align(LENGTHS_BYTES + text.length, 8));
  front.writeUint32LE(text.length, 0);
  front.writeUint32LE(dataBytes, 4);
  text.copy(front, LENGTHS_BYTES);
  return front;
}

/** The output is one chunk, with room for incompressible bytes. Several would be joined, and left as garbage. */
export function compress(object: Uint8Array): Promise<Uint8Array> {
  const chunkSize = object.length + (object.length >> 8) + FRAME_BYTES;
  return promisify(zstdCompress)(object, { chunkSize, flush: constants.ZSTD_e_end, params: PARAMETERS });
}

/** Frees the buffers of `data`. As garbage, they would cause a full collection every few seconds. */
export async function encode(head: RunHead | LogHead, data: readonly Uint8Array[] = []): Promise<Uint8Array> {
  const dataBytes = data.reduce((sum, { length }) => sum + length, 0);
  const object = Buffer.concat([frontOf(head, dataBytes), ...data]);
  for (const bytes of data) release(bytes);
  const compressed = await compress(object);
  release(object);
  return compressed;
}

/** Returns undefined if the object is damaged. */
async function decode<Head>(stored: Uint8Array): Promise<Decoded<Head> | undefined> {
  try {
    const options = { chunkSize: CHUNK_BYTES, maxOutputLength: OBJECT_BYTES_MAX };
    const bytes = await promisify(zstdDecompress)(stored, options);
    const textEnd = LENGTHS_BYTES + bytes.readUint32LE(0);
    const dataAt = align(textEnd, 8);
    if (bytes.length !== dataAt + bytes.readUint32LE(4)) return undefined;
    return { head: JSON.parse(bytes.toString('utf8', LENGTHS_BYTES, textEnd)), data: bytes.subarray(dataAt) };
  } catch {
    // reason: the caller knows the object's name, and whether it can do without it.
    return undefined;
  }
}

/** Decodes a log object or a part of a base. Returns undefined if it is missing, damaged or misplaced. */
export async function decodePart<Head extends PartHead>(
  stored: Uint8Array | undefined,
  name: string,
): Promise<Decoded<Head> | undefined> {
  const object = stored && (await decode<Head>(stored));
  return object?.head.name === name ? object : undefined;
}

/** Returns undefined if the head is missing or damaged. */
export async function readHead(store: ArchiveStore, run: string): Promise<RunHead | undefined> {
  const stored = await store.get(headName(run));
  const head = stored && (await decode<RunHead>(stored))?.head;
  if (typeof head?.format !== 'number') return undefined;
  if (head.format === ARCHIVE_FORMAT) return head.run === run ? head : undefined;
  throw new SynodError(
    'ERR_SYNOD_CONFIG',
    `The archive has format ${head.format}, but this version knows format ${ARCHIVE_FORMAT}. Use the version that wrote it.`,
  );
}

export const unreadable = (name: string): SynodError =>
  noBackup(
    `The object ${name} of the archive is missing or damaged. Put it back, or choose an earlier time with --until.`,
  );
