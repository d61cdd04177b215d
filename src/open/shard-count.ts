/** Fits an open shard count to what is known only after the settings have been validated: the cluster and the machine. */
import { checkShardCount, needsOneShard } from '../api/transactions-option.ts';
import type { CommonConfig, NodeConfig, NodeOptions } from '../config/index.ts';
import { CHOSEN_SHARDS, CHOSEN_WORKERS } from '../config/resolve.ts';
import { storedShards } from '../config/validate.ts';
import { findCluster } from '../coordinator/membership/join.ts';
import type { TlsCertificates } from '../transport/tls/certificates.ts';

interface Counts {
  shards?: unknown;
  workers?: unknown;
}

const isOpen = (config: CommonConfig): boolean => CHOSEN_SHARDS in config;

const storedCount = ({ directory, durability }: CommonConfig): number | undefined =>
  directory === undefined || durability === 'memory' ? undefined : storedShards(directory);

/** Returns the options as if the user had given this count. */
function withShards<Options extends Counts>(options: Options, { directory }: CommonConfig, shards: number): Options {
  const isAuto = options.workers === Reflect.get(options, CHOSEN_WORKERS);
  return { ...options, directory, shards, [CHOSEN_SHARDS]: undefined, ...(isAuto && { workers: 'auto' }) };
}

/**
 * Returns the options with the count of the cluster that the node joins or rejoins, if neither the user nor the directory
 * gives one. Otherwise it returns `options` itself. `config` is their validated form.
 */
export async function withClusterShards(
  options: NodeOptions,
  config: NodeConfig,
  material: TlsCertificates | undefined,
): Promise<NodeOptions> {
  if (!isOpen(config) || storedCount(config) !== undefined) return options;
  const cluster = await findCluster(config, material);
  return cluster === undefined ? options : withShards(options, config, cluster.shards);
}

/**
 * Returns the options with one shard if the machine has transactions, and neither the user nor the directory gives a
 * count. Otherwise it returns `options` itself. `config` is their validated form.
 *
 * @throws {SynodError} `ERR_SYNOD_CONFIG` if the machine cannot run on the count that is given.
 */
export function withMachineShards<Options extends Counts>(
  options: Options,
  config: CommonConfig,
  definition: unknown,
): Options {
  if (config.shards === 1 || !needsOneShard(definition)) return options;
  const stored = storedCount(config) ?? 1;
  checkShardCount(definition, isOpen(config) ? stored : config.shards, stored > 1);
  return withShards(options, config, 1);
}
