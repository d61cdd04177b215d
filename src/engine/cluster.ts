/**
 * A cluster in one process: every replica of every group lives here. The user's handle, made by `openCluster`.
 */

import type { ClusterStatus } from '../api/status.ts';
import { SynodError } from '../base/errors.ts';
import type { Config } from '../config/index.ts';
import { renderMetrics, samplesOf } from '../server/metrics/prometheus.ts';
import { closed } from './calls/errors.ts';
import { checkBytes } from './calls/validate.ts';
import { Engine, type EngineParts } from './engine.ts';
import { describeCluster } from './status.ts';
import type { Inspection } from './workers/inspections.ts';

export class Cluster extends Engine {
  readonly #config: Config;
  readonly #links: EngineParts['memory']['innerLinks'];

  constructor(parts: EngineParts & { config: Config }) {
    super(parts);
    this.#config = parts.config;
    this.#links = parts.memory.innerLinks;
  }

  status(): ClusterStatus {
    const { durability, shards } = this.#config;
    const { topology, router, workers } = this;
    return describeCluster({ durability, topology, router, slots: workers.slots }, shards);
  }

  /** `status()` as Prometheus text. */
  metrics(): string {
    return renderMetrics(samplesOf(this.status()));
  }

  /**
   * Asks the leader of a shard to hand over to `replica`. `last` is a command that only the leaving leader can add: it takes effect behind everything of its
   * time, or not at all.
   */
  transferLeadership(shard: number, replica: number, last?: Uint8Array): void {
    if (!this.#exists(shard, replica)) throw noSuch(shard, replica);
    checkBytes(last, this.#config);
    const leader = this.router.leaderOf(shard);
    if (leader < 0) throw new SynodError('ERR_SYNOD_NO_LEADER', `Shard ${shard} has no leader now: try again.`);
    this.slot(leader, shard).post({ kind: 'transfer', groupId: shard, memberIndex: replica, last });
  }

  /** Every replica of the shard takes a snapshot as soon as it can; older log is given back once two stand. */
  snapshot(shard: number): void {
    if (!this.#exists(shard, 0)) throw noSuch(shard, 0);
    this.snapshotLocal(shard);
  }

  /** Ends a worker's thread as a crash would: for drills. Supervision brings it back. */
  terminateWorker(replica: number, worker: number): void {
    this.terminateLocal(replica, worker);
  }

  /** Cuts the link between two replicas, or joins it again: for drills. */
  setLink(replica: number, other: number, isUp: boolean): void {
    this.#links.set(replica, other, isUp);
  }

  /** Replicas that this one has no link to. */
  unlinkedOf(replica: number): number[] {
    return this.#links.cutFrom(replica);
  }

  /** Asks one replica's own machine, whatever it has applied: for audits. */
  inspect(shard: number, replica: number, query: Uint8Array): Promise<Inspection> {
    if (this.isClosing) return Promise.reject(closed());
    if (!this.#exists(shard, replica)) return Promise.reject(noSuch(shard, replica));
    return this.inspectLocal(shard, replica, query);
  }

  /** Lets log time of a shard pass at once, so that times to live run out; only where everything is forgotten at exit. For `synod/testing`. */
  async advanceLogTime(shard: number, ms: number): Promise<void> {
    if (this.#config.durability !== 'memory' || !Number.isSafeInteger(ms) || ms < 0)
      throw new SynodError('ERR_SYNOD_CONFIG', "Log time moves by whole milliseconds, with durability 'memory' only.");
    const leader = this.router.leaderOf(shard);
    if (!this.#exists(shard, 0) || leader < 0) throw noSuch(shard, leader);
    this.slot(leader, shard).post({ kind: 'advance', groupId: shard, ms });
    // Messages are handled in order: whoever answers this question has moved its time, also where the machine cannot read it.
    await this.inspectLocal(shard, leader, new Uint8Array(8)).catch((error: SynodError) => {
      if (error.code !== 'ERR_SYNOD_MACHINE_FAILED') throw error;
    });
  }

  #exists(shard: number, replica: number): boolean {
    const { shards, replicas } = this.#config;
    return isIndex(shard, shards) && isIndex(replica, replicas);
  }
}

function isIndex(value: number, count: number): boolean {
  return Number.isInteger(value) && value >= 0 && value < count;
}

function noSuch(shard: number, replica: number): SynodError {
  return new SynodError('ERR_SYNOD_CONFIG', `There is no replica ${replica} of shard ${shard}: both count from 0.`);
}
