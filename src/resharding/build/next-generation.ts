/**
 * Builds the resharded data (the next generation) of a stopped cluster from one snapshot per old shard, and switches
 * the data directory to it. If the build fails, the partial result is deleted and the old data stays in use.
 */
import { SynodError } from '../../base/errors.ts';
import { type CommonConfig, validateOptions } from '../../config/index.ts';
import { planMemory } from '../../config/memory-budget.ts';
import { timeZoneOf } from '../../coordinator/rollout/machine-deployment.ts';
import { replicaDirectoryOf, type StoredCluster, switchGeneration } from '../../storage/datadir/cluster-directory.ts';
import { mintId } from '../../storage/datadir/files.ts';
import { removeStages, shareStage, stageOf } from '../../storage/datadir/generation-switch.ts';
import type { ReshardProgress } from '../progress.ts';
import { type MemoryConfig, runOnBuilder } from './builder-thread.ts';
import { asTyped, type BuildProgress, type GenerationTask } from './generation-writer.ts';
import { OldSnapshot } from './old-snapshot.ts';
import { StepRunner } from './steps.ts';

export { OldSnapshot };

export interface GenerationBuild extends Pick<GenerationTask, 'old' | 'next' | 'owner' | 'clocks'> {
  snapshots: readonly OldSnapshot[];
  config?: MemoryConfig & Pick<CommonConfig, 'native' | 'coldBytesMax'>;
  progress: ReshardProgress;
  signal?: AbortSignal | undefined;
}

export interface GenerationChange extends Pick<GenerationBuild, 'owner' | 'config' | 'progress'> {
  directory: string;
  old: StoredCluster;
  /**
   * For each old shard, the index of a replica whose newest snapshot includes all of that shard's acknowledged
   * commands.
   */
  sources: readonly number[];
  shards: number;
  logs: number;
  /**
   * Returns true if this process still holds the data directory's lock, and false if another process has taken the lock
   * over.
   */
  isLocked(): boolean;
}

/** Runs `writeGeneration`. Tests that replace the file system run it on their own thread. */
type Writer = (task: GenerationTask, onProgress: (progress: BuildProgress) => void) => Promise<number>;

export async function changeGeneration(change: GenerationChange, writer?: Writer): Promise<void> {
  const { directory, old, shards, logs, progress } = change;
  const clusterId = mintId();
  const dataDirs = Array.from({ length: old.replicas }, (_, replica) => replicaDirectoryOf(directory, replica));
  const [stage, ...others] = dataDirs.map((dataDir) => stageOf(dataDir, clusterId));
  const runner = new StepRunner(progress.tick);
  try {
    const snapshots = change.sources.map((replica, group) => new OldSnapshot(dataDirs[replica], old.clusterId, group));
    const next = { clusterId, shards, logs };
    const place = { dataDir: dataDirs[0], timeZone: timeZoneOf(directory), isCompared: false };
    await build(place, { ...change, snapshots, next }, writer);
    for (const other of others) await runner.run(shareStage(stage, other));
  } catch (error) {
    if (change.isLocked()) dataDirs.forEach(removeStages);
    throw asTyped(directory, error);
  }
  if (!change.isLocked())
    throw new SynodError('ERR_SYNOD_DIRECTORY_LOCKED', `Another process took over ${directory}. Nothing was changed.`);
  progress.begin('switch');
  switchGeneration(directory, { clusterId, shards, logs });
}

/**
 * Durably writes the new shards to the staging directory of a node, on the builder thread. Resolves with a checksum that
 * is equal at nodes that have built the same states, or with 0 if the shards were only copied. If it rejects, which it
 * does with ERR_SYNOD_ABORTED after `plan.signal`, the thread has exited and the caller must discard the partial build.
 */
export async function buildGeneration(dataDir: string, plan: GenerationBuild): Promise<number> {
  return await build({ dataDir, timeZone: timeZoneOf(dataDir), isCompared: true }, plan);
}

/** Returns the limit that the state of a process will have with its new shards. */
export function storeLimit(
  config: MemoryConfig,
  replicas: number,
  { shards, logs }: { shards: number; logs: number },
): number {
  return planMemory({ ...config, shards }, { replicas, workers: logs, logs }).stateBytes || Number.POSITIVE_INFINITY;
}

async function build(
  place: Pick<GenerationTask, 'dataDir' | 'timeZone' | 'isCompared'>,
  plan: GenerationBuild,
  writer?: Writer,
): Promise<number> {
  const { next, owner, clocks, progress, signal, config = validateOptions({ durability: 'memory' }) } = plan;
  const snapshots = plan.snapshots.map(({ address }) => address);
  const { shards, logs, routesByTag, replicas } = plan.old;
  const old = { shards, logs, routesByTag, replicas };
  const storeBytesMax = storeLimit(config, replicas, next);
  const { coldBytesMax, native } = config;
  const task = { ...place, old, snapshots, next, owner, clocks, storeBytesMax, coldBytesMax, native };
  const onProgress = ({ step, done }: BuildProgress): void => progress.advance(step, done);
  progress.begin('read');
  return await (writer?.(task, onProgress) ?? runOnBuilder('build', task, { config, onProgress, signal }));
}
