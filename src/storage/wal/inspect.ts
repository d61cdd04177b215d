/**
 * Reports the contents of a WAL without modifying it: segments, records, a torn tail, each group's watermarks, and
 * damage.
 *
 *   directory ──findLogs──▶ WAL directories ──inspectLog──▶ recoverWal ──▶ LogInspection
 */

import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { assert } from '../../base/assert.ts';
import { type Checksum, NativeChecksum, softwareChecksum } from '../../base/crc32c.ts';
import { SynodError } from '../../base/errors.ts';
import { LOG_SEGMENT_BYTES } from '../../base/limits.ts';
import type { GroupId, LogPosition, Slot } from '../../base/types.ts';
import { ballotNode, ballotRound } from '../../paxos/ballot.ts';
import { bytesOfValue } from '../../paxos/message.ts';
import { loadNative } from '../../platform/addon/binding.ts';
import { readExpectedLog, readLogCount } from '../datadir/expected-log.ts';
import {
  KIND_EPOCH_MARK,
  KIND_FLOOR,
  KIND_LEARNED,
  KIND_MARK,
  KIND_PROMISE,
  KIND_VOTE,
  KIND_VOTE_AGAIN,
} from './format.ts';
import type { LogIdentity } from './headers.ts';
import { MARK_LOST_STATE, provesRejoin } from './lost-state.ts';
import { type LogDamage, recoverWal } from './recovery.ts';
import { FileSegmentReader, type SegmentReader } from './segment-reader.ts';
import { SegmentScan } from './segment-scan.ts';
import type { RecoveredRecord } from './wal.ts';

const KIND_NAMES: Readonly<Record<number, string>> = {
  [KIND_VOTE]: 'vote',
  [KIND_VOTE_AGAIN]: 'vote-again',
  [KIND_PROMISE]: 'promise',
  [KIND_LEARNED]: 'learned',
  // Recovery skips the floor records that are not checkpoints.
  [KIND_FLOOR]: 'checkpoint',
  [KIND_MARK]: 'mark',
  [KIND_EPOCH_MARK]: 'epoch-mark',
};

export interface SegmentInspection {
  file: string;
  base: LogPosition;
  bytes: number;
  /** False if the file has no valid header for its position: it is incomplete, recycled or corrupt. */
  hasHeader: boolean;
  generation: number;
  incarnation: number;
  cut: LogPosition;
  /**
   * True if the replica had lost durable records when it last opened the WAL before writing this segment (rule S12).
   */
  isForgotten: boolean;
}

/** The state that a group would have after recovery. */
export interface GroupInspection {
  group: GroupId;
  records: number;
  /** The round and node of the highest promised ballot; "0.0" if there is none. */
  promisedBallot: string;
  commitWatermark: Slot;
  truncationPoint: Slot;
  /** The lowest and highest slots for which the WAL stores a value; -1 if it stores none. */
  firstSlot: Slot;
  lastSlot: Slot;
  /** True if the group lost votes and no later promise or vote shows that it has rejoined. */
  isRejoining: boolean;
}

export interface LogInspection {
  directory: string;
  identity: LogIdentity | undefined;
  incarnation: number;
  segments: SegmentInspection[];
  /** The files before the WAL's start, which the next start ignores and removes. */
  leftovers: string[];
  records: number;
  /** The total size of the device writes that hold the records, including their headers. */
  bytes: number;
  /** The number of records of each kind. */
  kinds: Record<string, number>;
  /** The position at which the valid records end. The next start discards everything after it. */
  endPosition: LogPosition;
  /**
   * True if data follows `endPosition`: a torn write or the old contents of a recycled segment. That data was never
   * acknowledged.
   */
  tornTail: boolean;
  groups: GroupInspection[];
  damage: LogDamage | undefined;
  /** True if a start has recorded a loss of records that the other replicas have not yet repaired. */
  hasLostRecords: boolean;
}

