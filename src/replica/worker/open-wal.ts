/**
 * Opens one of a worker's WALs and recovers its records into the drivers of its groups.
 *
 *   device ─▶ drivers ─▶ recovery ─▶ groups ─▶ GroupScheduler
 */

import type { Checksum } from '../../base/crc32c.ts';
import { NativeChecksum, softwareChecksum } from '../../base/crc32c.ts';
import { SynodError } from '../../base/errors.ts';
import type { GroupId } from '../../base/types.ts';
import type { ReplicaView } from '../../paxos/replica-view.ts';
import type { NativeBinding } from '../../platform/addon/binding.ts';
import { measureVolume } from '../../platform/free-space.ts';
import { SNAPSHOT_REWIND_BYTES, SNAPSHOT_REWIND_MS } from '../../rings/layout.ts';
import { WakeupBitmap } from '../../rings/wakeup-bitmap.ts';
import { checkFirstSnapshot } from '../../storage/datadir/missing-files.ts';
import type { RewindKeeper } from '../../storage/rewind/keeper.ts';
import { ExtentFile } from '../../storage/wal/extent.ts';
import { KIND_FLOOR } from '../../storage/wal/format.ts';
import { MemoryChunks } from '../../storage/wal/memory-chunks.ts';
import { MemoryWal, recoverVolatileLog } from '../../storage/wal/memory-wal.ts';
import { openWal } from '../../storage/wal/open.ts';
import { type OpenedDevice, openDevice } from '../../storage/wal/open-device.ts';
import type { Expected, LogDamage } from '../../storage/wal/recovery.ts';
import { COPY_AGAIN, damageText } from '../../storage/wal/recovery.ts';
import { removeForeignSpares } from '../../storage/wal/segment-pool.ts';
import { FileSegmentReader } from '../../storage/wal/segment-reader.ts';
import { StartReserve } from '../../storage/wal/start-reserve.ts';
import type { RecoveredRecord, Wal, WalDevice } from '../../storage/wal/wal.ts';
import type { Transport } from '../../transport/transport.ts';
import type { GroupDriver } from '../group/driver.ts';
import { recoverLoss, recoverRecord } from '../group/recovery.ts';
import { volumeWarning } from '../snapshot/volume.ts';
import type { GroupBuilder } from './group-builder.ts';
import type { GroupRunner } from './group-runner.ts';
import { OldFiles } from './old-files.ts';
import type { HostedLog, WorkerData, WorkerMessage } from './protocol.ts';
import { GroupScheduler } from './scheduler.ts';

/**
 * The smallest group in which a member that lost its state can rejoin. The other members must be able to elect a leader
 * without it.
 */
const REJOIN_MEMBERS_MIN = 3;

export interface OpenedLog {
  host: GroupScheduler;
  opened: OpenedDevice;
  log: WorkerLog;
  /**
   * True if the WAL ends before the position recorded at the last shutdown, which means that its files were rolled
   * back.
   */
  isShort: boolean;
  /** See the worker's 'ready' message. */
  withoutImage: GroupId[];
  withoutVotes: GroupId[];
  owingSnapshot: GroupId[];
  close(): void;
}

/**
 * Opens and recovers one WAL, and builds the groups that write to it. `index` is the WAL's position in the worker's
 * list of WALs. It yields between the slots that it replays.
 */
