/**
 * Opens a durable log: recovers what stands on the medium, then begins a new incarnation in a segment of its own.
 *
 *   SegmentReader ──recoverWal──▶ visitor, report ──cut, incarnation + 1──▶ WalWriter.open (durable before any vote, S11)
 */
import { assert } from '../../base/assert.ts';
import type { Checksum } from '../../base/crc32c.ts';
import { SynodError } from '../../base/errors.ts';
import { LOG_SEGMENT_BYTES } from '../../base/limits.ts';
import type { LogIdentity } from './headers.ts';
import { damageText, type LogDamage, type RecoveryReport, recoverWal, type ScanProgress } from './recovery.ts';
import type { SegmentReader } from './segment-reader.ts';
import type { RecordVisitor } from './segment-scan.ts';
import { TailCache } from './tail-cache.ts';
import type { WalDevice } from './wal.ts';
import { WalWriter } from './writer.ts';

export interface OpenLogOptions {
  device: WalDevice;
  reader: SegmentReader;
  /** In-memory tail: LOG_SEGMENT_BYTES each, the memory that the device writes from. Before that, recovery reads into the first. */
  chunks: readonly SharedArrayBuffer[];
  checksum: Checksum;
  identity: LogIdentity;
  visitor: RecordVisitor;
  /** Records that were durable are missing here: all groups rejoin (S12). Called in log order, before any record behind the loss. */
  onForgotten(): void;
  onProgress?: ScanProgress;
  /** Others can give back what is damaged here. Without them damage is refused. */
  mayRejoin: boolean;
  /** The medium is known to have been lost or rolled back, whatever stands on it. */
  isForgotten?: boolean;
  /** Fill of a segment at which the next one is asked for. */
  aheadOffset?: number;
}

export interface OpenedLog {
  log: WalWriter;
  recovery: RecoveryReport;
}

/**
 * An empty medium is a first start. Damage is never cut silently: what lies before it is kept as knowledge, the next incarnation says that the
 * rest is forgotten, and the segments stay where they are. Throws ERR_SYNOD_LOG_DAMAGED where nobody else could give it back.
 */
export function openWal(options: OpenLogOptions): OpenedLog {
  const { device, reader, chunks, checksum, identity, visitor, onForgotten } = options;
  const recovery = recoverWal(reader, identity, checksum, visitor, onForgotten, options.onProgress, chunks[0]);
  const isForgotten = recovery.damage !== undefined || options.isForgotten === true;
  if (recovery.damage !== undefined && !options.mayRejoin) throw damageError(recovery.damage);
  if (isForgotten) onForgotten();
  assert(recovery.endPosition <= recovery.nextBase, 'a new incarnation begins behind the cut');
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
    isForgotten,
  });
  log.open();
  // The cut is durable now, so no recovery will read past it. Without this, every restart would cost a whole segment.
  if (!isForgotten) for (const { base, usedBytes } of recovery.unusedTails) reader.trim?.(base, usedBytes);
  return { log, recovery };
}

export function damageError(damage: LogDamage): SynodError {
  return new SynodError(
    'ERR_SYNOD_LOG_DAMAGED',
    `${damageText(damage)}. Nothing was cut. ` +
      'Restore the file if only the medium failed to read it; otherwise replace this replica by a new one.',
  );
}