/** One record as a line of a dump. */
export interface DumpedRecord {
  position: LogPosition;
  file: string;
  offset: number;
  kind: string;
  group: GroupId;
  epoch: number;
  ballot: string;
  slot: Slot;
  sequence: number;
  commitWatermark: Slot;
  valueBytes: number;
}

/**
 * Returns the paths of all WALs under `directory`, in numerical order. `directory` may belong to a single WAL, a
 * replica, a node or a cluster.
 *
 * @throws {SynodError} `ERR_SYNOD_DIRECTORY` if no WAL is found.
 */
export function findLogs(directory: string): string[] {
  const names = namesIn(directory);
  if (names.some((name) => name.endsWith('.seg'))) return [directory];
  const replicas = numbered(names, 'replica-').map((name) => join(directory, name));
  const found = [directory, ...replicas].flatMap(logsOf);
  if (found.length > 0) return found;
  throw new SynodError(
    'ERR_SYNOD_DIRECTORY',
    `${directory} contains no log. Pass the directory of a cluster, a node, a replica or a log.`,
  );
}

/** A start ignores the folders of WALs that a resharding has removed, and misses those that were deleted. */
function logsOf(dataDir: string): string[] {
  const count = ifReadable(() => readLogCount(dataDir));
  const names =
    count === undefined ? numbered(namesIn(dataDir), 'log-') : Array.from({ length: count }, (_, log) => `log-${log}`);
  return names.map((name) => join(dataDir, name));
}

/** A WAL must stay open to inspection if the other files of its directory are damaged. */
function ifReadable<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (error instanceof SynodError) return undefined;
    throw error;
  }
}

/** Reads the whole WAL as a start would, and calls `onRecord` for each record that recovery would accept. */
export function inspectLog(directory: string, onRecord: (record: DumpedRecord) => void = () => {}): LogInspection {
  const { binding } = loadNative('auto');
  const checksum = binding === undefined ? softwareChecksum : new NativeChecksum(binding);
  const reader = new FileSegmentReader(directory);
  const expected = ifReadable(() => readExpectedLog(directory)) ?? {};
  const segments = readSegments(reader, checksum);
  const owner = segments.findLast(({ identity }) => identity !== undefined)?.identity;
  const groups = new GroupTracker();
  const kinds: Record<string, number> = {};
  const report = recoverWal(
    reader,
    expected.identity ?? owner ?? { clusterId: 0, nodeId: 0, logNumber: 0 },
    checksum,
    (record) => {
      const kind = KIND_NAMES[record.kind] ?? `kind ${record.kind}`;
      kinds[kind] = (kinds[kind] ?? 0) + 1;
      groups.add(record);
      onRecord(dumped(record, kind, reader));
    },
    () => groups.forget(),
    undefined,
    undefined,
    expected,
  );
  const files = segments.map(({ inspection }) => inspection);
  return {
    directory,
    identity: owner,
    incarnation: report.lastIncarnation,
    segments: files.filter(({ base }) => !report.leftovers.includes(base)),
    leftovers: report.leftovers.map((base) => reader.nameOf(base)),
    records: report.records,
    bytes: report.bytes,
    kinds,
    endPosition: report.endPosition,
    tornTail: report.isTorn,
    groups: groups.all(),
    damage: report.damage,
    hasLostRecords: groups.hasLostRecords(),
  };
}

function readSegments(
  reader: SegmentReader,
  checksum: Checksum,
): { inspection: SegmentInspection; identity: LogIdentity | undefined }[] {
  const scan = new SegmentScan(reader, checksum);
  return reader.list().map((base) => {
    const found = scan.headerOf(base);
    const header = found?.base === base ? found : undefined;
    const inspection = {
      file: reader.nameOf(base),
      base,
      bytes: reader.sizeOf(base),
      hasHeader: header !== undefined,
      generation: header?.generation ?? 0,
      incarnation: header?.incarnation ?? 0,
      cut: header?.cut ?? 0,
      isForgotten: header?.hasLostState ?? false,
    };
    if (header === undefined) return { inspection, identity: undefined };
    const { clusterId, nodeId, logNumber } = header;
    return { inspection, identity: { clusterId, nodeId, logNumber } };
  });
}