export function* openHostedLog(
  data: WorkerData,
  hosted: HostedLog,
  index: number,
  binding: NativeBinding | undefined,
  builder: GroupBuilder,
  transport: Transport,
  post: (message: WorkerMessage) => void,
): Generator<void, OpenedLog> {
  const { durability, directory, chunks } = hosted.log;
  if (directory !== '') removeForeignSpares(directory);
  const opened = openDevice({ durability, directory, chunks, block: data.block, index, binding });
  const isFirst = data.laneReplica === 0 && hosted.log.logNumber === 0;
  if (opened.warning !== undefined && isFirst) post({ kind: 'warning', message: opened.warning });
  const tooSmall = isFirst && directory !== '' && volumeWarning(data.snapshots, directory, measureVolume(directory));
  if (tooSmall) post({ kind: 'warning', message: tooSmall });
  if (binding !== undefined) useHugePages(binding, chunks);
  const drivers = new Map<GroupId, GroupDriver>();
  for (const group of hosted.groups) drivers.set(group.groupId, builder.makeDriver(group));
  if (data.servedAtMs !== undefined && data.ownerEpoch === 1)
    for (const driver of drivers.values()) driver.lastService.note(performance.now() - data.servedAtMs);
  let groups: GroupRunner[] = [];
  const rewind = builder.makeRewind(hosted.log, {
    reachMs: () => groups.reduce((latest, { snapshots }) => Math.max(latest, snapshots?.reachMs ?? 0), 0),
    oldestSnapshots: () => new Map(groups.map(({ groupId, snapshots }) => [groupId, snapshots?.oldestMs ?? 0])),
    isRetired: (base): boolean => base < log.log.firstPosition,
    recycle: (base) => opened.device.retireSegment(base),
  });
  const log = recover(data, hosted, opened, binding, builder, drivers, rewind);
  const { isUnverified, isRolledBack = false, expected } = hosted.log;
  const isShort = log.damage === undefined && log.endPosition < (expected?.end ?? 0);
  if (isUnverified || isShort) for (const { replica } of drivers.values()) replica.recovery.unverified(isRolledBack);
  if (log.damage !== undefined) {
    const message =
      `${damageText(log.damage)}. The replica with this log keeps the records that it can use, and does not ` +
      'vote until it has recovered the rest from the other replicas. If most of them are damaged too, ' +
      'restore a backup, or run synod recover on a node, which may lose the commands after the damage. ' +
      `Put missing files back before a node starts, because a start records the loss, as this one has. ${COPY_AGAIN}`;
    post({ kind: 'warning', message });
  }
  groups = yield* builder.makeHosts(hosted, drivers, log.log);
  const groupsWhere = (holds: (state: ReplicaView) => boolean): GroupId[] =>
    [...drivers.values()].filter(({ replica }) => holds(replica.state)).map(({ groupId }) => groupId);
  if (hosted.log.beginsWithSnapshots === true) {
    for (const group of groupsWhere(({ commitWatermark, voting }) => commitWatermark === 0 && voting !== 'lost'))
      checkFirstSnapshot(data.snapshots.directory, group);
  }
  const withoutImage = groupsWhere(({ lacksImage }) => lacksImage);
  if (withoutImage.length === 0) log.retireLeftovers?.();
  const withoutVotes = groupsWhere(({ voting }) => voting === 'lost');
  const owingSnapshot = groups
    .filter(({ snapshots }) => directory !== '' && snapshots?.isLeftUndone(log.log.appendedPosition) === true)
    .map(({ driver }) => driver.groupId);
  const reporter = builder.reporter.makeLogReporter(hosted);
  const host = new GroupScheduler(
    log.log,
    transport,
    groups,
    (group, error) => builder.reporter.stopped(group, error),
    reporter,
    new WakeupBitmap(data.block),
    data.shards,
  );
  if (directory !== '') {
    const onRewind = (earliestMs: number, bytes: number): void => publishRewind(builder, groups[0], earliestMs, bytes);
    const { everyMs } = data.snapshots;
    host.oldFiles = new OldFiles({
      log: log.log,
      directory,
      groups,
      everyMs,
      clockMs: builder.clockMs,
      rewind,
      onRewind,
    });
  }
  return { host, opened, log, isShort, withoutImage, withoutVotes, owingSnapshot, close: () => opened.device.close() };
}

/** The figures of a WAL are stored in the status of its first group. */
function publishRewind(builder: GroupBuilder, first: GroupRunner, earliestMs: number, bytes: number): void {
  const figures = first.snapshots?.figures;
  if (figures === undefined) return;
  figures[SNAPSHOT_REWIND_MS] = earliestMs + 1;
  figures[SNAPSHOT_REWIND_BYTES] = bytes;
  builder.reporter.statusOf(first.groupId).setSnapshots(figures);
}

function recover(
  data: WorkerData,
  { log, groups }: HostedLog,
  { device }: OpenedDevice,
  binding: NativeBinding | undefined,
  builder: GroupBuilder,
  drivers: ReadonlyMap<GroupId, GroupDriver>,
  rewind: RewindKeeper | undefined,
): WorkerLog {
  return openWorkerLog(
    {
      device,
      rewind,
      directory: log.directory,
      chunks: log.chunks,
      volatileControl: log.volatileControl,
      checksum: binding === undefined ? softwareChecksum : new NativeChecksum(binding),
      clusterId: log.clusterId,
      nodeId: log.nodeId,
      logNumber: log.logNumber,
      groupIds: new Set(groups.map(({ groupId }) => groupId)),
      mayRejoin: data.memberCount >= REJOIN_MEMBERS_MIN,
      hasLostState: log.hasLostState,
      expected: log.expected,
      // One of two voters cannot rejoin, but can catch up from an older copy of its whole WAL.
      mayBeShort: data.memberCount === 2,
    },
    {
      onRecord: (record) => recoverRecord(drivers.get(record.group) as GroupDriver, record),
      onStateLost: () => {
        for (const driver of drivers.values()) recoverLoss(driver);
      },
      onProgress: (bytes, total) => builder.progress.report('log', bytes, total),
    },
  );
}

