/**
 * Creates the directory of a new cluster from a backup. The directory can start as any node of any member set, or as an
 * in-process cluster.
 *
 *   backup ─▶ each shard: verify ─▶ drop sessions, raise revisions ─▶ [repartition] ─▶ new directory
 */

import { checkOptionNames } from '../api/option-names.ts';
import { checkShardCount } from '../api/transactions-option.ts';
import { SynodError } from '../base/errors.ts';
import type { MessageLoss } from '../capture/message-channels.ts';
import { type Config, pinDirectory, validateOptions } from '../config/index.ts';
import { invalidOption } from '../coordinator/calls/validate.ts';
import { definitionOf } from '../machine/hosting/load.ts';
import { explainAllocation } from '../platform/address-space.ts';
import { runOnBuilder } from '../resharding/build/builder-thread.ts';
import { type ImageOwner, loadImageOwner } from '../resharding/build/keyed-machine.ts';
import { SINGLE_SHARD_WARNING } from '../resharding/refusals.ts';
import { restoredClusterId } from '../storage/datadir/restored-directory.ts';
import { NewDirectory } from './new-directory.ts';
import { BackupReader } from './reader.ts';
import { type Staged, stageBackup } from './restore-stage.ts';
import type { BackupProgress } from './take.ts';

const US_PER_MS = 1000;
const OPTIONS = ['shards', 'machine', 'machineOptions', 'minRevision', 'onProgress'];
/** The highest allowed `minRevision`. It leaves a tenth of JavaScript's safe integers for later revisions. */
export const MIN_REVISION_MAX = 8e15;

/** The options of `restore`. None is needed to restore a backup with its own shard count. */
export interface RestoreOptions {
  /** The shard count of the new cluster, from 1 to 16,384. The default is that of the backup. */
  shards?: number | undefined;
  /**
   * The path or URL of the user machine that wrote the backup. It is needed only to change the shard count, and only if
   * the machine does not keep its state in the built-in store.
   */
  machine?: string | URL | undefined;
  /** The `machineOptions` setting of the user machine that wrote the backup. */
  machineOptions?: object | undefined;
  /**
   * The new cluster issues kv revisions above this number. By default, new revisions start at the current time in
   * microseconds, so this option is needed only if existing revisions already exceed that time.
   */
  minRevision?: number | undefined;
  /**
   * Reports the progress of the restore every few milliseconds. If the shard count changes, the progress counts first
   * the old shards as they are read, and then the new shards as they are written.
   */
  onProgress?(progress: BackupProgress): void;
}

/** Describes the data directory that `restore` has created. */
export interface Restored {
  /** The absolute path of the new directory. */
  directory: string;
  /** The shard count of the new directory. */
  shards: number;
  /** When the backup was made, in ISO 8601 format. */
  madeAt: string;
  /** The moment up to which the backup has every write, in ISO 8601 format. It is absent if that is unknown, as for 0.13. */
  stateAt?: string;
  /** The built-in state machine that the data needs, or '' for a user machine. */
  machine: string;
  /** The size of the snapshots that were written. */
  bytes: number;
  /** A warning about the change of the shard count, if there is one. */
  warning?: string;
  /** Present if the shards disagree about messages, which they can in a backup of a stopped node. */
  messageLosses?: MessageLoss[];
}

/**
 * Creates the data directory of a new cluster from a backup. If it fails, nothing was changed.
 *
 * @param file The backup, or '-' for standard input.
 * @param directory A new or empty directory.
 * @throws {SynodError} `ERR_SYNOD_BACKUP`: the file is not a backup, or is damaged or truncated.
 * @throws {SynodError} `ERR_SYNOD_RESHARD`: the data cannot be moved to `options.shards`.
 * @throws {SynodError} `ERR_SYNOD_CONFIG`, `ERR_SYNOD_DIRECTORY`, `ERR_SYNOD_DIRECTORY_MISMATCH`, `ERR_SYNOD_DISK_FULL`.
 * @example
 * await restore('nightly.synod', './new-data', { shards: 8 });
 */