/** Accumulates each group's state from its records, as recovery does. */
class GroupTracker {
  readonly #groups = new Map<GroupId, GroupInspection & { ballot: number }>();
  #hasLostState = false;

  add(record: RecoveredRecord): void {
    const group = this.#of(record.group);
    const isMark = record.kind === KIND_MARK || record.kind === KIND_EPOCH_MARK;
    group.records += 1;
    group.commitWatermark = Math.max(group.commitWatermark, record.commitWatermark);
    if (record.kind !== KIND_LEARNED) group.ballot = Math.max(group.ballot, ballotOf(record));
    if (provesRejoin(record)) group.isRejoining = false;
    // After a truncation, only the marks record a loss.
    if (isMark && record.valueCrc === MARK_LOST_STATE) group.isRejoining = true;
    if (isMark) group.truncationPoint = Math.max(group.truncationPoint, record.slot);
    if (record.kind !== KIND_VOTE && record.kind !== KIND_LEARNED) return;
    group.firstSlot = group.firstSlot < 0 ? record.slot : Math.min(group.firstSlot, record.slot);
    group.lastSlot = Math.max(group.lastSlot, record.slot);
  }

  /**
   * Records that the WAL lost votes: marks every group as rejoining, including groups whose first record is read later.
   */
  forget(): void {
    this.#hasLostState = true;
    for (const group of this.#groups.values()) group.isRejoining = true;
  }

  hasLostRecords(): boolean {
    const groups = [...this.#groups.values()];
    return groups.length === 0 ? this.#hasLostState : groups.some(({ isRejoining }) => isRejoining);
  }

  all(): GroupInspection[] {
    return [...this.#groups.values()]
      .sort((a, b) => a.group - b.group)
      .map(({ ballot, ...group }) => ({ ...group, promisedBallot: ballotText(ballot) }));
  }

  #of(group: GroupId): GroupInspection & { ballot: number } {
    assert(group >= 0, 'a group number must not be negative');
    const known = this.#groups.get(group);
    if (known !== undefined) return known;
    const fresh = {
      group,
      records: 0,
      ballot: 0,
      promisedBallot: '',
      commitWatermark: 0,
      truncationPoint: 0,
      firstSlot: -1,
      lastSlot: -1,
      isRejoining: this.#hasLostState,
    };
    this.#groups.set(group, fresh);
    return fresh;
  }
}

function dumped(record: RecoveredRecord, kind: string, reader: SegmentReader): DumpedRecord {
  const { position, group, epoch, slot, sequence, commitWatermark, valueLength } = record;
  const offset = position % LOG_SEGMENT_BYTES;
  assert(offset >= 0, 'a record must be inside its segment');
  const valueBytes = record.kind === KIND_VOTE || record.kind === KIND_LEARNED ? bytesOfValue(valueLength) : 0;
  const file = reader.nameOf(position - offset);
  return {
    position,
    file,
    offset,
    kind,
    group,
    epoch,
    ballot: ballotText(ballotOf(record)),
    slot,
    sequence,
    commitWatermark,
    valueBytes,
  };
}

/** A checkpoint has no ballot, and keeps the hash of a plain state in that field. */
const ballotOf = ({ kind, ballot }: RecoveredRecord): number => (kind === KIND_FLOOR ? 0 : ballot);

const ballotText = (ballot: number): string => `${ballotRound(ballot)}.${ballotNode(ballot)}`;

function numbered(names: readonly string[], prefix: string): string[] {
  const numberOf = (name: string): number => Number(name.slice(prefix.length));
  return names
    .filter((name) => name.startsWith(prefix) && /^\d+$/.test(name.slice(prefix.length)))
    .sort((a, b) => numberOf(a) - numberOf(b));
}

function namesIn(directory: string): string[] {
  try {
    return readdirSync(directory);
  } catch (cause) {
    throw new SynodError('ERR_SYNOD_DIRECTORY', `${directory} cannot be read. Check the path and its permissions.`, {
      cause,
    });
  }
}
