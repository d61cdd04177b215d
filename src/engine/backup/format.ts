/**
 * A backup: the images of all shards in one stream, each at one slot, as a running node sends them and a file holds them.
 *
 *   {"synod":"backup","format":1,"id":…,"shards":2,…} 1f2e3d4c        a line of JSON, and its checksum
 *   {"shard":0,"slot":1204,"bytes":65728} …                           then so many bytes of a snapshot, which checks itself (storage/snapshot/format)
 *   {"end":…,"bytes":65964} …                                         the id again, and all bytes before this line: without it the backup was cut short
 *
 * Every line begins on a new one, so that the last is found from the end; that belongs to the line.
 */

import { BUILTIN_MACHINES } from '../../api/state-machine.ts';
import { crc32c } from '../../base/crc32c.ts';
import { SynodError } from '../../base/errors.ts';
import type { Slot } from '../../base/types.ts';
import { type Crc, SnapshotEncoder, type SnapshotName } from '../../storage/snapshot/format.ts';

export const BACKUP_FORMAT = 1;
/** Of one line. */
export const LINE_BYTES_MAX = 4096;
const CRC_DIGITS = 8;
const NEW_LINE = 10;

export interface BackupHead {
  synod: 'backup';
  format: number;
  id: number;
  /** Of the cluster that it was taken from: its snapshots name it. */
  clusterId: number;
  shards: number;
  /** The part of a key within `{…}` decides on its shard. */
  routesByTag: boolean;
  /** The ready-made state machine; '' for one of the user's own. */
  machine: string;
  madeAt: string;
}

export interface BackupPart {
  shard: number;
  /** All slots below are in the image. */
  slot: Slot;
  bytes: number;
}

export interface BackupEnd {
  end: number;
  bytes: number;
}

/** `machine`: as options name it. */
export function machineInHead(machine: string): string {
  return Object.hasOwn(BUILTIN_MACHINES, machine) ? machine : '';
}

export function lineOf(content: BackupHead | BackupPart | BackupEnd): Uint8Array {
  const text = new TextEncoder().encode(JSON.stringify(content));
  const before = 'synod' in content ? '' : '\n';
  return Buffer.concat([Buffer.from(before), text, Buffer.from(` ${checksumOf(text)}\n`)]);
}

/** What a line says, without the bytes that begin and end it; undefined where it is none of ours, or was changed. */
export function contentOf<T>(line: Uint8Array): T | undefined {
  const end = line.length - CRC_DIGITS - 1;
  if (end <= 0) return undefined;
  const text = line.subarray(0, end);
  if (new TextDecoder().decode(line.subarray(end)) !== ` ${checksumOf(text)}`) return undefined;
  return JSON.parse(new TextDecoder().decode(text)) as T;
}

function checksumOf(text: Uint8Array): string {
  return (crc32c(text, 0, text.length, 0) >>> 0).toString(16).padStart(CRC_DIGITS, '0');
}

/** The last line of a backup of `size` bytes, of which `tail` are the last ones; undefined where it has none. */
export function endOf(tail: Uint8Array, size: number): BackupEnd | undefined {
  if (tail.at(-1) !== NEW_LINE) return undefined;
  const start = tail.lastIndexOf(NEW_LINE, tail.length - 2);
  const end = start < 0 ? undefined : contentOf<Partial<BackupEnd>>(tail.subarray(start + 1, -1));
  const isWhole = end?.end !== undefined && end.bytes === size - (tail.length - start);
  return isWhole ? (end as BackupEnd) : undefined;
}

export function noBackup(message: string, cause?: unknown): SynodError {
  return new SynodError('ERR_SYNOD_BACKUP', message, cause === undefined ? undefined : { cause });
}

export function cutShort(name: string): SynodError {
  return noBackup(`${name} is cut short: its end is missing. Use a whole backup; nothing was changed.`);
}

/** Cuts an image that no worker takes into the blocks of a snapshot, a chunk a step. A block is valid until the next one. */
export function* encodeImage(
  name: SnapshotName,
  crc: Crc,
  chunks: Iterable<Uint8Array>,
  append: (block: Uint8Array) => void,
): Generator<void> {
  const encoder = new SnapshotEncoder(name, crc, append);
  try {
    for (const chunk of chunks) {
      let from = 0;
      do from = encoder.put(chunk, from);
      while (from < chunk.length);
      yield;
    }
    encoder.end();
  } finally {
    encoder.close();
  }
}
