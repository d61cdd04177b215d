/** The cases of the suite `tenants`: each setup with each pair of shards and workers. */
import type { Settings } from '../../harness/flags.ts';

export const SETUPS = {
  memory: { title: 'One replica in memory', processes: 1 },
  nodes: { title: 'Three durable nodes', processes: 3 },
} as const;
export type Setup = keyof typeof SETUPS;

export interface Layout {
  shards: number;
  workers: Settings['workers'];
}

export interface TenantsPlan {
  setup: Setup;
  /** Undefined for SQLite. */
  layout: Layout | undefined;
  index: number;
  ports: number[];
  directory: string;
  seed: number;
}

const SHARDS_PER_WORKER = [2, 8];

/** Returns one shard, which the others are compared with, and then those of the flags or those that the cores can run. */
export function layoutsFor({ given, shards, workers, smoke }: Settings, cores: number): Layout[] {
  const one = { shards: 1, workers: 1 };
  if (given.includes('shards') || given.includes('workers')) return shards === 1 ? [one] : [one, { shards, workers }];
  if (smoke) return [{ shards: 4, workers: 2 }];
  const layouts = [one, { shards: 4, workers: 1 }];
  for (let count = 2; count <= Math.max(2, cores); count *= 2)
    for (const each of SHARDS_PER_WORKER) layouts.push({ shards: each * count, workers: count });
  return layouts;
}
