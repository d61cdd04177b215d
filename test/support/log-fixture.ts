/** Opens a durable log on a fake disk, appends recognizable records, and reads back those that survive. */

import { crc32c, softwareChecksum } from '../../src/base/crc32c.ts';
import { ENTRY_CHUNKS, LOG_SEGMENT_BYTES } from '../../src/base/limits.ts';
import {
  M_BALLOT,
  M_COMMIT,
  M_EPOCH,
  M_KIND,
  M_SEQUENCE,
  M_SLOT,
  M_VALUE_CRC,
  M_VALUE_LENGTH,
} from '../../src/paxos/message.ts';
import { ENTRY_HEADER_BYTES, KIND_FLOOR, KIND_MARK, KIND_PROMISE, KIND_VOTE } from '../../src/storage/wal/format.ts';
import type { LogIdentity } from '../../src/storage/wal/headers.ts';
import { kindHasValue } from '../../src/storage/wal/headers.ts';
import { openWal } from '../../src/storage/wal/open.ts';
import { type RecoveryReport, recoverWal } from '../../src/storage/wal/recovery.ts';
import type { RecordVisitor } from '../../src/storage/wal/segment-scan.ts';
import { HEADER_FIELDS, HEADER_GROUP, type RecoveredRecord, type Wal } from '../../src/storage/wal/wal.ts';
import type { WalWriter } from '../../src/storage/wal/writer.ts';
import { TestDevice, type TestMedium } from './test-device.ts';

export const IDENTITY: LogIdentity = { clusterId: 2 ** 50 + 7, nodeId: 3, logNumber: 1 };

export interface Kept extends RecoveredRecord {
  value: string;
}

export interface Fixture {
  medium: TestMedium;
  device: TestDevice;
  log: WalWriter;
  report: RecoveryReport;
  records: Kept[];
  /** For each loss that recovery reported, the number of records before it. */
  losses: number[];
}

/** All suites share one tail cache, to touch fewer pages. It holds stale bytes, as after long use. */
const sharedChunks = Array.from({ length: ENTRY_CHUNKS }, () => new SharedArrayBuffer(LOG_SEGMENT_BYTES));
for (const chunk of sharedChunks) new Uint8Array(chunk).fill(0xa5);

export function chunks(): SharedArrayBuffer[] {
  return sharedChunks;
}

function keeper(records: Kept[]): RecordVisitor {
  return (record, bytes, _words, offset) => {
    const start = offset + ENTRY_HEADER_BYTES;
    const length = kindHasValue(record.kind) ? record.valueLength : 0;
    records.push({ ...record, value: Buffer.from(bytes.slice(start, start + length)).toString('latin1') });
  };
}

/** `mayRejoin` means that peers could restore damaged records. */
export function open(medium: TestMedium, mayRejoin = false, hasLostState = false): Fixture {
  const device = new TestDevice(medium, sharedChunks);
  const records: Kept[] = [];
  const losses: number[] = [];
  const visitor = keeper(records);
  const { log, recovery, retireLeftovers } = openWal({
    device,
    reader: medium,
    chunks: sharedChunks,
    checksum: softwareChecksum,
    identity: IDENTITY,
    visitor,
    onStateLost: () => losses.push(records.length),
    mayRejoin,
    hasLostState,
  });
  retireLeftovers();
  return { losses, medium, device, log, report: recovery, records };
}

/** Runs only the recovery, without opening the log. */
export function recover(medium: TestMedium): { report: RecoveryReport; records: Kept[] } {
  const records: Kept[] = [];
  return { report: recoverWal(medium, IDENTITY, softwareChecksum, keeper(records)), records };
}

const header = new Float64Array(HEADER_FIELDS);

/** Appends a vote for `value` at `slot`; returns its position, or -1 while the tail is full. */
export function appendVote(log: Wal, slot: number, value: string | Uint8Array): number {
  const bytes = typeof value === 'string' ? Buffer.from(value, 'latin1') : value;
  const at = log.stage(bytes.length);
  if (at < 0) return -1;
  log.stagedBytes.set(bytes, at);
  fill(KIND_VOTE, slot);
  header[M_VALUE_LENGTH] = bytes.length;
  header[M_VALUE_CRC] = crc32c(log.stagedBytes, at, bytes.length, 0);
  return log.append(header);
}

/** Appends a record without value. */
export function appendPromise(log: Wal, slot: number): number {
  fill(KIND_PROMISE, slot);
  header[M_VALUE_LENGTH] = 0;
  header[M_VALUE_CRC] = 0;
  return log.append(header);
}

export function appendMark(log: Wal, slot: number, flags: number): number {
  fill(KIND_MARK, slot);
  header[M_VALUE_LENGTH] = 0;
  header[M_VALUE_CRC] = flags;
  return log.append(header);
}

/** Appends a checkpoint with the hash of a plain state, as replica/worker/replay-check does. */
export function appendCheckpoint(log: Wal, slot: number, stateHash: number): number {
  fill(KIND_FLOOR, slot);
  header[M_BALLOT] = stateHash + 1;
  header[M_VALUE_LENGTH] = 0;
  header[M_VALUE_CRC] = 0;
  return log.append(header);
}

function fill(kind: number, slot: number): void {
  header[M_KIND] = kind;
  header[HEADER_GROUP] = 5;
  header[M_EPOCH] = 2;
  header[M_BALLOT] = 2 ** 40 + 1;
  header[M_SLOT] = slot;
  header[M_SEQUENCE] = slot + 2 ** 33;
  header[M_COMMIT] = slot;
}

/** Appends one vote, makes it durable, and returns its position. */
export function appendDurably({ log, device }: Fixture, slot: number, value: string | Uint8Array): number {
  const position = appendVote(log, slot, value);
  log.submit(true);
  device.completeAll();
  log.poll();
  return position;
}

export function slotsOf(records: Kept[]): number[] {
  return records.map(({ slot }) => slot);
}
