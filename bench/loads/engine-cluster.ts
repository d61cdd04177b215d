/**
 * An in-process cluster for the benchmarks, which the calling thread puts under load with the load generator in
 * cli/load.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { groupOfKey } from '../../src/api/routing.ts';
import type { ClusterStatus } from '../../src/api/status/status.ts';
import { assert } from '../../src/base/assert.ts';
import type { Histogram } from '../../src/base/histogram.ts';
import { EncodedCommands, type PromiseCommands } from '../../src/cli/load/command-table.ts';
import {
  awaitAnswers,
  completedBy,
  drive,
  makeClients,
  pollAll,
  refusedBy,
  yieldLoop,
} from '../../src/cli/load/drive.ts';
import type { LoadClient } from '../../src/cli/load/load-client.ts';
import { type Cluster, openCluster } from '../../src/index.ts';
import type { Settings } from '../harness/flags.ts';
import { warmUp } from '../harness/thread-time.ts';
import { CountingMix } from './counting-mix.ts';

const LANE_BYTES = 1 << 22;
const START_MS_MAX = 30_000;

export interface ClusterPlan {
  settings: Settings;
  directory: string;
  durability: string;
  shards: number;
  /**
   * The state machine to run. If it is omitted, `kv` runs with a mix of kv commands. If it is set, the load consists of
   * simple counter commands.
   */
  machine?: string;
  /** The `openCluster` function of another Synod build to measure. The default is the current build's. */
  openCluster?: typeof openCluster;
}

export class EngineCluster {
  readonly plan: ClusterPlan;
  cluster: Cluster | undefined;
  readonly #latency: Histogram;
  readonly #tables: readonly EncodedCommands[];
  #clients: readonly LoadClient[] = [];

  constructor(plan: ClusterPlan, latency: Histogram) {
    const { settings, shards } = plan;
    this.plan = plan;
    this.#latency = latency;
    this.#tables = EncodedCommands.perShard(settings.keys, shards, settings.payload, settings.seed, (key) =>
      groupOfKey(key, shards),
    );
  }

  /** The number of commands that the open cluster has completed. */
  get completed(): number {
    return completedBy(this.#clients);
  }

  get refused(): number {
    return refusedBy(this.#clients);
  }

  status(): ClusterStatus {
    return this.opened().status();
  }

  /** Returns the commands applied since the cluster was opened, counting the most advanced replica of each shard. */
  appliedCommands(): number {
    const farthest = this.status().shards.map(({ replicas }) => Math.max(...replicas.map(({ commands }) => commands)));
    return farthest.reduce((sum, commands) => sum + commands, 0);
  }

  /**
   * Returns the load's keys, ordered to alternate between the shards, with an encoded write command and read query for
   * each key.
   */
  promiseCommands(): PromiseCommands {
    return EncodedCommands.toPromiseCommands(this.#tables);
  }

  /** Returns a function that proposes the next command on each call. */
  proposals(): () => Promise<unknown> {
    const { keys, commands } = this.promiseCommands();
    const cluster = this.opened();
    let next = 0;
    return () => {
      next = next + 1 === keys.length ? 0 : next + 1;
      return cluster.propose(keys[next], commands[next]);
    };
  }

  async open(): Promise<Cluster> {
    const { settings, durability, shards, directory } = this.plan;
    const isVolatile = durability === 'memory';
    this.cluster = await (this.plan.openCluster ?? openCluster)({
      ...(isVolatile ? {} : { directory: join(directory, 'cluster') }),
      durability: durability as 'auto',
      replicas: settings.replicas,
      shards,
      workers: settings.workers,
      laneBytes: LANE_BYTES,
      seed: settings.seed,
      ...settings.options,
      machine: this.plan.machine ?? 'kv',
    });
    return this.cluster;
  }

  /** Waits until every shard has a leader. */
  async awaitLeaders(): Promise<void> {
    const end = performance.now() + START_MS_MAX;
    while (this.status().shards.some(({ leader }) => leader < 0)) {
      if (performance.now() > end) throw new Error(`A shard elected no leader within ${START_MS_MAX} ms.`);
      await yieldLoop();
    }
  }

  /** Returns the cluster, which must be open. */
  opened(): Cluster {
    assert(this.cluster !== undefined, 'the cluster must be open');
    return this.cluster;
  }

  /**
   * Opens one lane (a ring buffer for submitting commands) per shard, and sends load until every shard has replied. If
   * `isWarmed` is true, the load continues until V8 has optimized the engine's code.
   */
  async openLanes(isWarmed = true): Promise<void> {
    const { machine, settings } = this.plan;
    const counting = (): CountingMix[] =>
      this.#tables.map(({ firstKey }) => new CountingMix(firstKey, settings.payload));
    const mixes = machine === undefined ? this.#tables : counting();
    this.#clients = makeClients(this.opened(), mixes, settings.inFlight, this.#latency);
    await awaitAnswers(this.#clients);
    if (isWarmed) await warmUp((ms) => this.drive(ms), settings.seconds);
  }

  /**
   * Submits commands as fast as the in-flight limit allows for `ms` milliseconds, and returns the number that
   * completed.
   */
  drive(ms: number): Promise<number> {
    return drive(this.#clients, ms);
  }

  async #drain(): Promise<void> {
    const end = performance.now() + START_MS_MAX;
    while (this.#clients.some(({ ledger }) => ledger.unknown > 0) && performance.now() < end) {
      pollAll(this.#clients);
      await yieldLoop();
    }
  }

  /** Closes the cluster and removes its logs. */
  async close(): Promise<void> {
    if (this.cluster === undefined) return;
    await this.#drain();
    this.#clients = [];
    await this.cluster.close();
    this.cluster = undefined;
    rmSync(join(this.plan.directory, 'cluster'), { recursive: true, force: true });
  }
}
