/** Compares a node's settings with the numbers of shards and WALs that it has. */
import { type LayoutPlan, type NodeConfig, planLayout, type StoredLayout } from '../../config/index.ts';
import { storedShards } from '../../config/validate.ts';
import type { ReshardWish } from '../../coordinator/membership/description.ts';
import { findCluster } from '../../coordinator/membership/join.ts';
import { workersAsked } from '../../coordinator/workers/topology.ts';
import { readReplica } from '../../storage/datadir/convert-replica.ts';
import { readNodeFile } from '../../storage/datadir/stored-formats.ts';
import type { TlsCertificates } from '../../transport/tls/certificates.ts';

export type DurableConfig = NodeConfig & { directory: string };

export function isDurable(config: NodeConfig): config is DurableConfig {
  return config.directory !== undefined && config.durability !== 'memory';
}

/** Returns the layout with which the node must open to join its cluster, or undefined if it founds the cluster. */
export async function presentLayout(
  config: DurableConfig,
  material: TlsCertificates | undefined,
): Promise<StoredLayout | undefined> {
  const { directory, cluster, members } = config;
  const ids = members.map(({ id }) => id);
  const stored = readNodeFile(directory) ?? readReplica(directory, cluster, ids);
  if (stored !== undefined) return { shards: stored.shards, logs: stored.logs };
  // A member that has lost its disk, or a new one, begins with the cluster's present count.
  const mayAsk = !config.join || config.reshard === 'rolling';
  const shards = storedShards(directory) ?? (mayAsk ? (await findCluster(config, material))?.shards : undefined);
  return shards === undefined ? undefined : { shards, logs: Math.min(workersAsked(config), shards) };
}

export function changeFrom(layout: StoredLayout | undefined, config: NodeConfig): LayoutPlan['change'] {
  return layout && planLayout(config, layout).change;
}

/**
 * `canLead` speaks of the new shards, and may allow no leader for an old one. So it bars a node from an old shard only
 * if it returns false for that number and for every new shard.
 */
function canLeadOldShards({ canLead, shards }: NodeConfig): NodeConfig['canLead'] {
  if (canLead === undefined) return undefined;
  const forbids = (shard: number, node: number): boolean => {
    try {
      return canLead(shard, node) === false;
    } catch {
      // reason: it may not know the number of an old shard.
      return false;
    }
  };
  let leadsNone: boolean | undefined;
  return (shard, node) => {
    // Each round of calls begins with shard 0.
    if (shard === 0) leadsNone = undefined;
    if (!forbids(shard, node)) return true;
    leadsNone ??= Array.from({ length: shards }).every((_, next) => forbids(next, node));
    return !leadsNone;
  };
}

/** Returns the settings with which a node runs `layout` until it is resharded. */
export function configFor({ shards, logs }: StoredLayout, config: NodeConfig): NodeConfig {
  const canLead = shards === config.shards ? config.canLead : canLeadOldShards(config);
  return { ...config, shards, canLead, workers: Math.min(logs, workersAsked(config)) };
}

export function wishFor(config: NodeConfig, machine: string, needsChange: boolean): ReshardWish {
  const isAuto = config.workers === (config as { chosenWorkers?: number }).chosenWorkers;
  return { shards: config.shards, workers: isAuto ? 'auto' : config.workers, machine, needsChange };
}