/**
 * Requests huge pages for the WAL's in-memory buffers. The buffers are written from end to end, so this cuts page
 * faults from one per 4 KiB to one per 2 MiB.
 */
function useHugePages(binding: NativeBinding, chunks: readonly SharedArrayBuffer[]): void {
  for (const chunk of chunks) {
    const id = binding.attach(new Uint8Array(chunk));
    binding.adviseHuge(id);
    binding.detach(id);
  }
}

/**
 * Builds the worker's 'ready' message, which summarizes the recovery of all its WALs. The message reports durability
 * only if every WAL is durable.
 */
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
    withoutImage: logs.flatMap(({ withoutImage }) => withoutImage),
    withoutVotes: logs.flatMap(({ withoutVotes }) => withoutVotes),
    owingSnapshot: logs.flatMap(({ owingSnapshot }) => owingSnapshot),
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
  /** The groups whose records the WAL may contain. */
  groupIds: ReadonlySet<GroupId>;
  /**
   * True if the groups have enough members for this replica to recover damaged WAL records from its peers (rule S12).
   */
  mayRejoin: boolean;
  /** True if this replica's data directory is known to have been lost or rolled back to an older copy. */
  hasLostState: boolean;
  expected?: Expected | undefined;
  /** True if the caller treats a WAL that ends before `expected.end` as a copy. Otherwise it is damaged (rule T18). */
  mayBeShort?: boolean;
  rewind?: RewindKeeper | undefined;
}

export interface WorkerLog {
  log: Wal;
  recoveredRecords: number;
  recoveredBytes: number;
  /** All recovered records are before this position. */
  endPosition: number;
  damage: LogDamage | undefined;
  /** See `openWal`. A WAL in memory has no leftovers. */
  retireLeftovers?(): void;
}

/** Receives the results of recovery in WAL order. */
export interface LogListener {
  onRecord(record: RecoveredRecord): void;
  /**
   * Called when recovery finds that WAL records were lost. The records delivered so far may then be incomplete for
   * every group.
   */
  onStateLost(): void;
  /** Reports the bytes scanned so far, and an upper bound on the total. */
  onProgress?(bytes: number, total: number): void;
}

/** Opens and recovers a WAL, either in the application thread's memory or on a durable device. */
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
 * Opens a WAL that exists only in memory. A restarted process has lost its earlier Paxos promises (rule S4), so
 * `onStateLost` is called before any record is recovered. It is not called if only the worker restarted and the WAL has
 * been truncated since the loss, because by then no group was still rejoining.
 */
function openVolatile(
  options: WorkerLogOptions,
  visitor: (record: RecoveredRecord) => void,
  listener: LogListener,
): WorkerLog {
  const chunks = new MemoryChunks(options.chunks, options.volatileControl);
  if (options.hasLostState && chunks.first === 0) listener.onStateLost();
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
  const extent = new ExtentFile(options.directory);
  const mayBeShort = options.hasLostState || options.mayBeShort === true;
  if (options.hasLostState) extent.clear();
  const { log, recovery, retireLeftovers } = openWal({
    extent,
    rewind: options.rewind,
    expected: { groups: options.groupIds, ...options.expected, ...(mayBeShort && { end: 0 }) },
    device: options.device,
    reader: new FileSegmentReader(options.directory),
    reserve: new StartReserve(options.directory),
    chunks: options.chunks,
    checksum: options.checksum,
    identity: { clusterId: options.clusterId, nodeId: options.nodeId, logNumber: options.logNumber },
    visitor,
    onStateLost: () => listener.onStateLost(),
    onProgress: (bytes, total) => listener.onProgress?.(bytes, total),
    mayRejoin: options.mayRejoin,
    hasLostState: options.hasLostState,
  });
  const { records, bytes, endPosition, damage } = recovery;
  return { log, recoveredRecords: records, recoveredBytes: bytes, endPosition, damage, retireLeftovers };
}

function foreignGroup(options: WorkerLogOptions, group: GroupId): SynodError {
  return new SynodError(
    'ERR_SYNOD_DIRECTORY_MISMATCH',
    `The log in ${options.directory} contains shard ${group}, which this worker does not host. Open the ` +
      'directory with its original number of shards.',
  );
}
