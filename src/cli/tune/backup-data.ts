/** Gives each trial of `synod tune --from` its own copy of a backup's data, and finds the routing keys in it. */
import { setTimeout as pause } from 'node:timers/promises';
import { kindOf, kindsOf } from '../../api/kinds.ts';
import { fromStored, isPartitioned, localKeyOf } from '../../api/partitions.ts';
import { BackupReader } from '../../backup/reader.ts';
import { Prng } from '../../base/prng.ts';
import { type Cluster, type ClusterOptions, kv, restore } from '../../index.ts';
import { definitionOf } from '../../machine/hosting/load.ts';
import { FlagError } from '../args/flags.ts';

const POLL_MS = 20;

/** A sample of each kind's routing keys, in random order, and the number of all of them. */
export interface StoredKeys {
  byKind: string[][];
  count: number;
}

export class BackupData {
  readonly file: string;
  readonly shards: number;
  /** The size of the restored state. It is known after the first trial. */
  bytes = 0;
  #keys: StoredKeys | undefined;

  /** Throws FlagError or ERR_SYNOD_BACKUP unless the trials can run `machine` on the backup. */
  constructor(file: string, machine: string, durability: string | undefined) {
    if (file === '-') throw new FlagError('--from', 'is read once for each trial; pass a file');
    if (durability === 'memory') throw new FlagError('--from', 'needs a directory; choose another --durability');
    const reader = new BackupReader(file);
    reader.close();
    if (reader.head.machine === '' && machine === 'kv')
      throw new FlagError('--from', 'is a backup of a machine of your own; pass --machine and --command');
    this.file = file;
    this.shards = reader.head.shards;
  }

  /** The number of routing keys, or of the store's keys. It is 0 for a plain state, and before the first trial. */
  get keyCount(): number {
    return this.#keys?.count ?? 0;
  }

  async restoreInto(directory: string, shards: number, { machine, machineOptions }: ClusterOptions): Promise<void> {
    const own = machine === undefined || machine === 'kv' ? {} : { machine: String(machine), machineOptions };
    const { bytes } = await restore(this.file, directory, { shards, ...own });
    this.bytes ||= bytes;
  }

  /** Waits for the indexes of a restored cluster, whose build would distort a trial, and returns its keys. */
  async keysIn(cluster: Cluster, machine: string, limit: number, signal?: AbortSignal): Promise<StoredKeys> {
    const replicas = () => cluster.status().shards.flatMap((shard) => shard.replicas);
    while (replicas().some(({ indexes }) => indexes?.isBuilding)) await pause(POLL_MS, undefined, { signal });
    if (machine === 'kv') this.#keys ??= { byKind: [], count: await kv(cluster).count('') };
    else this.#keys ??= await sampleRoutingKeys(cluster, machine, limit, signal);
    return this.#keys;
  }
}

async function sampleRoutingKeys(
  cluster: Cluster,
  machine: string,
  limit: number,
  signal?: AbortSignal,
): Promise<StoredKeys> {
  const definition = (await definitionOf(machine)) ?? {};
  if ((await cluster.routing).isStoreBacked !== true) return { byKind: [], count: 0 };
  const kinds = kindsOf(definition);
  const hasPartitions = isPartitioned(definition);
  const samples = new Map<unknown, { keys: string[]; seen: number }>();
  const prng = new Prng(1);
  let [previous, count] = ['', 0];
  for await (const { key: stored } of kv(cluster, { machineValues: true }).list('{', { keysOnly: true })) {
    const text = stored.slice(1, stored.indexOf('}', hasPartitions ? stored.indexOf('}') + 1 : 0));
    if (text === previous) continue;
    signal?.throwIfAborted();
    previous = text;
    count += 1;
    const key = hasPartitions ? fromStored(text) : text;
    const kind = kinds && kindOf(kinds, localKeyOf(key));
    const sample = samples.get(kind) ?? { keys: [], seen: 0 };
    samples.set(kind, sample);
    // A shuffle that keeps only its first `limit` places.
    const place = prng.range(0, ++sample.seen);
    if (sample.keys.length < limit) sample.keys.push(sample.keys[place] ?? key);
    if (place < limit) sample.keys[place] = key;
  }
  return { byKind: [...samples.values()].map(({ keys }) => keys), count };
}
