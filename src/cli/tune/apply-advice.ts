/**
 * Builds the instructions that `synod tune --directory` prints for changing an existing cluster to the recommended
 * numbers of shards and workers.
 */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { ADVISED_RESHARD, reshardAdvice } from '../../base/reshard-advice.ts';
import { readJson } from '../../storage/datadir/files.ts';
import { FlagError } from '../args/flags.ts';
import { counted, type Layout } from './search.ts';

/** The metadata file of each kind of data directory. */
const FILES = { node: 'node.json', cluster: 'cluster.json', restored: 'restored.json' } as const;

export interface ExistingCluster {
  directory: string;
  kind: keyof typeof FILES;
  shards: number;
  /**
   * The number of write-ahead logs, which limits the number of workers. It is Infinity before the first start, which
   * creates one log per worker.
   */
  logs: number;
  /** True if the directory holds the state of a user-defined state machine that is not backed by the kv store. */
  hasUserMachine: boolean;
}

/** Reads only the metadata, so the cluster may be running. Throws FlagError if this is not a data directory. */
export function readExistingCluster(directory: string): ExistingCluster {
  const found = Object.entries(FILES).find(([, name]) => existsSync(join(directory, name)));
  if (found === undefined)
    throw new FlagError('--directory', `${directory} is not the data directory of a cluster or a node`);
  const stored = readJson<{ shards: number; logs?: number }>(join(directory, found[1]));
  const { shards, logs = Number.POSITIVE_INFINITY } = stored;
  const machine = join(directory, 'machine.json');
  const hasUserMachine = existsSync(machine) && readJson<{ kind: string }>(machine).kind === 'user';
  return { directory, kind: found[0] as ExistingCluster['kind'], shards, logs, hasUserMachine };
}

/** True if a start with these values needs `reshard`. */
export function needsReshard({ kind, shards, logs }: ExistingCluster, layout: Layout): boolean {
  return kind !== 'restored' && (layout.shards !== shards || layout.workers > logs);
}

/** Returns the lines of the advice. */
export function applyAdvice(existing: ExistingCluster, { shards, workers }: Layout): string[] {
  const { directory, kind, logs, hasUserMachine } = existing;
  const has = `${directory} has ${counted(existing.shards, 'shard')}${kind === 'restored' ? '' : ` and ${counted(logs, 'log')}`}.`;
  if (shards === existing.shards && workers <= logs)
    return [`${has} No data has to move: use the recommended settings at the next start.`];
  const needsMethods = hasUserMachine && shards !== existing.shards;
  const restore = `synod restore FILE DIRECTORY --shards ${shards}${needsMethods ? ' --machine MODULE' : ''}`;
  const steps =
    kind === 'restored'
      ? [`${has} It has not started yet, so restore the backup again:`, `  ${restore}`]
      : [has, `To change that, ${reshardAdvice(`shards: ${shards}, workers: ${workers}`)}.`];
  if (kind === 'node') steps.push('The nodes keep serving, and pause briefly after the last one has restarted.');
  return [...steps, ...(needsMethods ? ['The machine needs exportByKey and importByKey for this.'] : [])];
}

/** Returns the lines of YAML to paste into a configuration file. */
export function settingsLines({ shards, workers }: Layout, mayNeedReshard: boolean): string[] {
  return [`shards: ${shards}`, `workers: ${workers}`, ...(mayNeedReshard ? [`reshard: ${ADVISED_RESHARD}`] : [])];
}
