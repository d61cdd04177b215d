/**
 * The backup format: the snapshots of all shards in one stream, each taken at its own slot.
 *
 *   {"synod":"backup","format":1,"id":…,"shards":2,…} 1f2e3d4c    a line of JSON and its checksum
 *   {"shard":0,"slot":1204,"bytes":65728} …                       followed by that many bytes of a snapshot
 *   {"end":…,"bytes":65964} …                                     the id again, and the size before this line
 *
 * A snapshot has its own checksums (storage/snapshot/format). A backup without the last line is truncated. Every line
 * but the first starts with a newline, so that the last one can be found from the end of the file.
 */

import { BUILTIN_MACHINES } from '../api/state-machine.ts';
import { crc32c } from '../base/crc32c.ts';
import { SynodError } from '../base/errors.ts';
import { printable } from '../base/printable.ts';
import type { Slot } from '../base/types.ts';
import { readUtf8 } from '../base/utf8.ts';
import type { HistoryIdentity } from '../replica/apply/history-identity.ts';

export const BACKUP_FORMAT = 1;
export const LINE_BYTES_MAX = 4096;
const CRC_DIGITS = 8;
const NEW_LINE = 10;

export interface BackupHead {
  synod: 'backup';
  format: number;
  id: number;
  /** The id of the cluster that was backed up. Each snapshot in the backup carries the same id. */
  clusterId: number;
  /** True if no other cluster can have that id. Nodes derive their first one from their settings, and a restore from `id`. */
  hasRandomId?: boolean | undefined;
  /** It is absent, or lacks its id, if the state is from before HISTORY_IDENTITY_FROM. */
  history?: HistoryIdentity | undefined;
  /** See storage/datadir/lineage.ts. A stored backup may lack it. */
  lineage?: readonly number[] | undefined;
  shards: number;
  /** True if a key's hash tag selects its shard. */
  routesByTag: boolean;
  /** The name of the built-in state machine, or '' for a user machine. */
  machine: string;
  madeAt: string;
  /** The moment up to which the backup has every write. It is absent if that is unknown, as in a backup of 0.13. */
  stateAt?: string | undefined;
  /** The time zone of a `defineMachine` machine. */
  timeZone?: string | undefined;
}

export interface BackupPart {
  shard: number;
  /** The snapshot includes all slots below this one. */
  slot: Slot;
  bytes: number;
}

export interface BackupEnd {
  end: number;
  bytes: number;
}

/**
 * Converts the `machine` setting to the value in a backup's first line: the name of a built-in machine, or '' for a
 * user machine.
 */
export function machineInHead(machine: string): string {
  return Object.hasOwn(BUILTIN_MACHINES, machine) ? machine : '';
}

/** Says which moment a backup holds, as the object of a sentence. */
export function describeMoment({ madeAt, stateAt }: Pick<BackupHead, 'madeAt' | 'stateAt'>): string {
  return printable(stateAt === undefined ? `a backup taken at ${madeAt}` : `a backup with the writes up to ${stateAt}`);
}

export function lineOf(content: BackupHead | BackupPart | BackupEnd): Uint8Array {
  const text = new TextEncoder().encode(JSON.stringify(content));
  const before = 'synod' in content ? '' : '\n';
  return Buffer.concat([Buffer.from(before), text, Buffer.from(` ${checksumOf(text)}\n`)]);
}

/**
 * Parses one JSON line of a backup, given without its newlines. Returns undefined if the line's checksum is missing or
 * wrong.
 */
export function contentOf<T>(line: Uint8Array): T | undefined {
  const end = line.length - CRC_DIGITS - 1;
  if (end <= 0) return undefined;
  const text = line.subarray(0, end);
  if (readUtf8(line.subarray(end)) !== ` ${checksumOf(text)}`) return undefined;
  return JSON.parse(readUtf8(text)) as T;
}

function checksumOf(text: Uint8Array): string {
  return (crc32c(text, 0, text.length, 0) >>> 0).toString(16).padStart(CRC_DIGITS, '0');
}

/** Parses the last line from the `tail` of a backup of `size` bytes. Returns undefined if the backup is truncated. */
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
  return noBackup(`${name} is truncated: its end is missing. Use a complete backup. Nothing was changed.`);
}
