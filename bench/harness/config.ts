/** Applies the file of `--config` to the benchmark's settings. A flag takes precedence over the file. */

import { checkShardCount, needsOneShard } from '../../src/api/transactions-option.ts';
import { readMeasuredConfig } from '../../src/cli/load/measured-config.ts';
import { validateOptions } from '../../src/config/validate.ts';
import { definitionOf } from '../../src/machine/hosting/load.ts';
import type { Settings } from './flags.ts';

/** The settings that have a field of their own in the benchmark's settings. */
const FLAGGED: readonly string[] = ['shards', 'workers', 'replicas', 'durability', 'machine', 'machineOptions', 'seed'];
/** The only settings of a node that apply. The others name the user's own cluster, which the benchmark must not touch. */
const OF_NODES: readonly string[] = ['transport', 'rdmaProvider'];

/**
 * Returns the settings with those of the file, and the names of the file's settings that do not apply to a benchmark.
 * The file may be that of a cluster or of a node. Throws ERR_SYNOD_CONFIG if it is invalid.
 */
export async function withConfig(flags: Settings): Promise<{ settings: Settings; unused: string[] }> {
  const unused: string[] = [];
  if (flags.config === undefined) return { settings: await withMachineShards(flags), unused };
  const file = await readMeasuredConfig(flags.config);
  const [own, options, nodeOptions]: Record<string, unknown>[] = [{}, {}, {}];
  for (const [name, value] of Object.entries({ ...file.options, ...file.others })) {
    if (flags.given.includes(name)) continue;
    if (FLAGGED.includes(name)) own[name] = value;
    else if (OF_NODES.includes(name)) nodeOptions[name] = value;
    else if (name in file.others) unused.push(name);
    else options[name] = value;
  }
  const settings: Settings = { ...flags, ...own, given: [...flags.given, ...Object.keys(own)], options, nodeOptions };
  // Settings that contradict each other would otherwise fail every case separately.
  validateOptions({ ...options, shards: settings.shards, durability: 'memory' });
  return { settings: await withMachineShards(settings), unused };
}

/** Without `--shards`, the store gets Synod's default. The flag's own default is that of a machine. */
export function storeShards({ given, shards, workers }: Settings): number {
  return given.includes('shards') ? shards : validateOptions({ workers, durability: 'memory' }).shards;
}

/** A machine with `transactions: true` gets one shard. The case that runs a machine reports if it cannot be loaded. */
async function withMachineShards(settings: Settings): Promise<Settings> {
  const definition = await definitionOf(settings.machine).catch(() => undefined);
  if (settings.given.includes('shards')) checkShardCount(definition, settings.shards);
  return needsOneShard(definition) ? { ...settings, shards: 1 } : settings;
}
