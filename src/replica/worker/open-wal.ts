/**
 * Opens one of a worker's logs and recovers it into the drivers of its groups.
 *
 *   device ─▶ drivers ─▶ recovery ─▶ groups ─▶ GroupScheduler
 */

import type { Checksum } from '../../base/crc32c.ts';
import { NativeChecksum, softwareChecksum } from '../../base/crc32c.ts';
import { SynodError } from '../../base/errors.ts';
import type { GroupId } from '../../base/types.ts';
import { recoverUnverified } from '../../paxos/recovery.ts';
import type { NativeBinding } from '../../platform/addon/binding.ts';
import { WakeupBitmap } from '../../platform/memory/wakeup-bitmap.ts';
import { KIND_FLOOR } from '../../storage/wal/format.ts';
import { MemoryChunks } from '../../storage/wal/memory-chunks.ts';
import { MemoryWal, recoverVolatileLog } from '../../storage/wal/memory-wal.ts';
import { openWal } from '../../storage/wal/open.ts';
import { type OpenedDevice, openDevice } from '../../storage/wal/open-device.ts';
import type { LogDamage } from '../../storage/wal/recovery.ts';
import { damageText } from '../../storage/wal/recovery.ts';
import { FileSegmentReader } from '../../storage/wal/segment-reader.ts';
import type { RecoveredRecord, Wal, WalDevice } from '../../storage/wal/wal.ts';
import type { Transport } from '../../transport/transport.ts';
import type { GroupDriver } from '../group/driver.ts';
import { recoverLoss, recoverRecord } from '../group/recovery.ts';
import type { GroupBuilder } from './group-builder.ts';
import type { HostedLog, WorkerData, WorkerMessage } from './protocol.ts';
import { GroupScheduler } from './scheduler.ts';

/** A leader must be elected without the member that forgot. */
const REJOIN_MEMBERS_MIN = 3;

export interface OpenedLog {
  host: GroupScheduler;
  opened: OpenedDevice;
  log: WorkerLog;
  /** It ends before the place that was noted when its directory was closed: its files alone were put back. */
  isShort: boolean;
  close(): void;
}

/** `index` is its place among the worker's logs. */
export function openHostedLog(
  data: WorkerData,
  hosted: HostedLog,
  index: number,
  binding: NativeBinding | undefined,
  builder: GroupBuilder,
  transport: Transport,
  post: (message: WorkerMessage) => void,
): OpenedLog {
  const { durability, directory, chunks } = hosted.log;
  const opened = openDevice({ durability, directory, chunks, block: data.block, index, binding });
  const isFirst = data.laneReplica === 0 && hosted.log.logNumber === 0;
  if (opened.warning !== undefined && isFirst) post({ kind: 'warning', message: opened.warning });
  if (binding !== undefined) useHugePages(binding, chunks);
  const drivers = new Map<GroupId, GroupDriver>();
  for (const group of hosted.groups) drivers.set(group.groupId, builder.makeDriver(group));
  const log = recover(data, hosted, opened, binding, builder, drivers);
  const { isInDoubt, isRefuted = false, end = 0 } = hosted.log;
  const isShort = log.endPosition < end;
  if (isInDoubt || isShort) for (const { replica } of drivers.values()) recoverUnverified(replica.state, isRefuted);
  if (log.damage !== undefined) {
    const message = `${damageText(log.damage)}. Replica ${data.memberIndex} keeps what lies before it, votes no more, and gets the rest from the others.`;
    post({ kind: 'warning', message });
  }
  const groups = hosted.groups.map((group) =>
    builder.makeHost(group, drivers.get(group.groupId) as GroupDriver, log.log, hosted.log),
  );
  const reporter = builder.makeLogReporter(hosted);
  const host = new GroupScheduler(
    log.log,
    transport,
    groups,
    (group, error) => builder.stopped(group, error),
    reporter,
    new WakeupBitmap(data.block),
    data.shards,
  );
  return { host, opened, log, isShort, close: () => opened.device.close() };
}

function recover(
  data: WorkerData,
  { log, groups }: HostedLog,
  { device }: OpenedDevice,
  binding: NativeBinding | undefined,
  builder: GroupBuilder,
  drivers: ReadonlyMap<GroupId, GroupDriver>,
): WorkerLog {
  return openWorkerLog(
    {
      device,
      directory: log.directory,
      chunks: log.chunks,
      volatileControl: log.volatileControl,
      checksum: binding === undefined ? softwareChecksum : new NativeChecksum(binding),
      clusterId: log.clusterId,
      nodeId: log.nodeId,
      logNumber: log.logNumber,
      groupIds: new Set(groups.map(({ groupId }) => groupId)),
      mayRejoin: data.memberCount >= REJOIN_MEMBERS_MIN,
      isForgotten: log.isForgotten,
    },
    {
      onRecord: (record) => recoverRecord(drivers.get(record.group) as GroupDriver, record),
      onForgotten: () => {
        for (const driver of drivers.values()) recoverLoss(driver);
      },
      onProgress: (bytes, total) => builder.progress.tell('log', bytes, total),
    },
  );
}