export async function restore(file: string, directory: string, options: RestoreOptions = {}): Promise<Restored> {
  if (typeof file === 'object') throw invalidOption('file', file, 'the path of a backup');
  if (typeof directory !== 'string') throw invalidOption('directory', directory, 'a path');
  const config = checkOptions(options);
  // Refuse a path at which no cluster would open.
  pinDirectory(validateOptions({ directory, shards: 1, workers: 1 }));
  const reader = new BackupReader(file);
  try {
    const shards = options.shards === undefined ? reader.head.shards : config.shards;
    const named = options.machine === undefined ? undefined : config.machine;
    const owner =
      shards === reader.head.shards ? undefined : await ownerOf(reader.head.machine, named, config.machineOptions);
    if (owner?.kind === 'store' && named !== undefined) checkShardCount(await definitionOf(named), shards);
    return await restoreAll(reader, directory, config, owner, options);
  } finally {
    reader.close();
  }
}

/**
 * Validates the restore options. Returns a cluster configuration that contains their `shards`, `machine` and
 * `machineOptions`.
 */
function checkOptions(options: RestoreOptions): Config {
  if (typeof options !== 'object' || options === null)
    throw new SynodError(
      'ERR_SYNOD_CONFIG',
      `options: ${options} is invalid; expected an object such as { shards: 8 }`,
    );
  checkOptionNames('restore', options, OPTIONS);
  const { shards, machine, machineOptions, minRevision = 0 } = options;
  if (!Number.isSafeInteger(minRevision) || minRevision < 0 || minRevision > MIN_REVISION_MAX)
    throw new SynodError(
      'ERR_SYNOD_CONFIG',
      `minRevision: ${minRevision} is invalid; expected 0 to ${MIN_REVISION_MAX}`,
    );
  return validateOptions({ shards, machine, machineOptions, durability: 'memory' });
}

/**
 * Returns what resharding needs to know about the state machine that wrote the backup. `inHead` is '' if it was a user
 * machine, and `named` is the caller's `machine` option.
 */
async function ownerOf(inHead: string, named: string | undefined, machineOptions: unknown): Promise<ImageOwner> {
  if (inHead !== '') return { ...(await loadImageOwner(inHead, machineOptions)), isNamedByBackup: true };
  return named === undefined ? { kind: 'store' } : loadImageOwner(named, machineOptions);
}

/**
 * Writes all shards of the backup into the new directory. `owner` describes the state machine for resharding, and is
 * undefined if the shard count stays the same.
 */
async function restoreAll(
  reader: BackupReader,
  directory: string,
  config: Config,
  owner: ImageOwner | undefined,
  { onProgress = () => {}, minRevision = 0 }: RestoreOptions,
): Promise<Restored> {
  const { id, clusterId: oldId, shards: from, routesByTag, madeAt, stateAt, timeZone } = reader.head;
  const shards = owner === undefined ? from : config.shards;
  const clusterId = restoredClusterId(id, owner && shards);
  const dataDir = new NewDirectory(directory);
  // New revisions start at the current time in microseconds. No shard sustains one revision per microsecond, so
  // revisions never repeat, even if the same backup is restored twice.
  const leastRevision = Math.max(Date.now() * US_PER_MS, minRevision);
  const task = { stage: dataDir.stage, clusterId, shards, owner, leastRevision };
  try {
    const {
      machine,
      bytes,
      messageLosses,
      warning: ofSize,
    }: Staged = await (owner === undefined
      ? stageBackup(reader, task, onProgress)
      : runOnBuilder('restore', { ...task, backup: reader.handOver() }, { config, onProgress }));
    const origin = { backup: id, clusterId: oldId, madeAt };
    dataDir.finish({ clusterId, shards, routesByTag, timeZone, origin, origins: reader.head.lineage ?? [oldId] });
    const warnings = [ofSize, from === 1 && shards > 1 && SINGLE_SHARD_WARNING].filter(Boolean);
    const warning = warnings.length > 0 ? { warning: warnings.join(' ') } : {};
    const losses = messageLosses.length > 0 ? { messageLosses } : {};
    const moment = stateAt === undefined ? {} : { stateAt };
    return { directory: dataDir.directory, shards, madeAt, ...moment, machine, bytes, ...warning, ...losses };
  } catch (error) {
    dataDir.abandon();
    throw explainAllocation(error);
  }
}
