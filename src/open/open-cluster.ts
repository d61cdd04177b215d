/**
 * `openCluster` validates the options, reshards if asked to, locks the directory, starts the workers and waits for a
 * leader of every shard. If a step fails, no thread or lock is left behind.
 */
import type { ShardStatus } from '../api/status.ts';
import { SynodError } from '../base/errors.ts';
import { type ClusterOptions, type Config, disposableWarning, pinDirectory, validateOptions } from '../config/index.ts';
import { type MachineDeployment, prepareMachine } from '../coordinator/rollout/machine-deployment.ts';
import { hostingOf, workersAsked } from '../coordinator/workers/topology.ts';
import { WorkerDataFactory } from '../coordinator/workers/worker-data.ts';
import { Cluster } from '../engine/cluster.ts';
import { awaitDirectory, compileEarly, openHandle, openWorkers } from '../engine/open.ts';
import { reshardDirectory } from '../engine/resharding/reshard-directory.ts';
import { type Opened, typedHandle } from '../engine/typed-handle.ts';
import { refuseOpenInWorker } from '../machine/import-cycle.ts';
import { definitionOf } from '../machine/load.ts';
import { type OpenedDirectory, openDirectory } from '../storage/datadir/cluster-directory.ts';
import { mintId } from '../storage/datadir/files.ts';
import type { HeldDirectory } from '../storage/datadir/lock.ts';
import { startClusterMonitor } from './start-monitor.ts';
import { type StartProbes, withStartProbes } from './start-probes.ts';

/**
 * Opens a cluster of `replicas` replicas in this process. Resolves when every shard has a leader.
 * For a `defineMachine` machine, pass its type to get typed calls: `openCluster<typeof ledger>({ machine })`.
 *
 * @throws {SynodError} `ERR_SYNOD_CONFIG`, `ERR_SYNOD_MACHINE_MODULE`: an option or the machine is invalid.
 * @throws {SynodError} `ERR_SYNOD_DIRECTORY_MISMATCH`: the directory has another machine, replica count or shard count.
 * With `reshard: true`, its data is moved to the new shard count instead.
 * @throws {SynodError} `ERR_SYNOD_RESHARD`, `ERR_SYNOD_DISK_FULL`: the data cannot be moved, and keeps its old count.
 * @throws {SynodError} `ERR_SYNOD_DIRECTORY_LOCKED`: another process has kept the directory open for 5 s.
 * @throws {SynodError} `ERR_SYNOD_DIRECTORY`, `ERR_SYNOD_DURABILITY`, `ERR_SYNOD_LOG_DAMAGED`, `ERR_SYNOD_WORKER_START`.
 * @example
 * await using cluster = await openCluster({ directory: './data', shards: 8, reshard: true });
 */
export async function openCluster<M = unknown>(options: ClusterOptions = {}): Promise<Opened<Cluster, M>> {
  const config = pinDirectory(validateOptions(options));
  refuseOpenInWorker(config.machine);
  if (config.compileEarly) compileEarly();
  await awaitDirectory(config);
  const cluster = await withStartProbes(config.monitorListen, async (probes) => {
    if (config.reshard) await reshardDirectory(config, startCluster, (text) => probes.show(text));
    probes.show('opening the data directory');
    return startCluster(config, await prepareMachine(config, false), Cluster, undefined, probes);
  });
  const disposable = disposableWarning(config);
  if (disposable !== undefined) cluster.warn(disposable);
  return typedHandle(cluster, await definitionOf(config.machine)) as Opened<Cluster, M>;
}

/**
 * Opens the data directory, starts the workers and waits for leaders. `held` is the directory's lock, if the caller has
 * already taken it.
 */
function startCluster<Handle extends Cluster>(
  config: Config,
  machine: MachineDeployment,
  Handle: new (...parts: ConstructorParameters<typeof Cluster>) => Handle,
  held?: HeldDirectory,
  probes?: StartProbes,
): Promise<Handle> {
  const directory = takeDirectory(config, held);
  return openHandle(
    directory,
    () => {
      const hosted = Array.from({ length: config.replicas }, (_, member) => member);
      const nodeIds = hosted.map((member) => member + 1);
      const workerData = new WorkerDataFactory(
        config,
        { ...hostingOf(config, directory.logs), nodeIds, hosted },
        directory,
      );
      workerData.machine = machine;
      machine.alignReplicas(directory, config);
      const cluster = new Handle({ ...openWorkers(workerData, (ends) => directory.release(ends)), config });
      probes?.follow(cluster);
      return cluster;
    },
    async (cluster) => {
      for (const text of directory.warnings) cluster.warn(text);
      probes?.show('waiting for leaders');
      await leaders(cluster, config);
      await probes?.close();
      await startClusterMonitor(cluster, config);
    },
  );
}

function takeDirectory(config: Config, held: HeldDirectory | undefined): OpenedDirectory {
  const { directory, replicas, shards, lostReplicas, durability, payloadBytesMax } = config;
  if (directory === undefined || durability === 'memory') return volatileDirectory();
  return openDirectory(
    { directory, replicas, shards, workers: workersAsked(config), lostReplicas, payloadBytesMax },
    held,
  );
}

/** Returns a stand-in for the data directory of a cluster that keeps nothing on disk. */
export function volatileDirectory(): OpenedDirectory {
  return {
    clusterId: mintId(),
    logs: 0,
    routesByTag: true,
    logDirectory: () => '',
    snapshotDirectory: () => '',
    hasLostState: () => false,
    isUnverified: () => false,
    endOf: () => 0,
    trust: () => {},
    warnings: [],
    settle: () => {},
    lock: undefined,
    release: () => {},
  };
}

/** Waits until every shard has a leader and has switched to the machine's version. */
async function leaders(cluster: Cluster, config: Config): Promise<void> {
  let deadline = performance.now() + config.startTimeoutMs;
  // A migration may take any time. Meanwhile its slot is chosen but not applied.
  const isMigrating = ({ shard, replicas }: ShardStatus): boolean =>
    cluster.rollout?.isSwitching(shard) === true &&
    replicas.some(({ error, commitWatermark, appliedWatermark }) => error === 0 && commitWatermark > appliedWatermark);
  const isPending = ({ shard, leader, error }: ShardStatus): boolean =>
    error === undefined && (leader < 0 || cluster.rollout?.isSwitching(shard) === true);
  for (let { shards } = cluster.status(); shards.some(isPending); { shards } = cluster.status()) {
    if (shards.some(isMigrating)) deadline = performance.now() + config.startTimeoutMs;
    if (performance.now() > deadline) {
      throw new SynodError(
        'ERR_SYNOD_NO_LEADER',
        `A shard elected no leader within startTimeoutMs (${config.startTimeoutMs}). Pass a logger to see the workers' warnings.`,
      );
    }
    await cluster.nextWake();
  }
}