/** The in-memory tail is written from end to end: one fault per 2 MiB instead of one per 4 KiB (ARCHITECTURE.md). */
function useHugePages(binding: NativeBinding, chunks: readonly SharedArrayBuffer[]): void {
  for (const chunk of chunks) {
    const id = binding.attach(new Uint8Array(chunk));
    binding.adviseHuge(id);
    binding.detach(id);
  }
}

/** What the worker tells of its logs once all are open: one account for all of them, as cautious as the most cautious. */
export function readyMessage(logs: readonly OpenedLog[], native: boolean): WorkerMessage {
  const sum = (figure: (log: WorkerLog) => number): number => logs.reduce((total, { log }) => total + figure(log), 0);
  return {
    kind: 'ready',
    device: logs[0]?.opened.device.name ?? 'none',
    deviceReason: logs[0]?.opened.reason ?? '',
    durable: logs.every(({ opened }) => opened.durable),
    native,
    recoveredRecords: sum((log) => log.recoveredRecords),
    recoveredBytes: sum((log) => log.recoveredBytes),
    isShort: logs.some(({ isShort }) => isShort),
  };
}

export interface WorkerLogOptions {
  device: WalDevice;
  directory: string;
  chunks: readonly SharedArrayBuffer[];
  volatileControl: SharedArrayBuffer;
  checksum: Checksum;
  clusterId: number;
  nodeId: number;
  logNumber: number;
  /** Groups that the log may hold records of. */
  groupIds: ReadonlySet<GroupId>;
  /** Enough other members to get back from what is damaged here (S12). */
  mayRejoin: boolean;
  /** The directory is known to be lost or rolled back. */
  isForgotten: boolean;
}

export interface WorkerLog {
  log: Wal;
  recoveredRecords: number;
  recoveredBytes: number;
  /** Everything that passed recovery lies before it. */
  endPosition: number;
  damage: LogDamage | undefined;
}

/** Hears of what recovery finds, in log order. */
export interface LogListener {
  onRecord(record: RecoveredRecord): void;
  /** What durable records said before here may be incomplete, for every group. */
  onForgotten(): void;
  /** Bytes of the log scanned so far, of so many at most. */
  onProgress?(bytes: number, total: number): void;
}

/** Opens a log: volatile in the coordinator's memory, or durable on the device that the path allows; tells `listener` what it finds. */
export function openWorkerLog(options: WorkerLogOptions, listener: LogListener): WorkerLog {
  const visitor = (record: RecoveredRecord): void => {
    if (record.kind === KIND_FLOOR && record.slot === 0) return;
    if (!options.groupIds.has(record.group)) throw foreignGroup(options, record.group);
    listener.onRecord(record);
  };
  return options.device.name === 'memory'
    ? openVolatile(options, visitor, listener)
    : openDurable(options, visitor, listener);
}

/**
 * A process that begins anew has forgotten what an earlier one promised (S4); what this one wrote stands behind that. A log of which something was
 * given up says more: no group of it was on its way back then.
 */
function openVolatile(
  options: WorkerLogOptions,
  visitor: (record: RecoveredRecord) => void,
  listener: LogListener,
): WorkerLog {
  const chunks = new MemoryChunks(options.chunks, options.volatileControl);
  if (options.isForgotten && chunks.first === 0) listener.onForgotten();
  const { records, bytes } = recoverVolatileLog(chunks, visitor);
  for (const chunk of chunks.bytes) options.checksum.attach(chunk);
  const log = new MemoryWal(options.device, chunks);
  return {
    log,
    recoveredRecords: records,
    recoveredBytes: bytes,
    endPosition: log.appendedPosition,
    damage: undefined,
  };
}

function openDurable(
  options: WorkerLogOptions,
  visitor: (record: RecoveredRecord) => void,
  listener: LogListener,
): WorkerLog {
  const { log, recovery } = openWal({
    device: options.device,
    reader: new FileSegmentReader(options.directory),
    chunks: options.chunks,
    checksum: options.checksum,
    identity: { clusterId: options.clusterId, nodeId: options.nodeId, logNumber: options.logNumber },
    visitor,
    onForgotten: () => listener.onForgotten(),
    onProgress: (bytes, total) => listener.onProgress?.(bytes, total),
    mayRejoin: options.mayRejoin,
    isForgotten: options.isForgotten,
  });
  const { records, bytes, endPosition, damage } = recovery;
  return { log, recoveredRecords: records, recoveredBytes: bytes, endPosition, damage };
}

function foreignGroup(options: WorkerLogOptions, group: GroupId): SynodError {
  return new SynodError(
    'ERR_SYNOD_DIRECTORY_MISMATCH',
    `The log in ${options.directory} holds group ${group}, which this worker does not host: open it with the shard count it was made with.`,
  );
}
