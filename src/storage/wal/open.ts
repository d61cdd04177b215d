/**
 * Opens a durable WAL. It recovers the records on disk, and then begins a new incarnation (run of the WAL writer) in a
 * new segment. That segment's header records the cut, where the recovered data ends, and is durable before the replica
 * votes (rule S11).
 *
 *   SegmentReader ──recoverWal──▶ visitor, report ──cut, incarnation + 1──▶ WalWriter.open
 */
import { assert } from '../../base/assert.ts';
import type { Checksum } from '../../base/crc32c.ts';
import { SynodError } from '../../base/errors.ts';
import { LOG_SEGMENT_BYTES } from '../../base/limits.ts';
import type { ExtentFile } from './extent.ts';
import type { LogIdentity } from './headers.ts';
import {
  COPY_AGAIN,
  damageText,
  type Expected,
  type LogDamage,
  type RecoveryReport,
  recoverWal,
  type ScanProgress,
} from './recovery.ts';
import type { SegmentReader } from './segment-reader.ts';
import type { RecordVisitor } from './segment-scan.ts';
import type { StartReserve } from './start-reserve.ts';
import { TailCache } from './tail-cache.ts';
import type { WalDevice } from './wal.ts';
import { type LogStart, WalWriter } from './writer.ts';

export interface OpenLogOptions {
  device: WalDevice;
  reader: SegmentReader;
  reserve?: Pick<StartReserve, 'keep' | 'release'>;
  extent?: ExtentFile;
  rewind?: LogStart['rewind'];
  expected?: Expected;
  /**
   * The memory buffers, of LOG_SEGMENT_BYTES each, in which the newest segments are built and from which the device
   * writes. Recovery temporarily uses the first one as its read buffer.
   */
  chunks: readonly SharedArrayBuffer[];
  checksum: Checksum;
  identity: LogIdentity;
  visitor: RecordVisitor;
  /**
   * Called if durable records were lost. All groups of this WAL have then forgotten votes, and must catch up from their
   * peers before they vote again (rule S12). The call precedes any record that was written after the loss being passed
   * to `visitor`.
   */
  onStateLost(): void;
  onProgress?: ScanProgress;
  /** True if other replicas can resupply the data of a damaged WAL. If false, damage makes `openWal` throw. */
  mayRejoin: boolean;
  /** True if the disk is known to have been lost or rolled back, regardless of its contents. */
  hasLostState?: boolean;
  /**
   * Once a segment is filled to this offset, the writer starts opening the next segment. The default is half a segment.
   */
  aheadOffset?: number;
}

export interface OpenedLog {
  log: WalWriter;
  recovery: RecoveryReport;
  /**
   * Removes the segments before the WAL's start. Call it once the snapshots that the WAL continues have been found. An
   * interrupted copy may lack them, and then only the leftovers can be recovered.
   */
  retireLeftovers(): void;
}

/**
 * Opens the WAL; an empty directory means a first start. A damaged WAL is never truncated silently: the records before
 * the damage are kept, the header of the next segment records the loss, and the old segments stay on disk.
 * @throws {SynodError} `ERR_SYNOD_LOG_DAMAGED` if the WAL is damaged and `mayRejoin` is false.
 */
export function openWal(options: OpenLogOptions): OpenedLog {
  const { device, reader, chunks, checksum, identity, visitor, onStateLost } = options;
  const recovery = recoverWal(
    reader,
    identity,
    checksum,
    visitor,
    onStateLost,
    options.onProgress,
    chunks[0],
    options.expected,
  );
  const hasLostState = recovery.damage !== undefined || options.hasLostState === true;
  if (recovery.damage !== undefined && !options.mayRejoin) throw damageError(recovery.damage);
  if (hasLostState) onStateLost();
  assert(recovery.endPosition <= recovery.nextBase, 'a new incarnation must begin after the cut');
  const store = new TailCache(chunks);
  for (const bytes of store.bytes) checksum.attach(bytes);
  const log = new WalWriter(device, store, checksum, {
    identity,
    incarnation: recovery.lastIncarnation + 1,
    generation: recovery.lastGeneration,
    base: recovery.nextBase,
    firstBase: recovery.firstBase,
    aheadOffset: options.aheadOffset ?? LOG_SEGMENT_BYTES / 2,
    cut: recovery.endPosition,
    hasLostState,
    extent: options.extent,
    rewind: options.rewind,
    trim: (base, usedBytes) => reader.trim?.(base, usedBytes),
  });
  options.reserve?.release();
  log.open();
  // The new segment header durably records where the old records end, so no recovery will read past that point. Release
  // the unused space after it; otherwise every restart would waste most of a segment.
  if (!hasLostState) for (const { base, usedBytes } of recovery.unusedTails) reader.trim?.(base, usedBytes);
  options.reserve?.keep();
  const retireLeftovers = (): void => {
    if (!hasLostState) for (const base of recovery.leftovers) device.retireSegment(base);
  };
  return { log, recovery, retireLeftovers };
}

export function damageError(damage: LogDamage): SynodError {
  return new SynodError(
    'ERR_SYNOD_LOG_DAMAGED',
    `${damageText(damage)}. The log was left unchanged. ${COPY_AGAIN} Restore the file if you have an intact copy; ` +
      'otherwise replace this replica. If the others are no majority, restore a copy or a backup into an empty directory, or run ' +
      'synod recover on a node.',
  );
}
