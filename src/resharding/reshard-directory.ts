/**
 * Implements `openCluster({ reshard: true })`, which converts a data directory to the configured numbers of shards and
 * WALs.
 *
 *   lock ─▶ open with the old count ─▶ snapshots ─▶ close ─▶ build the resharded data ─▶ switch to it ─▶ unlock
 *
 * The directory stays locked throughout. Otherwise another process could write to the old shards after their snapshots
 * were taken, and those writes would be lost.
 */
import { resolve } from 'node:path';
import { machineLabel } from '../api/machine-identity.ts';
import { SynodError } from '../base/errors.ts';
import { type Config, planLayout } from '../config/index.ts';
import { storedShards } from '../config/validate.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import { type MachineDeployment, prepareMachine } from '../coordinator/rollout/machine-deployment.ts';
import { readStoredCluster, replicaDirectoryOf, type StoredCluster } from '../storage/datadir/cluster-directory.ts';
import { type HeldDirectory, lockDirectory } from '../storage/datadir/lock.ts';
import { isRestored } from '../storage/datadir/restored-directory.ts';
import { loadImageOwner } from './build/keyed-machine.ts';
import { changeGeneration } from './build/next-generation.ts';
import { bytesOfSnapshots, OldSnapshot, storedStateBytes } from './build/old-snapshot.ts';
import { ReshardProgress } from './progress.ts';
import { afterSwitch, SINGLE_SHARD_WARNING } from './refusals.ts';
import { SourceCluster } from './source-cluster.ts';

/** Starts a cluster's coordinator in a directory whose lock the caller keeps. */
export type StartCluster = (config: Config, machine: MachineDeployment, held: HeldDirectory) => Promise<Coordinator>;

/**
 * Converts the data directory to the configured numbers of shards and WALs. Does nothing if the directory is new or
 * already fits the settings. `show` receives each line of the progress.
 */
export async function reshardDirectory(
  config: Config,
  start: StartCluster,
  show: (text: string) => void,
): Promise<void> {
  if (config.directory === undefined || config.durability === 'memory') return;
  const directory = resolve(config.directory);
  if (storedShards(directory) === undefined) return;
  const held = lockDirectory(directory);
  try {
    const stored = readStoredCluster(directory);
    const from = stored?.shards ?? (isRestored(directory) ? storedShards(directory) : undefined);
    if (from === undefined || (stored === undefined && from === config.shards)) return;
    const stateBytes = storedStateBytes(stored === undefined ? directory : replicaDirectoryOf(directory, 0), from);
    const { change, refusal, workers, logs } = planLayout(config, {
      shards: from,
      logs: stored?.logs ?? 1,
      stateBytes,
    });
    if (change === undefined) return;
    if (refusal !== undefined) throw refusal;
    await reshard({ ...config, directory }, { from, workers, logs }, start, held, show);
  } finally {
    held.release();
  }
}

/** `from` and `workers` are the counts with which the old shards are opened, and `logs` is the new number of WALs. */
async function reshard(
  config: Config & { directory: string },
  { from, workers, logs }: { from: number; workers: number; logs: number },
  start: StartCluster,
  held: HeldDirectory,
  show: (text: string) => void,
): Promise<void> {
  const { directory, shards, logger } = config;
  const machine = await prepareMachine(config, false);
  const before = machine.announced;
  const owner = from === shards ? undefined : await loadImageOwner(config.machine, config.machineOptions);
  const progress = new ReshardProgress(logger, from, shards, show);
  progress.begin('recover');
  // Open the cluster with its old shard count. The user's `canLead` is disabled because it expects the new shard
  // numbers, and the monitor is off so that no request reaches the old shards.
  const oldConfig: Config = { ...config, shards: from, workers, monitorListen: 'off', canLead: undefined };
  const source = await start(oldConfig, machine, { ...held, release: () => {} });
  const sources = await new SourceCluster(source)
    .capture((done) => {
      progress.done = done;
      progress.tick();
    })
    .finally(() => source.close());
  const old = readStoredCluster(directory) as StoredCluster;
  try {
    // The first check did not see the state that was only in the WALs.
    const snapshots = sources.map(
      (replica, shard) => new OldSnapshot(replicaDirectoryOf(directory, replica), 0, shard),
    );
    const stateBytes = bytesOfSnapshots(snapshots);
    const { refusal } = planLayout(config, { shards: from, logs: old.logs, stateBytes });
    if (refusal !== undefined) throw refusal;
    await changeGeneration({
      directory,
      old,
      sources,
      shards,
      logs,
      owner,
      config,
      progress,
      isLocked: held.isOurs,
    });
  } catch (error) {
    const { activeVersion, isInstalled } = machine.announced;
    const hasSwitched = activeVersion !== before.activeVersion || isInstalled !== before.isInstalled;
    throw hasSwitched && error instanceof SynodError
      ? afterSwitch(error, machineLabel(machine.machine.identity))
      : error;
  }
  progress.begin('done');
  if (from === 1 && shards > 1) source.reporter.warn(SINGLE_SHARD_WARNING);
}
